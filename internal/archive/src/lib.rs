//! Continuous archiving and point-in-time recovery of a Raft log.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! A [`Recorder`] collects the entries that a member applies. An [`Archiver`] uploads them to a [`Repository`] with
//! periodic base snapshots, reads them back, and prunes expired objects. [`Archive`] groups the stored timelines into
//! histories and plans a restore, which the caller replays from a [`Chain`].
//!
//! Entries and snapshots are opaque to this crate, with one requirement: the data of every non-empty normal entry
//! must be unique, for example because it contains a request ID. A [`Redactor`] removes credentials from them.
//!
//! See `docs/formats/archive.md` for the format and `docs/adr/0017-archive-histories.md` for the safety argument.
//!
//! # Example
//!
//! List the histories in an archive:
//!
//! ```no_run
//! let archive = varve_archive::Archive::open("s3://backups/etcd")?;
//! for history in archive.histories() {
//!     println!("{}", history.name);
//! }
//! # Ok::<(), varve_archive::ArchiveError>(())
//! ```
#![forbid(unsafe_code)]

mod bugs;
mod clock;
mod encryption;
mod error;
mod format;
mod read;
mod repository;
mod store;
mod write;

#[cfg(feature = "seeded-bugs")]
pub use bugs::SeededBug;
pub use clock::{Clock, SystemClock, TIME_RESOLUTION_MS, format_time, unix_ms};
pub use encryption::Keys;
pub use error::{ArchiveError, Pause};
#[cfg(feature = "fuzzing")]
pub use format::fuzz;
pub use format::manifest::{Checkpoint, Origin, Parent, Policy, Writer};
pub use format::position::Position;
pub use read::archive::{Archive, Ownership};
pub use read::chain::{Base, Chain, Frame};
pub use read::summary::{Gap, HistorySummary, Point, RestorableRange, TimelineSummary};
pub use read::target::Target;
pub use repository::Repository;
pub use store::directory::Directory;
pub use store::{Content, Store, check_url};
pub use write::archiver::{Archiver, Task};
pub use write::context::{Local, PendingDatabase, Redactor, Source};
pub use write::health::Health;
pub use write::recorder::Recorder;
pub use write::space::{SharedDisk, Space};
pub use write::threads::ArchiveThreads;
pub use write::verdict::note_verdict;

#[cfg(test)]
mod tests;
