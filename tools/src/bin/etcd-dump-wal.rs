//! `etcd-dump-wal`: what stands in a write-ahead log (see [`dump_wal::Cli`]).

use std::process::ExitCode;

use varve_offline::console::run_tool;
use varve_offline::dump_wal;

fn main() -> ExitCode {
    match dump_wal::Cli::parse_go_style(std::env::args_os()) {
        Ok(cli) => run_tool("etcd-dump-wal", |console| dump_wal::run(&cli, console)),
        Err(e) => e.exit(),
    }
}
