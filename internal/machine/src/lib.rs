//! The replicated state machine of a Varve member.
//!
//! **This crate is internal to Varve.** `varve-state` and `varve-server` re-export its public types.
//!
//! It applies Raft log entries to the key-value store, the auth store and the membership. It knows no data directory,
//! opens no sockets, parses no flags and records no metrics. The hidden modules may change in any release.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod apply;
#[doc(hidden)]
pub mod auth;
mod auth_config;
mod compat_version;
mod engine_kind;
mod error;
#[doc(hidden)]
pub mod fingerprint;
#[doc(hidden)]
pub mod propose;
mod seeded;

pub use auth_config::{AuthConfig, JwtConfig, TokenKind};
pub use compat_version::CompatVersion;
pub use engine_kind::EngineKind;
pub use error::StartError;
pub use seeded::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use seeded::SeededBug;
