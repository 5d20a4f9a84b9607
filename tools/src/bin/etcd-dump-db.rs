//! `etcd-dump-db`: what stands in a member's database (see [`varve_tools::DumpDbCli`]).

use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = varve_tools::DumpDbCli::parse_go_style(std::env::args_os())
        .unwrap_or_else(|error| error.exit());
    varve_tools::run_tool("etcd-dump-db", |console| {
        varve_tools::dump_db(&cli, console)
    })
}
