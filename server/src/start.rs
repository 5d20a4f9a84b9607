//! From a configuration to a serving member, and back to a clean stop.
//!
//! Runs on the main thread, before and after everything else. The order of opening is etcd's:
//! listeners, data directory, database (locked), log, then replay, then service.
mod advice;
mod archiving;
pub(crate) mod bootstrap;
pub(crate) mod discovery;
pub(crate) mod dry_run;
mod host;
pub(crate) mod join;
mod log;
mod lost;
pub(crate) mod options;
mod reclaim;
mod release;
pub(crate) mod repair;
pub(crate) mod replica;
pub(crate) mod store_failure;
mod unsynced;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_archive::{ArchiveThreads, SystemClock, unix_ms};
use varve_mvcc::Store;
use varve_raftnode::{Node, PeerTimings, Peers, RequestIds, StateMachine};
use varve_rpc::RpcError;
use varve_state::Seeded;
use varve_state::StartError;
use varve_state::auth::TokenProvider;
use varve_state::database::{CustomEngine, Database};
use varve_tls::ClientTls;
use varve_vfs::{DynFs, RealFs};

use self::archiving::Archiving;
use self::bootstrap::{Opened, Opening, wal_options};
use self::host::MemberHost;
use self::join::FirstStart;
use self::options::{backend_options, node_config, peer_config, store_options};
use self::reclaim::give_back_unused;
use self::repair::{Ended, HttpNetwork, Repair, Startup};
use self::replica::{Replica, Stored, refuse_removed};
use self::store_failure::StoreFailure;
use crate::config::Config;
use crate::duties::archive::ArchiveTap;
use crate::duties::fork_check::ForkCheck;
use crate::duties::unlisted_voters::UnlistedVoters;
use crate::member::core::{Core, CoreParts};
use crate::member::events::{EndingWatch, LeaderElected, MemberObserver};
use crate::member::remote;
use crate::member::verdicts::PeerVerdicts;
use crate::observe::metrics::Metrics;
use crate::peers::client::PeerClient;
use crate::peers::links::MemberLinks;
use crate::peers::routes::Early;

/// How long a stop waits for the WAL to catch up with the applied entries.
const FINAL_SYNC: Duration = Duration::from_secs(2);

/// What goes on beside something else, and ends with it.
pub(crate) type Meanwhile<'a> = Pin<Box<dyn Future<Output = Infallible> + 'a>>;

/// The file system and engine that a member uses.
#[derive(Clone, Debug)]
pub(crate) struct Storage {
    pub(crate) fs: DynFs,
    pub(crate) custom_engine: Option<CustomEngine>,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            fs: RealFs::shared(),
            custom_engine: None,
        }
    }
}

/// A member that runs; dropped parts stop with [`Member::stop`].
pub(crate) struct Running {
    pub(crate) core: Arc<Core>,
    pub(crate) ending: EndingWatch,
    pub(crate) shutdown: watch::Sender<bool>,
    pub(crate) peers: Peers,
    /// Whether this start made its log.
    pub(crate) is_new: bool,
    pub(crate) fork_check: Arc<ForkCheck>,
    pub(crate) unlisted_voters: UnlistedVoters,
    store: Store,
    node: Node,
    archiver: Option<ArchiveThreads>,
}

impl Running {
    /// Ends the member's threads early: whoever waits for them learns that nothing will come.
    pub(crate) async fn give_up(&self) {
        let node = self.node.clone();
        // It waits for writes under way.
        let ended = tokio::task::spawn_blocking(move || node.stop()).await;
        if let Err(error) = ended {
            tracing::error!(%error, "failed to stop the member's threads");
        }
        self.core.waiters().fail_all(RpcError::Stopped);
    }

    pub(crate) async fn wait_for_archive(&self) {
        if let Some(archiver) = &self.archiver {
            archiving::wait_for_first_base(archiver).await;
        }
    }

    /// What a restart needs to know about this run's failure.
    pub(crate) fn ended(&self) -> Ended {
        let is_outvoted = self.core.is_outvoted.load(Ordering::SeqCst);
        Ended::new(&self.node, self.ending.borrow().as_ref(), is_outvoted)
    }

    /// Lets the database commit everything that was applied. Otherwise the next start fetches those entries again.
    fn wait_for_wal(&self) {
        let (published, (done, durable)) = (self.node.published(), std::sync::mpsc::channel());
        if self.ending.borrow().is_none() {
            published.durable().when(
                self.node.status().commit,
                Box::new(move || done.send(()).unwrap_or_default()),
            );
            let _gave_up = durable.recv_timeout(FINAL_SYNC);
        }
    }

    /// Stops the threads, makes everything applied durable and closes the files.
    pub(crate) fn stop(self) -> Result<(), StartError> {
        if let Some(archiver) = &self.archiver {
            archiver.confirm();
        }
        self.peers.stop();
        self.wait_for_wal();
        self.node.stop();
        if let Some(archiver) = self.archiver {
            archiver.stop();
        }
        self.store.close()?;
        if self.ending.borrow().is_none() {
            self.fork_check.stopped_at(self.node.status().commit);
        }
        Ok(())
    }
}

/// Opens the data directory, repairing it if necessary, replays the log and starts the member's threads. `meanwhile` runs
/// while the member waits for its peers; its argument is what to tell them.
pub(crate) fn start<'a>(
    config: &Config,
    storage: &Storage,
    runtime: &tokio::runtime::Handle,
    meanwhile: &dyn Fn(Early) -> Meanwhile<'a>,
) -> Result<Running, StartError> {
    let repair = Repair::new(config, storage);
    let (tls, timings, client) = peer_access(config)?;
    let network = HttpNetwork::new(&repair, client, runtime, meanwhile);
    Archiving::prepare(config)?;
    repair.resume()?;
    // A member that may rejoin consults the archive only after it has asked its cluster.
    let asks_first = config.auto_rejoin && config.initial_cluster.len() > 1;
    let restore = || lost::restore_if_empty(config, &repair.fs, &repair.dir, &repair.options);
    let mut startup = Startup::default();
    loop {
        if !asks_first {
            restore()?;
        }
        lost::reject_unfinished_restore(&repair.fs, &repair.dir)?;
        let recovered = network.recover(&repair, &mut startup)?;
        if asks_first && recovered.first.is_none() {
            restore()?;
        }
        match start_once(&repair, &network, recovered.first, (tls.clone(), timings)) {
            Err(error) => startup.failed(&repair, error)?,
            started => return started,
        }
    }
}

/// How this member connects to its peers.
pub(crate) fn peer_access(
    config: &Config,
) -> Result<(Option<ClientTls>, PeerTimings, PeerClient), StartError> {
    let mut timings = PeerTimings::new(config.election_timeout);
    timings.read = config.raft_read_timeout;
    timings.write = config.raft_write_timeout;
    let tls = match &config.peer_tls {
        Some(files) => Some(files.client()?),
        None => None,
    };
    let client = varve_raftnode::PeerClient::new(tls.clone(), timings)
        .from_address(config.member_local_address);
    Ok((tls, timings, PeerClient::new(client)))
}

fn start_once(
    repair: &Repair<'_>,
    network: &HttpNetwork<'_, '_>,
    first: Option<FirstStart>,
    (tls, timings): (Option<ClientTls>, PeerTimings),
) -> Result<Running, StartError> {
    let (fs, dir) = (repair.fs.clone(), repair.dir.clone());
    let (client, runtime) = (network.client.clone(), network.runtime);
    let mut config = repair.config.clone();
    config.force_new_cluster = repair.forces_new_cluster()?;
    let archiving = Archiving::prepare(&config)?;
    let database = repair.database()?;
    config.engine = Some(database.kind);
    let opened = bootstrap::open(&Opening {
        fs: &fs,
        dir: &dir,
        config: &config,
        database: &database,
        wal: wal_options(&config),
        first: &|| match &first {
            Some(first) => Ok(first.clone()),
            None => network.block_on(discovery::first_start(repair.config, &client)),
        },
    })?;
    let joined = joined_version(&config, &opened, &client, runtime);
    release::settle(&mut config, &opened, joined.as_deref())?;
    log::configuration(&config, !opened.boot.is_new);
    let metrics = Arc::new(Metrics::new(&config));
    let store_failure = StoreFailure::default();
    let backend = backend_options(&config, &metrics, &store_failure);
    let stored = Stored::open(
        opened,
        (&config, &dir, &database),
        backend,
        store_options(&config, &metrics),
    )?;
    if let Some(threshold) = config.bootstrap_defrag_bytes {
        give_back_unused(&stored.store, threshold)?;
    }
    runtime.block_on(stored.unlisted_voters.check(
        &client,
        &stored.membership.cluster,
        stored.boot.commit_index(),
    ))?;
    let fork_check = ForkCheck::new(
        (&fs, &dir),
        &stored.boot,
        stored.membership.may_have_forked,
        config.force_new_cluster,
    )?;
    let peers = Peers::new(
        peer_config(&config, &stored.boot, (&fs, &dir), tls, timings),
        runtime.clone(),
    )?;
    for remote in &stored.remotes {
        peers.add_remote(remote.id, &remote.peer_urls);
    }
    let verdicts = PeerVerdicts::new(
        &config,
        client.clone(),
        runtime.clone(),
        stored.known_members.clone(),
    );
    let parts = Parts {
        verdicts,
        fork_check,
        config,
        metrics,
        peers,
        client,
        database,
        store_failure,
        archiving,
    };
    let running = parts.assemble(stored)?;
    if let Err(error) = repair.started(running.core.metrics()) {
        tracing::warn!(%error, "failed to update the repair journal");
    }
    Ok(running)
}

/// What the cluster that a new member joins has agreed on, as the first who answers says.
fn joined_version(
    config: &Config,
    opened: &Opened,
    client: &PeerClient,
    runtime: &tokio::runtime::Handle,
) -> Option<String> {
    if !config.depends_on_compat.compat {
        return None;
    }
    let asked = opened
        .remotes
        .iter()
        .map(|member| remote::fetch_versions(client, member, config.request_timeout()));
    let versions = runtime.block_on(remote::first(asked))?;
    Some(versions.cluster)
}

/// What a member is put together from, beside its log.
struct Parts {
    verdicts: PeerVerdicts,
    fork_check: Arc<ForkCheck>,
    config: Config,
    metrics: Arc<Metrics>,
    peers: Peers,
    client: PeerClient,
    database: Database,
    store_failure: StoreFailure,
    archiving: Option<Archiving>,
}

impl Parts {
    /// Replays the log and starts the threads.
    fn assemble(self, stored: Stored) -> Result<Running, StartError> {
        let Self {
            verdicts,
            fork_check,
            config,
            metrics,
            peers,
            client,
            database,
            store_failure,
            archiving,
        } = self;
        let (commit_index, node_id) = (stored.boot.commit_index(), stored.boot.node_id);
        let tokens = TokenProvider::load(&config.auth)?;
        let (is_new, unlisted_voters) = (stored.boot.is_new, stored.unlisted_voters.clone());
        let store = stored.store.clone();
        let links = MemberLinks::new(Arc::new(peers.clone()), node_id);
        let fs = database.fs.clone();
        let Replica {
            applier,
            boot,
            cluster,
            alarms,
            auth,
            waiters,
            v2,
            pins,
        } = replica::assemble(
            stored,
            &config,
            &metrics,
            (links.clone(), Box::new(verdicts)),
            database,
            Arc::new(|| SystemTime::now().into()),
            Seeded::default(),
        )?;
        // The archive tells histories apart by their requests, so request IDs must not depend on the clock.
        let request_id_seed = if archiving.is_some() {
            archiving::nonce()?
        } else {
            unix_ms()
        };
        let mut state: Box<dyn StateMachine> = Box::new(applier);
        let mut tapped = None;
        if let Some(archiving) = archiving {
            let tap;
            (state, tap) =
                ArchiveTap::install(state, &store, &v2, Arc::new(SystemClock::default()));
            tapped = Some((archiving, tap));
        }
        let (leader, leader_watch) = watch::channel((0, 0));
        let (ending, ending_watch) = watch::channel(None);
        let elected = LeaderElected::default();
        let (shedding, shedding_watch) = watch::channel(false);
        let observer = Arc::new(MemberObserver {
            metrics: Arc::clone(&metrics),
            waiters: Arc::clone(&waiters),
            leader,
            elected: elected.clone(),
            ending: ending.clone(),
            last: Mutex::new(0),
            shedding,
            automation: config.automation,
        });
        let node = Node::start(
            boot,
            &node_config(&config, unix_ms()),
            state,
            Arc::new(peers.clone()),
            observer,
        )?;
        node.set_leader_priority(config.leader_priority);
        node.set_serve_as_learner(config.serve_as_learner);
        store_failure.connect(&node, &store);
        peers.bind(Arc::new(MemberHost::new(
            node.clone(),
            Arc::clone(&cluster),
            ending,
            Arc::clone(&metrics),
            fs.clone(),
            config.automation.early_election,
            Arc::clone(&fork_check),
        )));
        if let Err(error) = wait_replayed(&node, commit_index, &ending_watch)
            .and_then(|()| refuse_removed(&cluster.read()))
        {
            peers.stop();
            node.stop();
            return Err(error);
        }
        let archiver = tapped
            .map(|(archiving, tap)| {
                archiving.start(&config, fs.clone(), &cluster.read(), tap, &node, &metrics)
            })
            .transpose()
            .inspect_err(|_| {
                peers.stop();
                node.stop();
            })?;
        let (shutdown, shutdown_watch) = watch::channel(false);
        let core = Arc::new(Core::new(CoreParts {
            config,
            store: store.clone(),
            node: node.clone(),
            cluster,
            alarms,
            auth,
            tokens,
            waiters,
            v2,
            pins,
            fs,
            metrics,
            request_ids: RequestIds::new(node_id, request_id_seed),
            leader: leader_watch,
            elected,
            links,
            client,
            shutdown: shutdown_watch,
            shedding: shedding_watch,
        }));
        Ok(Running {
            core,
            ending: ending_watch,
            shutdown,
            peers,
            is_new,
            fork_check,
            unlisted_voters,
            store,
            node,
            archiver,
        })
    }
}

/// Waits until everything that was committed before this start is applied.
fn wait_replayed(node: &Node, index: u64, ending: &EndingWatch) -> Result<(), StartError> {
    let (done, replayed) = std::sync::mpsc::channel();
    node.published().applied().when(
        index,
        Box::new(move || {
            // The start may have failed meanwhile.
            let _gone = done.send(());
        }),
    );
    loop {
        if replayed.recv_timeout(Duration::from_millis(20)).is_ok() {
            return Ok(());
        }
        // After a removal, the caller reports it.
        if let Some(ending) = ending.borrow().clone() {
            return ending.into_result();
        }
    }
}
