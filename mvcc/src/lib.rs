//! Revisions, key index, transactions, compaction, hashes, watch and leases over any backend.
//!
//! A [`Store`] keeps every version of every key until a compaction forgets the old ones. It is
//! synchronous and works alone. In a server, the apply thread writes, any thread reads, and a
//! thread of its own compacts and serves watchers that are behind.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-backend-btree = { path = "../varve/backend-btree" }
//! varve-mvcc = { path = "../varve/mvcc" }
//! ```
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use varve_backend_btree::BtreeEngine;
//! use varve_mvcc::{Error, Store, WatchOptions};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let store = Store::open_engine(Arc::new(BtreeEngine::open_file("colors.db")?))?;
//!     let watch = store.watch_stream(Arc::new(|| { /* called when there is something to take */ }));
//!     watch.watch(WatchOptions::prefix("color/"))?;
//!
//!     let mut txn = store.write();
//!     txn.put("color/sky".into(), "blue".into(), 0)?;
//!     let day = txn.end();
//!     let mut txn = store.write();
//!     txn.put("color/sky".into(), "black".into(), 0)?;
//!     let night = txn.end_durable()?; // on disk now; `end` leaves it to the next batch
//!
//!     let now = store.read().get("color/sky")?;
//!     assert_eq!(now.map(|pair| pair.value), Some("black".into()));
//!     let before = store.read().get_at("color/sky", day)?;
//!     assert_eq!(before.map(|pair| pair.value), Some("blue".into()));
//!     for item in watch.drain(usize::MAX) {
//!         for event in item.events()? {
//!             println!("{:?} is now {:?}", event.key(), event.value());
//!         }
//!     }
//!
//!     let mut txn = store.write();
//!     txn.compact(night)?; // forgets what that revision replaced
//!     txn.end();
//!     assert!(matches!(store.read().get_at("color/sky", day), Err(Error::Compacted)));
//!     Ok(store.close()?)
//! }
//! ```
//!
//! # Stored bytes
//! What is stored is what etcd stores, byte for byte (docs/formats/mvcc-keys.md): the value under a
//! revision is the encoded `mvccpb.KeyValue` that responses and events carry. Reads hand out these bytes and
//! never rebuild them. [`Pair`] and [`Event`] decode them for those who look inside.
//!
//! # Consistency and durability
//!
//! One transaction writes at a time. [`WriteTxn::end`] shows it to readers and watchers at once; a
//! [`ReadView`] shows one revision and stays as it is whatever happens meanwhile. The backend commits
//! behind, whole transactions in order: after a crash the store is as some transaction left it. With
//! [`WriteTxn::end_durable`] the writer waits for that commit; a server does not, its raft log holds
//! what is not yet committed and [`WriteTxn::set_applied`] says from where to apply it again.
//!
//! # Not here
//!
//! Raft, requests and their validation, authentication, timers: the server's.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod background;
mod clock;
mod compact;
mod core;
mod error;
mod hash;
mod hint;
mod index;
mod key_history;
mod lease;
mod measure;
mod options;
mod pair;
mod range;
mod read;
mod record;
mod restore;
mod revision;
/// Buckets, keys of bucket `meta`, and typed access to its numbers.
pub mod schema;
mod signal;
mod stats;
mod status;
mod store;
mod watch;
mod write;

pub use clock::{Clock, ManualClock, SystemClock};
pub use error::{Error, Result};
pub use hash::{HashKv, hash_snapshot};
pub use lease::{Lease, LeaseCheckpoint, LeaseCounts, LeaseInfo, Lessor, MAX_LEASE_TTL_SECONDS};
#[doc(hidden)]
pub use measure::{IndexAlone, IndexSnapshot};
pub use options::{CompactionStep, Durability, Publish, StoreOptions, WatchLimits};
pub use pair::{Event, Pair};
pub use range::{Located, RangeOptions, RangeResult, SortOrder, SortTarget, prefix_end};
pub use read::ReadView;
pub use revision::{Revision, RowKey};
pub use stats::Stats;
pub use store::{Store, StoreExport};
pub use watch::{ALL_WATCHERS, WatchError, WatchItem, WatchOptions, WatchStream};
pub use write::WriteTxn;

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
