//! Runs members inside another program.
//!
//! [`ServerBuilder`] collects flags, [`BoundServer`] holds the listeners, and [`Server`] is the running member. Each
//! member has a supervisor thread that owns its tokio runtimes, so the handles work with or without an async runtime.
mod bound;
mod builder;
mod from_db;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod server;
mod settings;
mod supervisor;
mod unmapped;

pub use bound::BoundServer;
pub use builder::ServerBuilder;
pub use server::Server;
