//! Snapshots of a raft member's state machine on disk, as etcd keeps them.
//!
//! A directory holds `<term>-<index>.snap` files, each one `raftpb.Snapshot` under a checksum, and
//! `<index>.snap.db` files, databases received from a leader that have not yet replaced the member's
//! own. The raft driver saves and loads them; the server's snapshot receiver writes the databases.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-proto = { path = "../varve/proto" }
//! varve-snap = { path = "../varve/snap" }
//! varve-vfs = { path = "../varve/vfs" }
//! ```
//!
//! ```no_run
//! use varve_proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};
//! use varve_proto::walpb;
//! use varve_snap::Snapshotter;
//! use varve_vfs::{RealFs, durable};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     durable::create_dir_all(&RealFs, "snap".as_ref(), 0o700)?;
//!     let snapshots = Snapshotter::new(RealFs::shared(), "snap");
//!     let snapshot = Snapshot {
//!         data: Some("the state at index 9".into()),
//!         metadata: SnapshotMetadata { conf_state: ConfState::default(), index: 9, term: 2 },
//!     };
//!     snapshots.save(&snapshot)?; // whole and durable, or not there
//!
//!     // The log tells which snapshots a start may use.
//!     let known = walpb::Snapshot { index: 9, term: 2, conf_state: None };
//!     assert_eq!(snapshots.load_newest_valid(&[known])?, Some(snapshot));
//!     Ok(())
//! }
//! ```
//!
//! # Invariants
//! 1. A snapshot [`Snapshotter::save`] has returned is found whole after any crash.
//! 2. Bytes that are not a snapshot are never loaded: the file is set aside as `.broken`.
//!
//! # Not here
//! The record of a snapshot in the log (crate `varve-wal`), which decides which of these files a start
//! may use; the content of a snapshot's data, which belongs to the state machine. The bytes and their
//! history: `docs/formats/snapshot.md`.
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

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
