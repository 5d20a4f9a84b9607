#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! [`LsmEngine`] implements the engine contract of [`varve_backend`], and returns [`varve_backend::Error`].
//! `docs/adr/0006-a-log-as-the-store.md` explains the design.
//!
//! 1. Data files are append-only. Keys written in ascending order stay in place until their file is rewritten to reclaim space.
//! 2. A file is deleted only after its removal from the manifest is durable.
//! 3. The manifest marks a record as dead only after the commit that deletes it is durable.
//! 4. An operation that lacks disk space or file descriptors is undone, and can be retried. After any other failed write,
//!    and after any failed sync, the engine rejects commits until it is reopened.
//! 5. Each key is live in at most one location. A violation is reported as corruption, because bad files can cause it.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod append;
mod content;
mod engine;
mod file;
mod format;
mod keeper;
mod log;
mod manifest;
mod options;
mod read_ahead;
mod reserve;
mod salvage;
mod seeded;
mod store;
mod version;

pub use engine::{CheckReport, LsmEngine, SegmentInfo};
pub use options::LsmOptions;
pub use salvage::{LsmSalvage, StoredPair};
pub use seeded::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use seeded::SeededBug;

pub use varve_backend as backend;
pub use varve_vfs as vfs;
