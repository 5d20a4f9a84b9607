#![doc = include_str!("../README.md")]
//!
//! # Embedding API
//!
//! | Item | Purpose |
//! |---|---|
//! | [`ServerBuilder`], [`Server`] | Configure, start and stop members |
//! | [`BoundServer`] | Reserve a member's ports before adding it to a cluster |
//! | [`Config`], [`Url`] | The settings that a member runs with |
//! | [`StartError`], [`StartAdvice`] | Why a member failed to start or stopped, and what to do |
//! | [`client`] | The client and the protobuf messages |
//! | [`EngineKind`], [`backend`] | Select or implement a storage engine |
//! | [`allow_mincore`] | Speed up cold reads, unless a system call filter forbids it |
//!
//! The modules [`advanced`] and [`commands`] mainly serve the `varve` binary.
//!
//! # Invariants
//!
//! 1. An embedded member installs no logger, reads no `ETCD_*` variables and never exits the process. It installs a signal
//!    handler only with [`ServerBuilder::memory_map`].
//! 2. Each member owns its threads and tokio runtimes, so it can be started with or without an async runtime.
//! 3. Dropping a [`Server`] stops the member, and blocks until its ports and files are free.
#![forbid(unsafe_code)]

// The modules form layers: each may use only lower ones (`cargo xtask tidy` checks).
pub mod commands;
mod embed;
mod launch;
mod run;
mod serve;
#[cfg(feature = "stepped")]
pub mod stepped;
mod v2_proxy;

mod admission;
mod api;
mod listen;
mod start;

mod duties;
mod member;
mod observe;
mod peers;

mod config;
mod notify;
mod runtime;
mod seeded;
/// Entry points for the fuzz targets in `dev/fuzz/`.
#[cfg(feature = "fuzzing")]
pub mod fuzzing {
    pub use crate::config::fuzzing::{cgroup_limit, config_file, limit_flags};
    pub use crate::embed::fuzzing::member_requests;
    pub use crate::listen::fuzzing::connection;
    pub use crate::observe::fuzzing::{audit_search, key_text};
    #[cfg(feature = "failpoints")]
    pub use crate::run::failpoints::fuzz_settings as failpoint_settings;
    pub use varve_machine::auth::fuzzing::token;
}

pub use config::{Config, EngineKind, Url};
pub use embed::{BoundServer, Server, ServerBuilder};
pub use run::run;
/// The storage engine traits for [`ServerBuilder::custom_engine`].
pub use varve_backend as backend;
/// The client that [`Server::client`] returns.
pub use varve_client as client;
pub use varve_machine::StartError;
pub use varve_state::StartAdvice;
pub use varve_vfs::allow_mincore;

/// What the `varve` binary is built from, and the types of [`Config`]'s fields.
///
/// To embed a member, [`ServerBuilder`] is enough.
pub mod advanced {
    pub use varve_telemetry::logging::{FATAL, fatal_line_as};
    pub use varve_telemetry::profile::heap;

    pub use crate::config::{
        Access, ArchiveConfig, AuthConfig, AutoCompaction, CompatVersion, ConfigError, ConsoleMode,
        CorruptionChecks, Discovery, Environment, FreelistKind, HttpProxyConfig, InitialCluster,
        JwtConfig, LeaseCheckpoints, LogFormat, LogLevel, LogOutput, LogRotation, MetricsLevel,
        Parsed, ProxyMode, Run, Scheme, TokenKind, TracingConfig, Warning,
    };
    pub use crate::observe::logging::init as init_logging;
    pub use crate::run::{repair_is_scheduled, restart_may_help};
}

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/embedding-the-server.md")]
struct Pages;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/db-to-cluster.md")]
struct DbToCluster;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/src/client.md")]
struct ClientGuide;
