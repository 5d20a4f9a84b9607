#![doc = include_str!("../README.md")]
//!
//! Start with [`Db`]. The module [`store`] has the layer under it.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod background;
mod checkpoint;
mod clock;
mod compact;
mod compare;
mod core;
mod db;
mod engine_kind;
mod error;
mod hash;
mod index;
mod key_history;
mod lease;
mod leftover_log;
mod measure;
mod options;
mod paging;
mod pair;
mod panic;
mod query;
mod range;
mod read;
mod rebuild;
mod record;
mod restore;
mod revision;
mod rows;
pub mod schema;
#[doc(hidden)]
pub mod seeded;
mod signal;
mod stats;
mod status;
pub mod store;
mod usage;
mod varint;
mod watch;
mod write;

pub use bytes::Bytes;
#[doc(hidden)]
pub use checkpoint::inspect::{IndexReport, IndexStatus, inspect_index};
pub use clock::{Clock, ManualClock, SystemClock};
#[cfg(feature = "serde")]
pub use db::Cbor;
pub use db::KeyEncoder;
pub use db::{
    AsKey, CodecError, Commit, Db, DbOptions, EventStream, History, Iter, KeyBounds, KeyPrefix,
    KeySource, Keys, Keyspace, KeyspaceView, Snapshot, Transaction, TransactionIter, TypedBounds,
    TypedIter, TypedKey, TypedKeyspace, TypedView, ValueCodec, Watcher, WriteBatch,
};
pub use engine_kind::EngineKind;
pub use error::{Error, Result};
#[doc(hidden)]
pub use measure::{IndexAlone, IndexSnapshot};
pub use options::Durability;
pub use pair::{Event, Pair};
pub use revision::Revision;
pub use watch::WatchOptions;

pub use varve_backend as backend;
#[cfg(feature = "btree")]
pub use varve_backend_btree as backend_btree;
#[cfg(feature = "lsm")]
pub use varve_backend_lsm as backend_lsm;
pub use varve_proto as proto;
#[cfg(any(feature = "btree", feature = "lsm"))]
pub use varve_vfs as vfs;

// Runs the examples of the guide's page on embedding as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/embedding.md")]
struct Guide;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/keyspaces.md")]
struct KeyspacesGuide;
