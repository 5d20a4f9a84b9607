#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! The library is internal to Varve, and exists so that the programs can be tested. Each binary in `src/bin` calls one of its
//! entry points.
//!
//! 1. `varvectl` and `varve-bench` reach a cluster through its network APIs, and work with etcd and Varve.
//! 2. The dump tools never modify a data directory.
//! 3. `varveutl` modifies only the data directories of stopped members.
#![forbid(unsafe_code)]

mod bench;
mod console;
mod ctl;
mod dump_db;
mod dump_snap;
mod dump_wal;
mod flags;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod go_text;
mod id;
mod table;
mod utl;

pub use bench::{Cli as BenchCli, run as bench};
pub use console::{Console, run_tool};
pub use ctl::run as ctl;
pub use dump_db::{Cli as DumpDbCli, run as dump_db};
pub use dump_snap::{Cli as DumpSnapCli, run as dump_snap};
pub use dump_wal::{Cli as DumpWalCli, run as dump_wal};
pub use utl::main as utl;

/// Returns each program's command-line definition, for generating man pages, completions and the guide's reference.
pub fn command_lines() -> Vec<clap::Command> {
    use clap::CommandFactory as _;
    vec![
        ctl::command_line(),
        utl::command_line(),
        BenchCli::command(),
        DumpDbCli::command(),
        DumpSnapCli::command(),
        DumpWalCli::command(),
    ]
}
