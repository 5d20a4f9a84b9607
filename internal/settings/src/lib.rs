//! Declares each setting of a member once, and reads it from a flag, a variable or a configuration file.
//!
//! **This crate is internal to Varve.** `varve-server` validates the settings.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

mod applied;
mod argv;
pub mod certs_dir;
mod choices;
mod command;
pub mod declare;
mod environment;
mod error;
pub mod file;
pub mod flags;
pub mod for_etcd;
pub mod gates;
pub mod hints;
pub mod identity;
mod known;
mod pairs;
pub mod protections;
mod request;
mod size;
pub mod sources;
pub mod spelling;
pub mod syntax;
pub mod time;
mod variables;
mod warning;

pub use choices::parse_engine;
pub use choices::{ConsoleMode, ProxyMode};
pub use environment::Environment;
pub use error::ConfigError;
pub use known::is_removed;
pub use warning::Warning;
