//! `varvectl`: control a cluster of etcd or Varve (see [`varve_tools::ctl`]).

use std::process::ExitCode;

#[cfg(unix)]
fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    varve_tools::ctl(std::env::args_os().collect())
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    varve_offline::console::run_tool("varvectl", |_| {
        anyhow::bail!("this program runs only on Unix systems")
    })
}
