//! `varveutl`: etcdutl's commands for data directories of etcd and of Varve (see [`varve_offline::utl`]).

use std::process::ExitCode;

#[cfg(unix)]
fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    varve_offline::utl::main()
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    varve_offline::console::run_tool("varveutl", |_| {
        anyhow::bail!("this program runs only on Unix systems")
    })
}
