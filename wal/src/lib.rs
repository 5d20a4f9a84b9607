//! The write-ahead log of a raft member, in etcd's format.
//!
//! A log is a directory of segments, `<sequence>-<index>.wal`, holding framed records that one
//! CRC-32C chains from the first segment to the last. [`Wal::open`] gives a [`Reader`]; only
//! [`Reader::read_all`] turns it into an [`Appender`], so nothing can be appended to a log that was
//! not read to its end. The raft driver owns the appender on its log thread; tools use [`ReadOnly`],
//! which neither writes nor locks.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-proto = { path = "../varve/proto" }
//! varve-vfs = { path = "../varve/vfs" }
//! varve-wal = { path = "../varve/wal" }
//! ```
//!
//! ```no_run
//! use std::path::Path;
//!
//! use varve_proto::raftpb::{Entry, HardState};
//! use varve_proto::walpb::Snapshot;
//! use varve_vfs::RealFs;
//! use varve_wal::{Result, Wal, WalOptions};
//!
//! fn main() -> Result<()> {
//!     let (fs, dir, options) = (RealFs::shared(), Path::new("wal"), WalOptions::default());
//!     let mut log = Wal::create(&fs, dir, b"who this log belongs to", options)?;
//!     let entry = Entry { r#type: 0, term: 1, index: 1, data: Some("put a 1".into()) };
//!     let state = HardState { term: 1, vote: 1, commit: 1 };
//!     log.save(Some(&state), [&entry], true)?; // one write, one fdatasync
//!     log.close()?;
//!
//!     // Only a log that was read to its end can be appended to.
//!     let (replay, log) = Wal::open(&fs, dir, &Snapshot::default(), options)?.read_all()?;
//!     assert_eq!(replay.entries, [entry]);
//!     assert_eq!(replay.hard_state, Some(state));
//!     log.close()
//! }
//! ```
//!
//! # Invariants
//! 1. What [`Appender::save`] reported with `synced` is in every later replay (`tests/it/crash.rs`).
//! 2. A replay gives a prefix of what was saved, cut only where a write may have been torn by a crash;
//!    anything else that is damaged is an error naming file and offset (`tests/it/corruption.rs`).
//! 3. After a failed write or sync an appender refuses everything (`tests/it/faults.rs`).
//!
//! # Not here
//! The bytes, the analysis of crashes and the history of the format: `docs/formats/wal.md`.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod appender;
mod check;
mod create;
mod dir;
mod encode;
mod error;
mod format;
mod name;
mod options;
mod parse;
mod pipeline;
mod purge;
mod read_only;
mod reader;
mod records;
mod repair;
mod replay;
mod salvage;
mod scan;
mod wal;

pub use appender::{Appender, SaveStats, SyncObserver};
pub use error::{Error, Result};
pub use format::RecordKind;
pub use name::SegmentName;
pub use options::WalOptions;
pub use purge::{purge, purge_at_most};
pub use read_only::ReadOnly;
pub use reader::Reader;
pub use records::{Record, Records};
pub use replay::Replay;
pub use salvage::{Gap, SegmentSalvage};
pub use wal::Wal;

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
