//! Declares each setting of a member once, and reads it from a flag, a variable or a configuration file.
//!
//! **This crate is internal to Varve.** `varve-server` validates the settings, and re-exports the types below.
#![forbid(unsafe_code)]

mod applied;
mod argv;
#[doc(hidden)]
pub mod certs_dir;
mod choices;
mod command;
#[doc(hidden)]
pub mod declare;
mod environment;
mod error;
#[doc(hidden)]
pub mod file;
#[doc(hidden)]
pub mod flags;
#[doc(hidden)]
pub mod for_etcd;
#[doc(hidden)]
pub mod gates;
#[doc(hidden)]
pub mod hints;
#[doc(hidden)]
pub mod identity;
mod known;
mod pairs;
pub mod protections;
mod request;
mod size;
#[doc(hidden)]
pub mod sources;
pub mod spelling;
#[doc(hidden)]
pub mod syntax;
#[doc(hidden)]
pub mod time;
mod variables;
mod warning;

#[doc(hidden)]
pub use choices::parse_engine;
pub use choices::{ConsoleMode, ProxyMode};
pub use environment::Environment;
pub use error::ConfigError;
#[doc(hidden)]
pub use known::is_removed;
pub use warning::Warning;
