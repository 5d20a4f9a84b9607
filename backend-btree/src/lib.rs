//! A copy-on-write B+tree in bbolt's file format, as a storage engine.
//!
//! [`BtreeEngine`] opens the `db` file of any etcd from 3.4 on and leaves a file that etcd opens. The
//! server puts it behind [`varve_backend::Backend`]; tools open it alone.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-backend = { path = "../varve/backend" }
//! varve-backend-btree = { path = "../varve/backend-btree" }
//! ```
//!
//! ```no_run
//! use varve_backend::{Batch, Bucket, Engine, Result};
//! use varve_backend_btree::BtreeEngine;
//!
//! const COLORS: Bucket = Bucket::new("colors");
//!
//! fn main() -> Result<()> {
//!     let db = BtreeEngine::open_file("colors.db")?;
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
//! `docs/formats/btree.md` describes the file and what a crash at each step leaves;
//! [`varve_backend::bbolt`] holds its records. Errors are [`varve_backend::Error`]: the engine speaks the
//! contract's language and adds nothing of its own.
//!
//! # Not here
//! The write-behind batch and its thread: `varve-backend`.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod check;
mod checksums;
mod commit;
mod content;
mod cursor;
mod dump;
mod engine;
mod export;
mod freelist;
mod generations;
mod located;
mod open;
mod options;
mod out;
mod page;
mod persisted;
mod readers;
mod salvage;
mod scan;
mod search;
mod slice;
mod snapshot;
mod source;
mod split;
mod view;
mod walk;

pub use check::CheckReport;
pub use dump::{LeafValue, PageContent, PageDump, PageInfo, PageKind, TreePage};
pub use engine::BtreeEngine;
pub use options::{BtreeOptions, FreelistType};
pub use salvage::BtreeSalvage;
pub use snapshot::Element;
pub use view::BtreeSnapshot;

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
