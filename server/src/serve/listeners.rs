//! Connects the bound ports to a running member's services.
use std::sync::Arc;
use std::time::Duration;

use tokio::io::DuplexStream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use varve_rpc::{Budget, ConnOptions, Endpoint, HttpHandler, Peer, Stream};
use varve_telemetry::spans::Tracer;

use super::stop::{DRAIN, Tasks};
use crate::api::{Api, CoreProbe};
use crate::config::CompatVersion;
use crate::config::Config;
use crate::listen::console::{ConsoleHttp, Dial};
use crate::listen::gateway::Gateway;
use crate::listen::http::{HttpListener, Listener, Operations};
use crate::listen::peer_http::{NoServices, PeerHttp, PeerListener};
use crate::listen::ports::Ports;
use crate::listen::reports::Reports;
use crate::listen::v2::V2Api;
use crate::member::core::Core;
use crate::start::Running;

/// Streams that a connection may have open where `--max-concurrent-streams` sets no limit: each costs a kilobyte or two,
/// whether or not its client reads.
const MAX_STREAMS: u32 = 1 << 17;
/// What a connection within the process holds in each direction.
const IN_PROCESS_BYTES: usize = 64 << 10;
/// Room a request may take beyond `--max-request-bytes`, for what surrounds the payload.
const REQUEST_OVERHEAD_BYTES: usize = 512 << 10;

/// Opens a connection to a member without a socket. It keeps the member's store open.
pub(crate) type Connector = Arc<dyn Fn() -> DuplexStream + Send + Sync>;

/// The size of the largest gRPC message that a member accepts.
pub(crate) fn max_message_bytes(config: &Config) -> usize {
    config
        .max_request_bytes
        .saturating_add(REQUEST_OVERHEAD_BYTES)
}

fn options(core: &Core) -> ConnOptions {
    let config = core.config();
    ConnOptions {
        max_receive_bytes: max_message_bytes(config),
        max_concurrent_streams: Some(config.stream_limit().unwrap_or(MAX_STREAMS)),
        min_ping_interval: Some(config.grpc_keepalive_min_time).filter(|least| !least.is_zero()),
        keepalive_interval: config.grpc_keepalive_interval,
        keepalive_timeout: config.grpc_keepalive_timeout.unwrap_or(Duration::MAX),
        drain_timeout: DRAIN,
        budget: Arc::new(Budget::new(config.max_in_flight_bytes)),
        ..ConnOptions::default()
    }
}

pub(super) fn accept_peers(
    core: &Arc<Core>,
    listeners: Vec<PeerListener>,
    runtime: &Handle,
    running: &Running,
    tasks: &mut Tasks,
) {
    let handler = PeerHttp::new(Arc::clone(core), Some(running.peers.clone()));
    for mut listener in listeners {
        core.metrics().handshakes().peer.observe(&mut listener.port);
        let stop = tasks.stop_peers.subscribe();
        let serving = listener.serve(handler.clone(), options(core), stop);
        tasks.peers.spawn_on(serving, runtime);
    }
}

pub(super) fn accept(
    core: &Arc<Core>,
    mut ports: Ports,
    running: &Running,
    tasks: &mut JoinSet<()>,
) -> Connector {
    let options = options(core);
    let config = core.config();
    let budget = Arc::clone(&options.budget);
    let probe = Arc::new(CoreProbe::new(Arc::clone(core), budget));
    let operations = Arc::new(Operations::new(probe, Arc::clone(core.metrics()), config));
    let tracer = config.tracing.as_ref().map(|tracing| {
        let (tracer, sending) = Tracer::new(tracing, config.compat >= CompatVersion::V37);
        tasks.spawn(sending);
        tracer
    });
    let api = Arc::new(Api::new(Arc::clone(core)).traced(tracer));
    let gateway = config.enable_grpc_gateway.then(|| -> Arc<dyn HttpHandler> {
        let limit_bytes = options.max_receive_bytes;
        let budget = Arc::clone(&options.budget);
        Arc::new(Gateway::new(
            Arc::clone(&api),
            config.compat,
            limit_bytes,
            budget,
        ))
    });
    let v2 = config
        .enable_v2
        .then(|| Arc::new(V2Api::new(Arc::clone(core), options.max_receive_bytes)));
    let stop = || running.shutdown.subscribe();
    let dial = {
        let http = HttpListener::new(Arc::clone(&operations), Listener::GrpcOnly);
        let endpoint = Endpoint::new(Arc::clone(&api), Arc::new(http), options.clone());
        in_process(endpoint, stop())
    };
    let connect = Arc::clone(&dial);
    let connector: Connector = Arc::new(move || connect(Peer::default()));
    let scraped = Arc::clone(&operations);
    let scrape = Box::new(move || scraped.metrics_text());
    let reports = Arc::new(Reports::new(Arc::clone(core), scrape));
    let console = ConsoleHttp::new(
        config,
        dial,
        Arc::clone(&operations),
        Arc::clone(&reports),
        stop(),
    );
    if let Some(console) = &console {
        tasks.spawn(console.record());
    }
    let console = console.map(|console| -> Arc<dyn HttpHandler> { Arc::new(console) });
    let http = |listener| {
        let listener = HttpListener::new(Arc::clone(&operations), listener);
        let listener = listener.with_gateway(gateway.clone());
        let listener = listener.with_console(console.clone());
        let listener = listener.with_reports(Arc::clone(&reports) as _);
        Arc::new(listener.with_v2(v2.clone()))
    };

    let all = [
        &mut ports.client,
        &mut ports.client_http,
        &mut ports.metrics,
    ];
    for port in all.into_iter().flatten() {
        core.metrics().handshakes().client.observe(port);
    }
    let beside = if ports.client_http.is_empty() {
        Listener::Client
    } else {
        Listener::GrpcOnly
    };
    let endpoint =
        Endpoint::with_shedding(api, http(beside), options.clone(), core.shedding().clone());
    for port in ports.client {
        tasks.spawn(Arc::clone(&endpoint).serve(port, stop()));
    }
    for (ports, listener) in [
        (ports.client_http, Listener::Client),
        (ports.metrics, Listener::Metrics),
    ] {
        let endpoint = Endpoint::new(Arc::new(NoServices), http(listener), options.clone());
        for port in ports {
            tasks.spawn(Arc::clone(&endpoint).serve(port, stop()));
        }
    }
    connector
}

fn in_process(endpoint: Arc<Endpoint<Api>>, stop: watch::Receiver<bool>) -> Dial {
    let runtime = Handle::current();
    Arc::new(move |peer| {
        let (near, far) = tokio::io::duplex(IN_PROCESS_BYTES);
        let (endpoint, far) = (Arc::clone(&endpoint), Stream::other(far));
        drop(runtime.spawn(endpoint.serve_stream(far, peer, stop.clone())));
        near
    })
}

/// Other programs wait for these lines. The guide's monitoring page lists them.
pub(super) fn announce(core: &Core) {
    tracing::info!(
        service = "",
        status = "SERVING",
        "grpc service status changed"
    );
    tracing::info!(
        local_member_id = %format_args!("{:x}", core.member_id()),
        cluster_version = core.cluster_version().unwrap_or_default(),
        server_version = core.config().compat.server_version(),
        "ready to serve client requests"
    );
    let config = core.config();
    if config.depends_on_compat.enable_v2 && !config.enable_v2 {
        tracing::warn!(
            "ignoring enable-v2: etcd {} has no v2 API; to use it, create the cluster with --compat-version 3.4 or 3.5",
            config.compat
        );
    }
    for url in config
        .listen_client_urls
        .iter()
        .chain(&config.listen_client_http_urls)
    {
        if url.is_secure() {
            tracing::info!(address = %url, "serving client traffic securely");
        } else {
            tracing::info!(address = %url, "serving client traffic insecurely; this is strongly discouraged!");
        }
    }
}
