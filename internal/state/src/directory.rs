//! The one reader of a data directory, for the server and the offline tools.
pub mod decision;
pub mod digest;
pub mod locate;
pub mod packed;
pub mod plan;
pub mod repair;
mod subject;

pub use subject::{absolute, subject};
