//! A whole server: bind the ports, plan the recovery and open the files ([`start`]), serve, and stop.
//!
//! A [`Supervisor`] decides when to stop. Listeners are bound before the data directory is touched, as in etcd, so
//! that a port in use leaves the directory alone.
mod banner;
mod listeners;
mod stop;
mod warm_up;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::{Builder, Handle, Runtime};
use varve_machine::StartError;
use varve_raftnode::work_before_sleep;

pub(crate) use self::listeners::{Connector, max_message_bytes};
use self::stop::Tasks;
use crate::config::{Config, LogFormat};
use crate::duties::{self, corruption, join_check, promotion, publish, versions};
use crate::listen::own_certificates;
use crate::listen::peer_http::answer_early;
use crate::listen::ports::Ports;
use crate::member::core::Core;
use crate::member::events::Ending;
use crate::peers::callers::Callers;
use crate::peers::routes::Early;
use crate::start::repair::{HttpNetwork, Repair, agreement};
use crate::start::{Running, Storage, start};

/// How long threads of a runtime may take to end. One that reads a hung disk or asks a dead name server changes
/// nothing any more.
const RUNTIME_END: Duration = Duration::from_millis(100);
/// How long a member that stops while it joins waits to learn why.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(5);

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
    has_health_socket: bool,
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
            has_health_socket: false,
        })
    }

    /// Also listens for `varve health`. An embedded member does not, because it ignores environment variables.
    pub(crate) fn with_health_socket(mut self) -> Self {
        self.clients
            .block_on(async { self.listeners.bind_health_socket() });
        self.has_health_socket = true;
        self
    }

    /// Blocks on `future`. Meanwhile, peers that are starting learn that this member has not started yet.
    pub(crate) fn wait_for<T>(&self, future: impl Future<Output = T>) -> T {
        let callers = Callers::default();
        self.peers.block_on(async {
            tokio::select! {
                output = future => output,
                never = answer_early(&self.listeners.peer, Early::Unknown, &callers) => match never {},
            }
        })
    }

    /// Runs the member until it fails, is removed from its cluster, or is stopped by the supervisor.
    pub(crate) fn run(
        mut self,
        config: &Config,
        storage: &Storage,
        supervisor: &impl Supervisor,
    ) -> Result<(), StartError> {
        let has_health_socket = self.has_health_socket;
        while self.run_once(config, storage, supervisor)?.is_continue() {
            self = Self::new(&mut config.clone())?;
            if has_health_socket {
                self = self.with_health_socket();
            }
        }
        Ok(())
    }

    /// Returns `Continue` if the member has to start again.
    fn run_once(
        self,
        config: &Config,
        storage: &Storage,
        supervisor: &impl Supervisor,
    ) -> Result<ControlFlow<()>, StartError> {
        let Self {
            listeners,
            clients,
            peers,
            ..
        } = self;
        let callers = Callers::default();
        let running = start(
            config,
            storage,
            peers.handle(),
            &|early| Box::pin(answer_early(&listeners.peer, early, &callers)),
            &callers,
            &|| supervisor.stop_requested().now_or_never().is_some(),
        )?;

        let repair = Repair::new(config, storage);
        let opened = running.core.open_audit_log();
        let reason = match opened.and_then(|()| supervisor.started(&running.core)) {
            Ok(()) => clients.block_on(serve(
                &running,
                listeners,
                peers.handle(),
                &repair,
                supervisor,
            )),
            Err(error) => StopReason::Failed(error),
        };

        let mut ended = running.ended();
        let next = match reason {
            StopReason::Outranked => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        };
        let outcome = match reason {
            StopReason::Requested(_) | StopReason::Outranked => Ok(()),
            StopReason::Failed(error) => Err(error),
            StopReason::Removed => {
                let idle = |_| Box::pin(std::future::pending()) as _;
                let client = running.core.peer_client().clone();
                let network = HttpNetwork::new(&repair, client, peers.handle(), &idle);
                let cluster = running.core.cluster().read().clone();
                repair.after_removal(&cluster, &network, &mut ended)
            }
        };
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
        outcome.and(stopped).map(|()| next)
    }
}

/// Why a member stops serving.
enum StopReason {
    /// By the supervisor, with its reason for the log.
    Requested(&'static str),
    /// A removal is a clean end, as in etcd.
    Removed,
    /// It has never served, and starts again to adopt another result of its restore.
    Outranked,
    Failed(StartError),
}

/// Serves the peers, and then the clients, until there is a reason to stop.
async fn serve(
    running: &Running,
    mut ports: Ports,
    peer_runtime: &Handle,
    repair: &Repair<'_>,
    supervisor: &impl Supervisor,
) -> StopReason {
    let (core, mut tasks) = (&running.core, Tasks::default());
    // Peers first: without them there may be no leader to join, and members that start together compare
    // their contents with each other.
    listeners::accept_peers(
        core,
        std::mem::take(&mut ports.peer),
        peer_runtime,
        running,
        &mut tasks,
    );
    let serving = async {
        if let Err(error) = join(running, &mut tasks).await {
            return error;
        }
        tasks.duties.start(duties::after_joining(core));
        if warm_up::is_worthwhile(core.store().backend().sizes().total_bytes)
            && let Ok(database) = repair.database()
        {
            tasks.duties.start(vec![Box::pin(warm_up::run(database))]);
        }
        repair.finish();
        let connector = listeners::accept(core, ports, running, &mut tasks.clients);
        listeners::announce(core);
        if let Some(required) = core.awaits_auth() {
            tracing::warn!("{required}");
        }
        if core.config().log_format == LogFormat::Plain {
            banner::print(core.config());
        }
        promotion::rejoined(core).await;
        supervisor.ready(connector);
        std::future::pending().await
    };
    // In this order, so that a member with a reason to stop does not begin to serve.
    let reason = tokio::select! {
        biased;
        reason = ended(running) => reason,
        signal = supervisor.stop_requested() => StopReason::Requested(signal),
        error = repair.directory_lost() => StopReason::Failed(error),
        error = running.fork_check.run(core) => StopReason::Failed(error),
        error = running.unlisted_voters.watch(core) => StopReason::Failed(error),
        () = agreement::watch(core) => StopReason::Outranked,
        error = serving => StopReason::Failed(error),
    };

    if matches!(reason, StopReason::Outranked) {
        tracing::info!("restarting to join a member that was restored from the same data");
        tasks.stop(running).await;
        return reason;
    }
    supervisor.stopping();
    let signal = match reason {
        StopReason::Requested(signal) => signal,
        StopReason::Removed => "removed",
        StopReason::Failed(_) | StopReason::Outranked => "failed",
    };
    tracing::info!(on_terminal = tracing::field::Empty, signal, "stopping");
    if !matches!(reason, StopReason::Failed(_)) {
        core.leave_leadership().await;
    }
    tasks.stop(running).await;
    reason
}

/// Completes once the member has a leader, has published itself and may serve clients.
async fn join(running: &Running, tasks: &mut Tasks) -> Result<(), StartError> {
    let core = &running.core;
    tasks.duties.start(duties::at_start(core));
    // Dropped when this function returns.
    let (_joining, joined) = tokio::sync::oneshot::channel::<()>();
    // A new member has nothing to compare.
    if !running.is_new {
        let check = join_check::run(Arc::clone(core));
        let flags = duties::peer_flags::compare_with_directory(Arc::clone(core), joined);
        tasks.duties.start(vec![check.boxed(), flags.boxed()]);
        if core.config().corruption.initial {
            corruption::initial(core).await?;
        }
    }
    if let Err(error) = publish::join(core).await {
        // The member is stopping. The cause decides whether it is repaired, so let `ended` report it.
        tokio::time::sleep(CAUSE_TIMEOUT).await;
        return Err(error);
    }
    versions::settle(core).await;
    promotion::complete_join(core).await;
    running.wait_for_archive().await;
    Ok(())
}

/// Completes when the member has ended by itself.
async fn ended(running: &Running) -> StopReason {
    let mut ending = running.ending.clone();
    let ending = ending
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|it| it.clone());
    let stopped = || Ending::Failed("the member stopped".to_owned());
    if let Err(error) = ending.unwrap_or_else(stopped).into_result() {
        return StopReason::Failed(error);
    }
    tracing::error!("the member has been permanently removed from the cluster");
    StopReason::Removed
}
