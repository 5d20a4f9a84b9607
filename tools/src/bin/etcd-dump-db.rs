//! `etcd-dump-db`: what stands in a member's database (see [`dump_db::Cli`]).

use std::process::ExitCode;

use varve_offline::console::run_tool;
use varve_offline::dump_db;

fn main() -> ExitCode {
    let cli =
        dump_db::Cli::parse_go_style(std::env::args_os()).unwrap_or_else(|error| error.exit());
    run_tool("etcd-dump-db", |console| dump_db::run(&cli, console))
}
