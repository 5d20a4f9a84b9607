//! `etcd-dump-snap`: what stands in raft snapshots (see [`dump_snap::Cli`]).

use std::process::ExitCode;

use varve_offline::console::run_tool;
use varve_offline::dump_snap;

fn main() -> ExitCode {
    match dump_snap::Cli::parse_go_style(std::env::args_os()) {
        Ok(cli) => run_tool("etcd-dump-snap", |console| dump_snap::run(&cli, console)),
        Err(e) => e.exit(),
    }
}
