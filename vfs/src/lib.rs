// The README's second example needs `sim`, so its doc tests run only with that feature.
#![cfg_attr(any(not(doctest), feature = "sim"), doc = include_str!("../README.md"))]
//!
//! # Invariants
//!
//! Code that uses [`Fs`] and [`File`] must assume these rules:
//!
//! 1. A write is durable only after [`File::sync_data`] or [`File::sync_all`] succeeds on that file.
//! 2. Creating, renaming or removing a file is durable only after [`Fs::sync_dir`] succeeds on its directory.
//! 3. After a failed write or sync, the contents on disk are unknown. Reopen and verify the file before writing again.
//! 4. All I/O is positional, so threads can share a handle.
//!
//! Code that also runs on Windows must follow these rules, which the simulated disk can enforce:
//!
//! 1. Close a file before replacing it, and before reusing its name after deleting it.
//! 2. Close the files in a directory before renaming or deleting it, and do not replace a directory.
//! 3. Sync only handles that are open for writing.
//! 4. Do not require a memory map.
#![warn(unnameable_types)]

mod ahead;
mod anchored;
mod budget;
pub mod durable;
mod fs;
mod hint;
mod hooked;
mod map;
#[doc(hidden)]
pub mod owner;
mod read_ahead;
mod real;
mod reserve;
mod scattered;
#[cfg(feature = "sim")]
mod sim;
mod stat;
mod uncached;

pub use ahead::SyncAhead;
pub use anchored::{anchor, pin_dir, resolve};
pub use budget::{IoBudget, thread_read_bytes};
pub use fs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, RangeLock, parent_dir};
pub use hint::{Hint, HintFile, remove_hint};
pub use hooked::{FileHooks, FsHooks, Hooked};
pub use map::{Map, allow_mincore};
pub use read_ahead::{ReadAhead, disable_read_ahead};
pub use real::file_stat::FileStat;
pub use real::{RealFs, is_out_of_descriptors};
pub use reserve::grow_reserve;
pub use scattered::{FileMaps, ScatteredFile};
#[cfg(feature = "sim")]
pub use sim::{CrashRule, Fault, Latency, OpCounts, SECTOR_BYTES, SimFs};
pub use stat::{available_bytes, is_link_or_mount};
pub use uncached::{drop_cached_pages, read_uncached};
