//! [`Db`], the API for embedding: a layer over [`Store`](crate::store::Store) that adds rollback, lazy iterators,
//! blocking and asynchronous watches, TTLs and automatic compaction.
//!
//! # Invariants
//!
//! 1. Every change goes through `commit` under the write lock. A transaction buffers its writes until then, so
//!    rolling back means dropping the buffer.
//! 2. Readers and watchers see only revisions up to the visible one. A durable commit advances it after the
//!    sync, and waits for that sync without the write lock, so that concurrent writers share it. A writer reads
//!    past the visible revision, and does not finish before what it read is visible.
//! 3. The compaction revision never exceeds the visible revision.
//! 4. Locks nest in this order: write lock, store handle, then the store's own locks. Nothing acquires the store
//!    handle twice.
//! 5. A revision is durable once the engine and the log together have it and all earlier ones.
//! 6. A blocking write commits after the asynchronous batches that were submitted before it, and after the expiry of
//!    every overdue key that it replaces, and unless the backlog is long, of those that it has hidden.
//! 7. A plain read on a transaction's thread is not older than the transaction. It waits for the sync of earlier commits,
//!    and so keeps invariant 2. No other read waits for that sync, but any can wait briefly while a commit or a compaction
//!    step changes the index in place ([`Publish::WhenRead`](crate::store::Publish::WhenRead)).
//! 8. Only a keyspace's own methods read or write its keys. Every other call passes its key through `stored_key::plain`, and
//!    its range omits the keyspaces.

#[cfg(any(feature = "btree", feature = "lsm"))]
mod access;
mod admission;
mod batch;
mod bounds;
mod commit;
mod debt;
mod erase;
mod expiry;
mod fence;
mod files;
#[cfg(any(feature = "btree", feature = "lsm"))]
mod for_server;
mod gaps;
mod handle;
mod history;
mod iter;
mod keyspace;
mod lineage;
#[cfg(any(feature = "btree", feature = "lsm"))]
mod links;
mod log;
mod maintenance;
mod merge;
#[cfg(any(feature = "btree", feature = "lsm"))]
mod open;
mod options;
mod pending;
#[cfg(feature = "btree")]
mod pinned;
#[cfg(feature = "btree")]
mod readers;
mod reads;
mod reserve;
mod retention;
mod rows;
mod shared;
mod shortage;
mod shrinker;
mod snapshot;
mod stored_key;
mod subscriptions;
mod transaction;
mod ttl;
mod typed;
mod watcher;
mod write_set;
mod writes;

pub use batch::{Commit, WriteBatch};
pub use bounds::KeyBounds;
pub use handle::Db;
pub use history::History;
pub use iter::{Iter, Keys};
pub use keyspace::{KeySource, Keyspace, KeyspaceView};
pub use merge::TransactionIter;
pub use options::DbOptions;
pub use snapshot::Snapshot;
pub use transaction::Transaction;
#[cfg(feature = "serde")]
pub use typed::Cbor;
pub use typed::{
    AsKey, CodecError, Encoder as KeyEncoder, KeyPrefix, TypedBounds, TypedIter, TypedKey,
    TypedKeyspace, TypedView, ValueCodec,
};
pub use watcher::{EventStream, Watcher};
