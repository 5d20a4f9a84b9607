#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. Once [`Snapshotter::save`] returns, the snapshot survives a crash intact.
//! 2. A corrupt file is never loaded. [`Snapshotter::load_newest_valid`] renames it to `.broken`.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod dir;
mod error;
mod format;
mod name;
mod receive;
mod snapshotter;

pub use error::{Error, Result};
pub use format::{decode, encode};
pub use name::SnapName;
pub use receive::DbReceiver;
pub use snapshotter::{EncodedSnapshot, Snapshotter};

pub use varve_proto as proto;
pub use varve_vfs as vfs;
