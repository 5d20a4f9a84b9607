//! The file-system seam of Varve: every byte on disk goes through [`Fs`] and [`File`].
//!
//! [`RealFs`] is the operating system. With feature `sim`, `SimFs` is a disk in memory that keeps a
//! journal of what was not synced, so that tests can draw the images a power cut could leave, and
//! that fails or tears the n-th operation on request. [`Hooked`] puts code of a caller in front of the
//! operations of another file system, and [`Map`] shows a real file as memory. `docs/formats/vfs.md` states what both assume
//! of real media.
//!
//! `wal`, `snap`, the storage engines and the server's start-up call this crate; it uses none of ours.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-vfs = { path = "../varve/vfs" }
//! ```
//!
//! ```no_run
//! use std::path::Path;
//!
//! use varve_vfs::{Fs, OpenOptions, RealFs, durable};
//!
//! fn main() -> std::io::Result<()> {
//!     let (fs, path) = (RealFs, Path::new("settings"));
//!     // After a power cut there is the old file or the new one, whole.
//!     durable::write_file(&fs, path, b"level = info", 0o600)?;
//!
//!     let file = fs.open(path, OpenOptions::read_write())?;
//!     file.write_all_at(b"warn", 8)?;
//!     file.sync_data()?; // durable from here on
//!     assert_eq!(fs.read(path)?, b"level = warn");
//!     Ok(())
//! }
//! ```
#![warn(unnameable_types)]

mod ahead;
mod anchored;
pub mod durable;
mod fs;
mod hint;
mod hooked;
mod map;
mod real;
#[cfg(feature = "sim")]
mod sim;
mod uncached;

pub use ahead::SyncAhead;
pub use anchored::anchor;
pub use fs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, parent_dir};
pub use hint::{Hint, HintFile, open_hint, replace_hint};
pub use hooked::{FileHooks, FsHooks, Hooked};
pub use map::Map;
pub use real::RealFs;
#[cfg(feature = "sim")]
pub use sim::{CrashRule, Fault, Latency, OpCounts, SECTOR_BYTES, SimFs};
pub use uncached::{drop_cached_pages, read_uncached};

// The examples of the README compile and run with the documentation tests.
#[cfg(all(doctest, feature = "sim"))]
#[doc = include_str!("../README.md")]
struct Readme;
