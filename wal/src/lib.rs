#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! A WAL is a directory of segments named `<sequence>-<index>.wal`. One CRC-32C chain covers the records of all segments.
//! Start with [`Wal`].
//!
//! 1. A batch that [`Appender::save`] reports as `synced` survives a crash.
//! 2. Replay returns a prefix of the saved records. Only a tail that a crash could have torn is ever dropped. Any other
//!    corruption is an error with the file and offset.
//! 3. After a failed write or sync, the appender returns [`Error::Poisoned`] until the WAL is reopened.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod appender;
mod check;
mod create;
mod dir;
mod encode;
mod error;
mod format;
mod name;
mod options;
#[doc(hidden)]
pub mod outline;
mod parse;
mod pipeline;
mod purge;
mod read_only;
mod reader;
mod records;
mod repair;
mod replay;
mod salvage;
mod scan;
mod wal;

pub use appender::{Appender, SaveStats, SyncObserver};
pub use error::{Error, Result};
pub use format::RecordKind;
pub use name::SegmentName;
pub use options::WalOptions;
pub use purge::{purge, purge_at_most};
pub use read_only::ReadOnly;
pub use reader::Reader;
pub use records::{Record, Records};
pub use replay::Replay;
pub use salvage::{Gap, SegmentSalvage};
pub use wal::Wal;

pub use varve_proto as proto;
pub use varve_vfs as vfs;
