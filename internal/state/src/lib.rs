//! The replicated state machine of a Varve member, and its data directory.
//!
//! **This crate is internal to Varve.** Its released items keep working, but it is not designed for other programs.
//!
//! The crate applies Raft log entries to the key-value store, the auth store and the membership. It also creates a
//! data directory from a snapshot ([`create`]), an archive ([`restore_archive`]) or a stopped member ([`Standby`]). It
//! opens no sockets, parses no flags and records no metrics.
//!
//! The hidden modules are an internal interface to `varve-server`, and may change in any release.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod apply;
#[doc(hidden)]
pub mod auth;
mod auth_config;
mod compat_version;
#[doc(hidden)]
pub mod database;
#[doc(hidden)]
pub mod directory;
mod engine_kind;
mod error;
mod initial_cluster;
#[doc(hidden)]
pub mod log_check;
mod new_cluster;
mod promotion;
#[doc(hidden)]
pub mod propose;
mod recovery;
#[doc(hidden)]
pub mod repair_members;
mod seeded;
#[doc(hidden)]
pub mod stored_log;
#[doc(hidden)]
pub mod stored_release;

pub use auth_config::{AuthConfig, JwtConfig, TokenKind};
pub use compat_version::CompatVersion;
pub use engine_kind::EngineKind;
pub use error::StartError;
pub use initial_cluster::InitialCluster;
pub use new_cluster::{Changes, Identity, MemberPlace, create, create_on_engine};
pub use promotion::report::{Promoted, Recency};
pub use promotion::{PromoteOptions, Standby};
pub use recovery::outcome::{Reached, Recovered, ReplayError};
#[doc(hidden)]
pub use recovery::rebuild::Rebuild;
pub use recovery::{RestoreOptions, Rewind, restore_archive, rewind, trial_restore};
pub use seeded::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use seeded::SeededBug;
