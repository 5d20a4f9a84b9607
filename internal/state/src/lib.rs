//! The data directory of a Varve member.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! The crate opens, examines and repairs the files of the state machine in `varve-machine`. It also creates a
//! data directory from a snapshot ([`create`]), an archive ([`restore_archive`]) or a stopped member ([`Standby`]). It
//! opens no sockets, parses no flags and records no metrics.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

pub mod database;
pub mod directory;
pub mod disaster;
pub mod evidence;
mod initial_cluster;
pub mod layout;
pub mod log_check;
mod new_cluster;
mod promotion;
pub mod read_only;
mod recovery;
pub mod refusal;
pub mod repair_members;
pub mod replay;
pub mod side_file;
mod start_advice;
pub mod stored_log;
pub mod stored_release;

pub use initial_cluster::InitialCluster;
pub use new_cluster::{Changes, Identity, MemberPlace, create, create_on_engine};
pub use promotion::report::{Promoted, Recency};
pub use promotion::{PromoteOptions, Standby};
pub use recovery::outcome::{Reached, Recovered, ReplayError};
pub use recovery::rebuild::Rebuild;
pub use recovery::{RestoreOptions, restore_archive, trial_restore};
pub use start_advice::{StartAdvice, conversion_command};
