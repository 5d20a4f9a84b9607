//! Tools around Varve and etcd, as a library so that they can be tested.
//!
//! Each binary in `src/bin` parses its command line with a type from here and calls one `run`.
//! `varvectl` and `varve-bench` talk to servers over gRPC and work with any etcd; the dump tools read a
//! member's data directory, of etcd or of Varve, and never change it; `varveutl` restores and changes those of
//! members that do not run.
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
mod look_fs;
mod table;
mod utl;

pub use bench::{Cli as BenchCli, run as bench};
pub use console::{Console, run_tool};
pub use ctl::run as ctl;
pub use dump_db::{Cli as DumpDbCli, run as dump_db};
pub use dump_snap::{Cli as DumpSnapCli, run as dump_snap};
pub use dump_wal::{Cli as DumpWalCli, run as dump_wal};
pub use utl::main as utl;

/// The command lines of all programs here, for what is written about them: man pages, completions, the guide.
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
