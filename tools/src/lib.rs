#![doc = include_str!("../README.md")]
//!
//! # Structure
//!
//! The library is internal to Varve, and exists so that the programs can be tested. Each binary in `src/bin` calls an entry
//! point here or in `varve-offline`.
//!
//! `varvectl` and `varve-bench` reach a cluster through its network APIs, and work with etcd and Varve. The tools that read
//! files are in `varve-offline`.
#![forbid(unsafe_code)]
#![cfg_attr(
    not(unix),
    allow(
        dead_code,
        unused_imports,
        reason = "only the dump tools are built, and they use part of the shared code"
    )
)]

#[cfg(unix)]
mod bench;
#[cfg(unix)]
mod ctl;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;

#[cfg(unix)]
use varve_offline::utl;
use varve_offline::{
    console, dump_db, dump_snap, dump_wal, flags, go_text, id, json_text, table, wal_reader,
};

#[cfg(unix)]
pub use bench::{Cli as BenchCli, run as bench};
#[cfg(unix)]
pub use ctl::run as ctl;

/// Returns each program's command-line definition, for generating man pages, completions and the guide's reference.
pub fn command_lines() -> Vec<clap::Command> {
    use clap::CommandFactory as _;
    vec![
        #[cfg(unix)]
        ctl::command_line(),
        #[cfg(unix)]
        utl::command_line(),
        #[cfg(unix)]
        BenchCli::command(),
        dump_db::Cli::command(),
        dump_snap::Cli::command(),
        dump_wal::Cli::command(),
    ]
}

#[cfg(test)]
mod tests;
