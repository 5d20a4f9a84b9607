//! A whole server: listeners, the member behind them, and the stop.
//!
//! A [`Supervisor`] decides when to stop. Listeners are bound before the data directory is touched, as in etcd, so
//! that a port in use leaves the directory alone.
mod stop;
mod warm_up;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::DuplexStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio::task::JoinSet;
use varve_raftnode::work_before_sleep;
use varve_rpc::{Budget, ConnOptions, Endpoint, HttpHandler, Peer, Port, Stream};
use varve_state::StartError;
use varve_telemetry::spans::Tracer;

use crate::api::{Api, CoreProbe};
use crate::config::{CompatVersion, Config};
use crate::duties::{self, corruption, join_check, promotion, publish, versions};
use crate::listen::console::{ConsoleHttp, Dial};
use crate::listen::gateway::Gateway;
use crate::listen::http::{HttpListener, Listener, Operations};
use crate::listen::own_certificates;
use crate::listen::peer_http::{NoServices, PeerHttp, PeerListener, answer_early};
use crate::listen::ports::Ports;
use crate::listen::reports::Reports;
use crate::listen::v2::V2Api;
use crate::member::core::Core;
use crate::member::events::Ending;
use crate::peers::routes::Early;
use crate::start::repair::{HttpNetwork, Repair};
use crate::start::{Running, Storage, start};
use stop::{DRAIN, Tasks};

/// How long threads of a runtime may take to end. One that reads a hung disk or asks a dead name server changes
/// nothing any more.
const RUNTIME_END: Duration = Duration::from_millis(100);
/// How long a member that stops while it joins waits to learn why.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Streams that a connection may have open where `--max-concurrent-streams` sets no limit: each costs a kilobyte or two,
/// whether or not its client reads.
const MAX_STREAMS: u32 = 1 << 17;
/// What a connection within the process holds in each direction.
const IN_PROCESS_BYTES: usize = 64 << 10;
/// Room a request may take beyond `--max-request-bytes`, for what surrounds the payload.
const REQUEST_OVERHEAD_BYTES: usize = 512 << 10;

/// Opens a connection to a member without a socket. It keeps the member's store open.
pub(crate) type Connector = Arc<dyn Fn() -> DuplexStream + Send + Sync>;

/// The owner of a member: the process, or a program that embeds it.
pub(crate) trait Supervisor {
    /// The WAL is replayed, and a stop request is honored from now on. An error stops the member.
    fn started(&self, core: &Core) -> Result<(), StartError>;

    /// The member serves clients.
    fn ready(&self, connector: Connector);

    /// Resolves with a reason for the log when the member must stop.
    async fn stop_requested(&self) -> &'static str;

    /// The member has begun to stop, for any reason.
    fn stopping(&self);

    /// The member has stopped because of damage that the next start will try to repair.
    fn repair_scheduled(&self) {}
}

/// A member's runtimes and bound listeners.
pub(crate) struct Bound {
    listeners: Ports,
    clients: Runtime,
    peers: Runtime,
}

impl Bound {
    /// Binds the listen URLs, and replaces port 0 in them.
    pub(crate) fn new(config: &mut Config) -> Result<Self, StartError> {
        let failed = |e| StartError::Other(format!("failed to start the async runtime: {e}"));
        let mut clients = Builder::new_multi_thread();
        clients.enable_all().thread_name("tokio");
        // Other members have a thread of their own: clients do not keep them waiting, and a message wakes
        // no second thread that then finds nothing to do.
        let mut peers = Builder::new_multi_thread();
        peers.worker_threads(1).enable_all().thread_name("peers");
        // Both work on what they bring the member, instead of waking another thread for it.
        let clients = clients.on_thread_park(work_before_sleep).build();
        let peers = peers.on_thread_park(work_before_sleep).build();
        let (clients, peers) = (clients.map_err(failed)?, peers.map_err(failed)?);
        own_certificates::complete(config)?;
        let listeners = Ports::bind(config, clients.handle(), peers.handle())?;
        Ok(Self {
            listeners,
            clients,
            peers,
        })
    }

    /// Blocks on `future`. Meanwhile, peers that are starting learn that this member has not started yet.
    pub(crate) fn wait_for<T>(&self, future: impl Future<Output = T>) -> T {
        self.peers.block_on(async {
            tokio::select! {
                output = future => output,
                never = answer_early(&self.listeners.peer, Early::Unknown) => match never {},
            }
        })
    }

    /// Runs the member until it fails, is removed from its cluster, or is stopped by the supervisor.
    pub(crate) fn run(
        self,
        config: &Config,
        storage: &Storage,
        supervisor: &impl Supervisor,
    ) -> Result<(), StartError> {
        let Self {
            listeners,
            clients,
            peers,
        } = self;
        let running = start(
            config,
            storage,
            peers.handle(),
            &|early| Box::pin(answer_early(&listeners.peer, early)),
            &|| supervisor.stop_requested().now_or_never().is_some(),
        )?;
        let repair = Repair::new(config, storage);
        let opened = running.core.open_audit_log();
        let mut outcome = opened
            .and_then(|()| supervisor.started(&running.core))
            .and_then(|()| {
                clients.block_on(serve(
                    &running,
                    listeners,
                    peers.handle(),
                    &repair,
                    supervisor,
                ))
            });
        let mut ended = running.ended();
        if outcome.is_ok() && *running.ending.borrow() == Some(Ending::Removed) {
            let idle = |_| Box::pin(std::future::pending()) as _;
            let client = running.core.peer_client().clone();
            let network = HttpNetwork::new(&repair, client, peers.handle(), &idle);
            let cluster = running.core.cluster().read().clone();
            outcome = repair.after_removal(&cluster, &network, &mut ended);
        }
        clients.shutdown_timeout(RUNTIME_END);
        peers.shutdown_timeout(RUNTIME_END);
        if let Some(audit) = running.core.audit() {
            audit.close();
        }
        let stopped = running.stop();
        if outcome
            .as_ref()
            .is_err_and(|error| repair.record(error, ended))
        {
            supervisor.repair_scheduled();
        }
        outcome.and(stopped)
    }
}

async fn serve(
    running: &Running,
    listeners: Ports,
    peer_runtime: &Handle,
    repair: &Repair<'_>,
    supervisor: &impl Supervisor,
) -> Result<(), StartError> {
    let core = Arc::clone(&running.core);
    let mut ending = running.ending.clone();
    let mut tasks = Tasks::default();
    let mut unusable = Box::pin(async {
        tokio::select! {
            error = repair.directory_lost() => error,
            error = running.fork_check.run(&running.core) => error,
            error = running.unlisted_voters.watch(&running.core) => error,
        }
    });

    let Ports {
        client,
        client_http,
        peer,
        metrics,
    } = listeners;
    let checked = async {
        // Peers first: without them there may be no leader to join, and members that start together compare
        // their contents with each other.
        accept_peers(&core, (peer, peer_runtime), running, &mut tasks);
        tasks.duties.start(duties::at_start(&core));
        if !running.is_new {
            let check = join_check::run(Arc::clone(&core));
            tasks.duties.start(vec![check.boxed()]);
        }
        // A new member has nothing to compare.
        if core.config().corruption.initial && !running.is_new {
            corruption::initial(&core).await?;
        }
        let joined = publish::join(&core).await;
        if joined.is_err() {
            // The member is stopping. The cause decides whether it is repaired, so let the branch below report it.
            tokio::time::sleep(CAUSE_TIMEOUT).await;
        } else {
            versions::settle(&core).await;
            promotion::complete_join(&core).await;
            running.wait_for_archive().await;
        }
        joined
    };
    let joined = tokio::select! {
        joined = checked => joined.map(|()| None),
        signal = supervisor.stop_requested() => Ok(Some(signal)),
        error = &mut unusable => Err(error),
        ended = ending.wait_for(Option::is_some) => ended_with(ended.ok()),
    };
    let why = match joined {
        Ok(None) => {
            tasks.duties.start(duties::after_joining(&core));
            if warm_up::is_worthwhile(core.store().backend().sizes().total_bytes)
                && let Ok(database) = repair.database()
            {
                tasks.duties.start(vec![Box::pin(warm_up::run(database))]);
            }
            repair.finish();
            let connector = accept(
                &core,
                (client, client_http, metrics),
                running,
                &mut tasks.clients,
            );
            announce(&core);
            supervisor.ready(connector);
            tokio::select! {
                signal = supervisor.stop_requested() => Ok(Some(signal)),
                error = &mut unusable => Err(error),
                ended = ending.wait_for(Option::is_some) => ended_with(ended.ok()),
            }
        }
        early => early,
    };
    supervisor.stopping();
    let signal = match &why {
        Ok(signal) => signal.unwrap_or("removed"),
        Err(_) => "failed",
    };
    tracing::info!(signal, "stopping");
    if why.is_ok() {
        core.leave_leadership().await;
    }
    tasks.stop(running).await;
    why.map(drop)
}

fn options(core: &Core) -> ConnOptions {
    let config = core.config();
    ConnOptions {
        max_receive_bytes: config
            .max_request_bytes
            .saturating_add(REQUEST_OVERHEAD_BYTES),
        max_concurrent_streams: Some(config.stream_limit().unwrap_or(MAX_STREAMS)),
        min_ping_interval: Some(config.grpc_keepalive_min_time).filter(|least| !least.is_zero()),
        keepalive_interval: config.grpc_keepalive_interval,
        keepalive_timeout: config.grpc_keepalive_timeout.unwrap_or(Duration::MAX),
        drain_timeout: DRAIN,
        budget: Arc::new(Budget::new(config.max_in_flight_bytes)),
        ..ConnOptions::default()
    }
}

fn accept_peers(
    core: &Arc<Core>,
    (listeners, runtime): (Vec<PeerListener>, &Handle),
    running: &Running,
    tasks: &mut Tasks,
) {
    let handler = PeerHttp::new(Arc::clone(core), Some(running.peers.clone()));
    for listener in listeners {
        let stop = tasks.stop_peers.subscribe();
        let serving = listener.serve(handler.clone(), options(core), stop);
        tasks.peers.spawn_on(serving, runtime);
    }
}

fn accept(
    core: &Arc<Core>,
    (clients, clients_http, metrics): (Vec<Port>, Vec<Port>, Vec<Port>),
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

    let beside = if clients_http.is_empty() {
        Listener::Client
    } else {
        Listener::GrpcOnly
    };
    let endpoint =
        Endpoint::with_shedding(api, http(beside), options.clone(), core.shedding().clone());
    for port in clients {
        tasks.spawn(Arc::clone(&endpoint).serve(port, stop()));
    }
    for (ports, listener) in [
        (clients_http, Listener::Client),
        (metrics, Listener::Metrics),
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

fn announce(core: &Core) {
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

/// How a member that ended by itself ends its process: a removal is a clean end, as in etcd.
fn ended_with(
    ending: Option<watch::Ref<'_, Option<Ending>>>,
) -> Result<Option<&'static str>, StartError> {
    let stopped = || StartError::Other("the member stopped".to_owned());
    let ending = ending.and_then(|e| e.clone()).ok_or_else(stopped)?;
    ending.into_result()?;
    tracing::error!("the member has been permanently removed from the cluster");
    Ok(Some("removed"))
}
