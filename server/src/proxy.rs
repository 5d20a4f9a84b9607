//! `varve grpc-proxy`: one address in front of a cluster that also spares it work.
//!
//! Watchers of the same range share one watcher of the cluster, requests to keep a lease alive are passed on at most twice
//! a second, and serializable reads are answered from memory until a write passes through. Flags and behaviour are those
//! of `etcd grpc-proxy`; everything else goes on as it came, with the client's own token.
//!
//! Listeners, frames and TLS are the server's (`rpc`, `listen`); the way to the cluster is `varve-client`.
//!
//! # Not here
//! `--proxy` for the v2 API is `reverse`; bytes without a meaning are passed on by `gateway`.
mod args;
mod cache;
mod kv;
mod leader;
mod lease;
mod leasing;
mod members;
mod namespace;
mod ordering;
mod services;
mod upstream;
mod watch;
mod web;

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;

use clap::CommandFactory as _;
use tokio::sync::watch as signal;

use crate::config::Config;
use crate::launch;
use crate::listen::own_certificates;
use crate::listen::peer_http::NoServices;
use crate::listen::ports;
use crate::observe::metrics::ProxyMetrics;
use crate::rpc::{ConnOptions, Endpoint};
use args::{Args, Start};
use services::Proxy;
use web::ProxyHttp;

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
    let listening = match start.check().and_then(|()| start.listening()) {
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
    let ports = ports::bind_clients(&listening).map_err(|e| failed(&e))?;
    let client = start.client().await?;
    let metrics = Arc::new(ProxyMetrics::new());
    let proxy = Arc::new(Proxy::new(&start, client.clone(), Arc::clone(&metrics)));
    proxy.prepare().await;
    let http = Arc::new(ProxyHttp::new(&start, client, Arc::clone(&proxy), metrics)?);
    let options = ConnOptions {
        max_receive_bytes: start.max_recv_bytes(),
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
    members::register(Arc::clone(proxy.members()), proxy.client().clone());
    while serving.join_next().await.is_some() {}
    Err("all listeners have stopped".to_owned())
}
