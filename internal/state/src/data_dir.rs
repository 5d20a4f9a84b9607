//! The former path of [`crate::directory::layout`].
pub use crate::directory::layout::{DataDir, STAGED, unusable};
