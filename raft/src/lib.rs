//! The Raft consensus algorithm as a state machine without I/O, clock or randomness, with the
//! behaviour and the messages of etcd's raft 3.7.
//!
//! A [`RawNode`] takes ticks, proposals and messages, and hands out a [`Ready`]: entries to save,
//! messages to send, entries to apply. Its driver (crate `raftnode` in the server) does that work and
//! reports back. Nothing in here blocks, logs on its own, or depends on the order of a hash table:
//! equal inputs give equal outputs, byte for byte.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-raft = { path = "../varve/raft" }
//! ```
//!
//! ```
//! use varve_raft::{Config, Error, MemoryStorage, RawNode};
//!
//! fn main() -> Result<(), Error> {
//!     let storage = MemoryStorage::with_voters(&[1]);
//!     let mut node = RawNode::new(Config::new(1), storage.clone())?;
//!     node.campaign()?;
//!
//!     let mut applied = Vec::new();
//!     let mut proposed = false;
//!     while node.has_ready() {
//!         let ready = node.ready();
//!         // A server writes these to a disk, and only then sends `ready.messages` to the other nodes.
//!         if let Some(state) = ready.hard_state {
//!             storage.set_hard_state(state);
//!         }
//!         storage.append(&ready.entries)?;
//!         applied.extend(ready.committed_entries.iter().filter_map(|entry| entry.data.clone()));
//!         node.advance(ready);
//!         if !proposed && node.basic_status().lead == 1 {
//!             node.propose("hello".into())?;
//!             proposed = true;
//!         }
//!     }
//!     assert_eq!(applied, ["hello"]);
//!     Ok(())
//! }
//! ```
//!
//! With [`Config::async_storage_writes`] the node names the work as messages to its own threads, and goes on
//! while a disk is busy; [`Ready`] tells how. `examples/three_nodes.rs` has a network.
//!
//! # Compatibility
//! Messages and log entries are etcd's, of all versions since 3.4; what older and newer ones encode
//! differently is accepted both ways. Log lines and the text of [`describe`] are etcd's too, which the
//! conformance corpora check. Where behaviour differs on purpose, the item's documentation says so:
//! malformed input is an [`Error`] and no panic, reads wait for a first commit of the term on a single
//! voter too, a candidate leads only once its own vote is durable, and a leader that was removed does
//! not answer reads alone. The README lists these, and which test holds what.
//!
//! # Not here
//! Disks, networks, clocks, membership lists: `raftnode`.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod buffers;
mod confchange;
mod config;
pub mod describe;
mod entry;
mod error;
mod ids;
mod jitter;
mod log;
mod logger;
mod message;
mod node;
mod quorum;
mod raft;
mod read_index;
mod ready;
mod role;
mod status;
mod storage;
mod tracker;

pub use confchange::{
    Change, Changer, ConfChangeError, ConfChangeExt, decode_conf_change, parse_conf_changes,
};
#[cfg(feature = "seeded-bugs")]
pub use config::SeededBug;
pub use config::{Config, ReadOnlyOption};
pub use error::Error;
pub use ids::{Index, NodeId, Term};
pub use jitter::{Jitter, SeededJitter};
pub use logger::{Level, Logger, NoLogger};
pub use message::{
    LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE, is_empty_hard_state, is_empty_snapshot,
    is_local_message, is_local_target, is_response_message, kind_of,
};
pub use node::{Peer, RawNode, SnapshotStatus};
pub use quorum::{JointConfig, MajorityConfig, NodeSet, VoteResult};
pub use read_index::ReadState;
pub use ready::{Ready, SoftState};
pub use role::StateRole;
pub use status::{BasicStatus, Status};
pub use storage::{MemoryStorage, Storage, StorageError, StorageResult};
pub use tracker::{
    Configuration, InflightLimits, Inflights, Progress, ProgressMap, ProgressState, Tracker,
};

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
