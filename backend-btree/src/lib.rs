#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! [`BtreeEngine`] implements the engine contract of [`varve_backend`], and returns [`varve_backend::Error`].
//!
//! 1. The database is always a valid bbolt file, whose records are defined in [`varve_backend::bbolt`]. Checksums and hints
//!    are stored in separate files.
//! 2. A commit syncs its pages before it writes its meta page, so a crash leaves either the previous commit or the new one.
//! 3. A page is not reused while a snapshot can read it.
//! 4. After a failed write or sync of the database, the engine rejects commits until it is reopened.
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
mod files;
mod freelist;
mod generations;
mod live;
mod located;
mod metas;
mod open;
mod options;
mod out;
mod page;
mod persisted;
#[doc(hidden)]
pub mod pins;
mod read_ahead;
mod readers;
mod relocate;
mod repack;
mod rewrites;
mod salvage;
mod scan;
mod search;
mod single_child;
mod slack;
mod slice;
mod snapshot;
mod source;
mod sparse;
mod split;
mod view;
mod walk;

pub use check::CheckReport;
pub use dump::{LeafValue, PageContent, PageDump, PageInfo, PageKind, TreePage};
pub use engine::{BtreeBuilder, BtreeEngine};
#[doc(hidden)]
pub use files::Sidecar;
pub use options::{BtreeOptions, Checksums, FreelistType};
pub use salvage::BtreeSalvage;
pub use snapshot::Element;
pub use view::BtreeSnapshot;

pub use varve_backend as backend;
pub use varve_vfs as vfs;
