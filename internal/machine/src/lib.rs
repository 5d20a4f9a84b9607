//! The replicated state machine of a Varve member.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! It applies Raft log entries to the key-value store, the auth store and the membership. It knows no data directory,
//! opens no sockets, parses no flags and records no metrics.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

pub mod apply;
pub mod auth;
mod auth_config;
mod compat_version;
mod engine_kind;
mod error;
pub mod fingerprint;
pub mod propose;
mod seeded;

pub use auth_config::{AuthConfig, JwtConfig, TokenKind};
pub use compat_version::CompatVersion;
pub use engine_kind::EngineKind;
pub use error::StartError;
pub use seeded::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use seeded::SeededBug;
