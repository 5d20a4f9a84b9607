//! The assembled Varve server.
#![forbid(unsafe_code)]

// The floors of the house: each may use what stands below it (`cargo xtask tidy` checks).
pub mod commands;
mod gateway;
mod launch;
mod proxy;
mod reverse;
mod serve;
#[cfg(feature = "stepped")]
pub mod stepped;

mod api;
mod listen;
mod start;

mod apply;
mod auth;
mod duties;
mod member;
mod observe;
mod peers;

mod config;
mod dns;
mod error;
mod fetch;
mod notify;
pub mod rpc;
/// What the targets in `fuzz/` call: parts that read what strangers send, without a member behind them.
#[cfg(feature = "fuzzing")]
pub mod fuzzing {
    pub use crate::auth::fuzzing::token;
    pub use crate::listen::fuzzing::connection;
}
#[cfg_attr(
    not(feature = "stepped"),
    expect(unreachable_pub, reason = "shown to the simulator alone")
)]
mod seeded;

pub use config::{
    Access, ArchiveConfig, AuthConfig, AutoCompaction, CompatVersion, Config, ConfigError,
    ConsoleMode, CorruptionChecks, Discovery, EngineKind, Environment, FreelistKind,
    HttpProxyConfig, InitialCluster, JwtConfig, LeaseCheckpoints, LogFormat, LogLevel, LogOutput,
    LogRotation, MetricsLevel, Parsed, ProxyMode, Run, Scheme, TokenKind, TracingConfig, Url,
    Warning,
};
pub use dns::client_urls;
pub use error::StartError;
pub use notify::notify;
pub use observe::logging::{FATAL, LogGuard, fatal_line, init as init_logging};
pub use observe::profile::heap;
pub use reverse::run;
pub use start::new_cluster::{Changes, Identity, MemberPlace, create};
pub use start::recovery::outcome::{Reached, Recovered, ReplayError};
pub use start::recovery::{RestoreOptions, Rewind, restore_archive, rewind, trial_restore};
pub use varve_archive::{Archive, ArchiveError, Chain, Frame, Moment};
