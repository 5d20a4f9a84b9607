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
pub mod access;
mod alarm;
mod batches;
pub mod compat;
pub mod conf_change;
mod convert;
mod dispatch;
pub mod downgrade;
pub mod entry;
mod error;
mod files;
mod group;
mod membership;
mod mistyped;
mod observer;
mod outcome;
pub mod prefetch;
pub mod quota;
pub mod reconcile;
mod reinterpreted;
pub mod request;
mod snapshot;
mod state;
pub mod stored_cluster;
pub mod stored_versions;
pub mod txn;
pub mod v2;
pub mod v2_store;
pub mod waiters;

pub use alarm::Alarms;
pub use convert::range_options;
pub use error::ApplyError;
pub use files::DatabaseFiles;
pub use observer::ApplyObserver;
pub use outcome::{Applied, OpApplied, TxnApplied};
pub use snapshot::Image;
pub use state::{Applier, ApplierParts, LocalOptions};
