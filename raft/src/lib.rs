#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. A [`RawNode`] does no I/O and never blocks. It consumes ticks, proposals and messages, and returns work in a
//!    [`Ready`]. `varve-raftnode` adds the disk, network and clock.
//! 2. The same inputs produce the same outputs, byte for byte.
//! 3. The caller must persist state before sending the messages that depend on it. [`Ready`] gives the order, with and
//!    without [`Config::async_storage_writes`].
//! 4. Messages and entries are compatible with etcd 3.4 to 3.7. Log lines and the output of [`describe`] match etcd's.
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
pub use raft::{Abstention, UNKNOWN_VOTE};
pub use read_index::ReadState;
pub use ready::{Ready, SoftState};
pub use role::StateRole;
pub use status::{BasicStatus, Status};
pub use storage::{MemoryStorage, Storage, StorageError, StorageResult};
pub use tracker::{
    Configuration, InflightLimits, Inflights, Progress, ProgressMap, ProgressState, Tracker,
};

pub use varve_proto as proto;
