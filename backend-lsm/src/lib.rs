//! A log-structured storage engine, made for keys that grow.
//!
//! [`LsmEngine`] keeps a directory of files that are only appended to. A commit writes its pairs once, with one sync; keys
//! that come in ascending order are read where they were written and never moved, until most of their neighbours are
//! dead. The server puts it behind [`varve_backend::Backend`]; tools open it alone.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-backend = { path = "../varve/backend" }
//! varve-backend-lsm = { path = "../varve/backend-lsm" }
//! ```
//!
//! ```no_run
//! use varve_backend::{Batch, Bucket, Engine, Result};
//! use varve_backend_lsm::LsmEngine;
//!
//! const COLORS: Bucket = Bucket::new("colors");
//!
//! fn main() -> Result<()> {
//!     let db = LsmEngine::open_dir("colors")?;
//!     let mut batch = Batch::new();
//!     batch.put(COLORS, "sky".into(), "blue".into());
//!     batch.put(COLORS, "grass".into(), "green".into());
//!     db.commit(&batch)?; // both are on disk now
//!
//!     assert_eq!(db.snapshot()?.get(COLORS, b"sky")?, Some("blue".into()));
//!     assert!(db.check().is_sound());
//!     db.close()
//! }
//! ```
//!
//! # Layout
//! `docs/formats/lsm.md` describes the files and what a crash at each step leaves; `docs/adr/0006-a-log-as-the-store.md` says why
//! they are so. Errors are [`varve_backend::Error`]: the engine speaks the contract's language and adds nothing of its
//! own.
//!
//! # Not here
//! The write-behind batch and its thread: `varve-backend`.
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

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
