//! An embedded key-value database with transactions, history, watches and TTLs.
//!
//! Start with [`Db`]. [`Store`] is the low-level layer under it, for replicated state machines such as Varve's
//! server. Neither needs an async runtime.
//!
//! # Example
//!
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-mvcc = { path = "../varve/mvcc" }
//! ```
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use varve_mvcc::{Db, Error};
//!
//! fn main() -> Result<(), Error> {
//!     // Without a retention setting, history grows with every write.
//!     let db = Db::options().retain_revisions(1000).open("colors")?;
//!     let watcher = db.watch_prefix("color/")?;
//!
//!     let day = db.put("color/sky", "blue")?; // on disk when this returns
//!     db.put_with_ttl("session/ada", "active", Duration::from_secs(60))?;
//!
//!     // Rolls back if the closure returns an error or panics.
//!     db.transaction(|tx| {
//!         tx.put("color/sky", "black")?;
//!         tx.put("color/moon", "white")
//!     })?;
//!
//!     assert_eq!(db.get("color/sky")?, Some("black".into()));
//!     assert_eq!(db.snapshot_at(day)?.get("color/sky")?, Some("blue".into()));
//!
//!     for pair in db.prefix("color/")?.rev() {
//!         let (key, value) = pair?;
//!         println!("{key:?} = {value:?}");
//!     }
//!     for event in watcher.take(3) {
//!         let event = event?;
//!         println!("revision {} changed {:?}", event.revision(), event.key());
//!     }
//!     db.close()
//! }
//! ```
//!
//! # Features
//!
//! | Feature | Enables |
//! |---|---|
//! | `btree` (default) | [`EngineKind::Btree`], in pure Rust |
//! | `lsm` | [`EngineKind::Lsm`], which needs a C compiler |
//!
//! Without either feature, a database opens only in memory or on an engine that you supply.
//!
//! # Stored bytes
//! What is stored is what etcd stores, byte for byte (docs/formats/mvcc-keys.md): the value under a
//! revision is the encoded `mvccpb.KeyValue` that responses and events carry. Reads hand out these bytes and
//! never rebuild them. [`Pair`] and [`Event`] decode them for those who look inside.
//!
//! # Consistency and durability of `Store`
//!
//! One transaction writes at a time. [`WriteTxn::end`] shows it to readers and watchers at once; a
//! [`ReadView`] shows one revision and stays as it is whatever happens meanwhile. The backend commits
//! behind, whole transactions in order: after a crash the store is as some transaction left it. With
//! [`WriteTxn::end_durable`] the writer waits for that commit; a server does not, its raft log holds
//! what is not yet committed and [`WriteTxn::set_applied`] says from where to apply it again.
//!
//! # Not here
//!
//! Raft, request validation and authentication belong to the server.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod background;
mod clock;
mod compact;
mod compare;
mod core;
mod db;
mod engine_kind;
mod error;
mod hash;
mod hint;
mod index;
mod key_history;
mod lease;
mod measure;
mod options;
mod pair;
mod query;
mod range;
mod read;
mod record;
mod restore;
mod revision;
mod rows;
/// Buckets, keys of bucket `meta`, and typed access to its numbers.
pub mod schema;
mod signal;
mod stats;
mod status;
mod store;
mod usage;
mod watch;
mod write;

pub use bytes::Bytes;
pub use clock::{Clock, ManualClock, SystemClock};
pub use compare::{Comparison, KeyField};
pub use db::{
    Commit, Db, DbOptions, EventStream, History, Iter, KeyBounds, Keys, Keyspace, Snapshot,
    Transaction, TransactionIter, Watcher, WriteBatch,
};
pub use engine_kind::EngineKind;
pub use error::{Error, Result};
pub use hash::{HashKv, hash_snapshot};
pub use lease::{
    Lease, LeaseCheckpoint, LeaseCounts, LeaseHandover, LeaseInfo, Lessor, MAX_LEASE_TTL_SECONDS,
};
#[doc(hidden)]
pub use measure::{IndexAlone, IndexSnapshot};
pub use options::{CompactionStep, Durability, Publish, StoreOptions, WatchLimits};
pub use pair::{Event, Pair};
pub use range::{Located, RangeOptions, RangeResult, SortOrder, SortTarget, prefix_end};
pub use read::ReadView;
pub use revision::{Revision, RowKey};
pub use stats::Stats;
pub use store::{Store, StoreExport};
pub use usage::{RangeSize, StoredVersion};
pub use watch::{
    ALL_WATCHERS, WatchError, WatchItem, WatchMonitor, WatchOptions, WatchStream, WatcherProgress,
};
pub use write::WriteTxn;

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

// So do those of the guide's page on embedding.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/embedding.md")]
struct Guide;
