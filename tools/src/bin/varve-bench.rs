//! `varve-bench`: load and latency of an etcd-compatible server (see [`varve_tools::BenchCli`]).

#[cfg(unix)]
use std::io::Write;
use std::process::ExitCode;

// The client shares the machine with what it measures: every microsecond it saves is one it does
// not distort.
#[global_allocator]
static GLOBAL: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(unix)]
fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    let cli = varve_tools::BenchCli::parse_go_style(std::env::args_os())
        .unwrap_or_else(|error| error.exit());
    let mut out = std::io::stdout().lock();
    match varve_tools::bench(&cli, &mut out) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            // Nothing is left to report to when standard error is closed too.
            let _unreported = writeln!(std::io::stderr(), "varve-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    varve_offline::console::run_tool("varve-bench", |_| {
        anyhow::bail!("this program runs only on Unix systems")
    })
}
