//! Reads a WAL that a member may be writing, and decodes its requests, for every tool that needs one.
pub(crate) mod log;
pub(crate) mod mask;
pub(crate) mod place;
pub(crate) mod request;
pub(crate) mod schema;
pub(crate) mod steady;
pub(crate) mod tolerant;
pub(crate) mod tree;
mod unapplied;

pub use log::scan;
pub use place::Place;
pub(crate) use place::check_one_wal;
pub(crate) use unapplied::Unapplied;
