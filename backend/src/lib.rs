#![doc = include_str!("../README.md")]
//!
//! # Engine contract
//!
//! Every [`Engine`] provides these guarantees, and the `conformance` feature has a test for each. [`Backend`] relies on them:
//! callers write through a [`Guard`] and read through a [`View`]. This crate does no file I/O.
//!
//!  1. **Atomicity.** After `commit` returns `Ok`, a new snapshot shows the entire batch. A crash never leaves a partial commit.
//!  2. **Durability.** An acknowledged commit survives power loss.
//!  3. **Isolation.** A snapshot shows the latest commit at the time of its creation, regardless of later commits.
//!  4. **Non-blocking reads.** Creating and reading a snapshot never wait for a commit in progress.
//!  5. **Ordering.** A scan yields each key in its range once, in ascending or descending byte order.
//!  6. **Missing buckets.** A missing bucket reads as empty, without an error.
//!  7. **Implicit buckets.** A put creates its bucket, but a delete does not. An empty bucket exists until it is deleted.
//!  8. **Batch order.** The last operation on a key in a batch wins. A bucket deletion does not affect later operations.
//!  9. **Limits.** Bucket names and keys have 1 to [`MAX_KEY_LEN`] bytes, and values up to [`MAX_VALUE_LEN`]. A batch that
//!     violates a limit is rejected entirely, and the engine stays usable.
//! 10. **Sticky failure.** After any other commit error, all later commits are rejected. The exception is a
//!     [shortage](Error::is_shortage), after which an engine may stay usable if it has committed nothing.
//! 11. **Value lifetime.** Returned bytes stay valid and unchanged after the snapshot and the engine are dropped.
//! 12. **Export.** An image has exactly its reported length, and contains the state at one commit.
//! 13. **Reclaim.** Reclaiming space never changes the contents or grows the store.
//! 14. **Checkpoint.** A checkpoint contains the state at one commit, no older than the call. It is independent of the store.
//! 15. **Stamps.** A snapshot has the last [`Stamp`] that was committed up to its commit. An engine may store none instead.
//! 16. **Erasure.** If `erase` returns [`Erasure::Complete`], no file has a value that was deleted or replaced before the
//!     call, even after power loss.
//! 17. **Durable opening.** After `sync_names` and `make_durable`, the commit that the engine was opened with survives power
//!     loss, even if an earlier handle failed to sync it.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod batch;
pub mod bbolt;
mod bucket;
pub mod cached;
#[cfg(feature = "conformance")]
pub mod conformance;
mod copy;
mod engine;
mod error;
mod image;
mod index_file;
mod limits;
mod locator;
mod memory;
mod op;
mod ordered;
mod puts;
mod range;
mod run;
mod stamp;
#[cfg(feature = "rpc-status")]
mod status;
mod write_behind;

pub use batch::Batch;
pub use bucket::Bucket;
pub use copy::copy;
pub use engine::{
    BucketSize, Checkpoint, Engine, Erasure, Export, FileNames, Reclaimed, Scan, ScrubPosition,
    Sizes, Snapshot, SpaceEstimates,
};
pub use error::{Error, ErrorKind, Result};
pub use image::{ImageExport, estimated_image_bytes};
pub use index_file::{IndexAccess, IndexFile};
pub use limits::{MAX_KEY_LEN, MAX_VALUE_LEN};
pub use locator::Locator;
pub use memory::MemoryEngine;
pub use op::Op;
pub use puts::Puts;
pub use range::{Direction, KeyRange};
pub use run::Run;
pub use stamp::Stamp;
pub use write_behind::{
    Backend, BackendOptions, CommitCounts, CommitStats, Guard, OnCommit, OnFailure, OnShortage,
    View, ViewScan,
};

pub use bytes;
