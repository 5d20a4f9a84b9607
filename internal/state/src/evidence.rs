//! What a member's files show, and whether they belong together (`docs/adr/0023-recovery.md`).
//!
//! Startup, `varve preflight`, `varveutl verify` and `varveutl repair` all act on one [`Examination`].
mod examination;
mod files;
mod journal;
mod local;
mod objection;
mod pairing;
mod stored;
mod wal_scan;

pub use examination::Examination;
pub(crate) use files::snapshot_files;
pub use files::{Files, identify};
pub use journal::{Adoption, Damage, Image, Journal, Owner, Repaired};
pub use local::{Db, Finding, Local, Log, Restore};
pub use objection::Objection;
pub use pairing::Pairing;
pub use stored::StoredState;
pub(crate) use stored::{applied_term, number, salvage, strictly};
pub use wal_scan::{Bumped, Depth, LogScan, Origin, Overlap};
