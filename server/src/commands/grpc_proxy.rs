//! `varve grpc-proxy`: runs [`varve_proxy::grpc`] on the listeners that its flags select.
mod args;

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;

use clap::CommandFactory as _;
use tokio::sync::watch as signal;
use varve_proxy::grpc::{Proxy, ProxyHttp};
use varve_rpc::HttpHandler;
use varve_rpc::{ConnOptions, Endpoint};

use crate::config::{Config, Environment};
use crate::launch;
use crate::listen::http::WithProfiles;
use crate::listen::own_certificates;
use crate::listen::peer_http::NoServices;
use crate::listen::ports;
use args::{Args, Start};

/// The flags of the command.
pub(crate) fn command_line() -> clap::Command {
    Args::command()
}

/// Runs the command; `args` stand behind its name.
pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let Args::Start(start) = match launch::read("varve grpc-proxy", args) {
        Ok(args) => args,
        Err(code) => return code,
    };
    let variables = Environment::of_process().variables;
    let listening = match start.check().and_then(|()| start.listening(&variables)) {
        Ok(config) => config,
        Err(why) => return launch::fail(&why),
    };
    let _log = match launch::log(start.debug) {
        Ok(log) => log,
        Err(code) => return code,
    };
    launch::run(serve(*start, listening))
}

async fn serve(start: Start, mut listening: Config) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    own_certificates::complete(&mut listening).map_err(|e| failed(&e))?;
    let ports = ports::bind_clients(&mut listening, true).map_err(|e| failed(&e))?;
    let client = start.client().await?;
    let proxy_options = start.options();
    let proxy = Arc::new(Proxy::new(&proxy_options, client));
    proxy.prepare().await;
    let http = ProxyHttp::new(&proxy_options, Arc::clone(&proxy))?;
    let http: Arc<dyn HttpHandler> = if start.enable_pprof {
        Arc::new(WithProfiles(http))
    } else {
        Arc::new(http)
    };
    let options = ConnOptions {
        max_receive_bytes: start.max_request_bytes(),
        max_concurrent_streams: listening.stream_limit(),
        min_ping_interval: Some(listening.grpc_keepalive_min_time).filter(|time| !time.is_zero()),
        keepalive_interval: listening.grpc_keepalive_interval,
        keepalive_timeout: listening
            .grpc_keepalive_timeout
            .unwrap_or(std::time::Duration::MAX),
        ..ConnOptions::default()
    };
    let (_stop, stopped) = signal::channel(false);
    let endpoint = Endpoint::new(Arc::clone(&proxy), http.clone(), options.clone());
    let mut serving = tokio::task::JoinSet::new();
    for port in ports.client {
        serving.spawn(Arc::clone(&endpoint).serve(port, stopped.clone()));
    }
    let endpoint = Endpoint::new(Arc::new(NoServices), http, options);
    for port in ports.metrics {
        serving.spawn(Arc::clone(&endpoint).serve(port, stopped.clone()));
    }
    tracing::info!(address = start.listen_addr, "started gRPC proxy");
    launch::ready();
    proxy.register();
    while serving.join_next().await.is_some() {}
    Err("all listeners have stopped".to_owned())
}
