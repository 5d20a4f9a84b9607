//! The replicated state: what an entry of the log does to the store.
//!
//! Runs on the apply thread, synchronously and in log order. Every entry's effect, its raft index and
//! its term are one backend batch, so they become durable together or not at all; an entry at or below
//! the index found in the backend at start was applied before and changes only the v2 view of
//! membership, which lives in `.snap` files.
//!
//! # Invariants
//! 1. What an entry does depends on the entry and the state only: not on time, not on who waits.
//! 2. A waiter is answered after the change is visible to readers.
pub(crate) mod access;
mod alarm;
pub(crate) mod compat;
mod convert;
mod dispatch;
pub(crate) mod downgrade;
pub(crate) mod engine;
mod entry;
mod error;
pub(crate) mod events;
mod membership;
mod outcome;
pub(crate) mod quota;
pub(crate) mod request;
mod snapshot;
mod state;
mod store_error;
pub(crate) mod stored_cluster;
pub(crate) mod stored_versions;
mod txn;
mod v2;
pub(crate) mod v2_store;
pub(crate) mod waiters;

pub(crate) use alarm::Alarms;
pub(crate) use convert::range_options;
pub(crate) use engine::Database;
pub(crate) use error::ApplyError;
pub(crate) use outcome::{Applied, OpApplied, TxnApplied};
pub(crate) use snapshot::Image;
pub(crate) use state::{Applier, ApplierParts};
pub(crate) use stored_cluster::ClusterView;
pub(crate) use txn::{FlatTxn, Level, Op, eval_read_only};
