//! `varvectl`: control a cluster of etcd or Varve (see [`varve_tools::ctl`]).

use std::process::ExitCode;

fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    varve_tools::ctl(std::env::args_os().collect())
}
