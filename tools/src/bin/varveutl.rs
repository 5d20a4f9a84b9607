//! `varveutl`: etcdutl's commands for data directories of etcd and of Varve (see [`varve_tools::utl`]).

use std::process::ExitCode;

fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    varve_tools::utl()
}
