//! `varveutl`: etcdutl's commands for data directories of etcd and of Varve (see [`varve_tools::utl`]).

use std::process::ExitCode;

#[cfg(unix)]
fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    varve_tools::utl()
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    varve_tools::run_tool("varveutl", |_| {
        anyhow::bail!("this program runs only on Unix systems")
    })
}
