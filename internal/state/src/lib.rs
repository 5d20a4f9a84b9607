//! The data directory of a Varve member.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! The crate opens, examines and repairs the files of the state machine in `varve-machine`. It also creates a
//! data directory from a snapshot ([`create`]), an archive ([`restore_archive`]) or a stopped member ([`Standby`]). It
//! opens no sockets, parses no flags and records no metrics.
//!
//! The hidden modules are an internal interface to `varve-server`, and may change in any release.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod database;
#[doc(hidden)]
pub mod directory;
#[doc(hidden)]
pub mod disaster;
#[doc(hidden)]
pub mod evidence;
mod initial_cluster;
#[doc(hidden)]
pub mod layout;
#[doc(hidden)]
pub mod log_check;
mod new_cluster;
mod promotion;
#[doc(hidden)]
pub mod read_only;
mod recovery;
#[doc(hidden)]
pub mod refusal;
#[doc(hidden)]
pub mod repair_members;
#[doc(hidden)]
pub mod replay;
#[doc(hidden)]
pub mod side_file;
#[doc(hidden)]
pub mod stored_log;
#[doc(hidden)]
pub mod stored_release;

pub use initial_cluster::InitialCluster;
pub use new_cluster::{Changes, Identity, MemberPlace, create, create_on_engine};
pub use promotion::report::{Promoted, Recency};
pub use promotion::{PromoteOptions, Standby};
pub use recovery::outcome::{Reached, Recovered, ReplayError};
#[doc(hidden)]
pub use recovery::rebuild::Rebuild;
pub use recovery::{RestoreOptions, Rewind, restore_archive, rewind, trial_restore};
#[cfg(feature = "seeded-bugs")]
pub use varve_machine::SeededBug;
pub use varve_machine::{
    AuthConfig, CompatVersion, EngineKind, JwtConfig, Seeded, StartError, TokenKind,
};
#[doc(hidden)]
pub use varve_machine::{apply, auth, propose};
