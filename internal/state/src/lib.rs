//! The data directory of a Varve member.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! The crate opens, examines and repairs the files of the state machine in `varve-machine`. It also creates a
//! new cluster from a snapshot, an archive or a stopped member ([`recover`]). It
//! opens no sockets, parses no flags and records no metrics.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

mod archive_replay;
pub mod database;
pub mod directory;
pub mod evidence;
pub mod forced;
mod initial_cluster;
pub mod layout;
pub mod log_check;
mod new_cluster;
pub mod read_only;
pub mod recover;
pub mod refusal;
pub mod repair_members;
pub mod replay;
pub mod side_file;
mod start_advice;
pub mod stored_log;
pub mod stored_release;

pub use archive_replay::outcome::ReplayError;
pub use archive_replay::rebuild::Rebuild;
pub use archive_replay::replay::trial_restore;
pub use initial_cluster::InitialCluster;
pub use new_cluster::{DEFAULT_TOKEN, Identity, MemberPlace, create_on_engine};
pub use replay::offline::Recovered;
pub use start_advice::StartAdvice;
