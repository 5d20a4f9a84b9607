//! Opens a stepped member with the server's own startup code.
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use varve_backend_btree::BtreeOptions;
use varve_backend_lsm::LsmOptions;
use varve_machine::apply::conf_change::learner_count;
use varve_machine::{Seeded, StartError};
use varve_mvcc::ManualClock;
use varve_mvcc::store::Store;
use varve_raftnode::membership::Cluster;
use varve_raftnode::{StateMachine, Stepper, Transport};
use varve_rpc::Budget;
use varve_state::database::EngineOptions;
use varve_state::evidence::Files;
use varve_state::layout::DataDir;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use super::direct::{Alone, network};
use super::executor::Executor;
use super::network::{Connections, Outbox};
use super::preempt::Preemptible;
use super::{Member, V2Store};
use crate::api::Api;
use crate::config::{CompatVersion, Config, EngineKind, Environment, Parsed};
use crate::listen::peer_http::PeerHttp;
use crate::peers::client::PeerClient;
use crate::start::assemble::{Parts, Surroundings};
use crate::start::bootstrap::{engine_options, wal_options};
use crate::start::join::FirstStart;
use crate::start::repair::{HttpNetwork, Repair};
use crate::start::replica::refuse_removed;

/// Where a stepped member keeps everything.
const DATA_DIR: &str = "/data";

/// Sizes and times that a simulation varies. The flags of the same meaning are named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// `--heartbeat-interval`, in milliseconds.
    pub tick_ms: u64,
    /// Election timeout in ticks.
    pub election_ticks: u64,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// `--experimental-snapshot-catchup-entries`.
    pub catch_up_entries: u64,
    /// Bytes of applied entries kept in memory.
    pub log_bytes: usize,
    /// Length of a log segment.
    pub segment_bytes: u64,
    /// Bytes of a page of the database.
    pub page_size: u32,
    /// `--backend-batch-limit`.
    pub batch_limit: usize,
    /// `--compaction-batch-limit`.
    pub compaction_batch: usize,
    /// Bytes of events that may wait for a watching client.
    pub watch_queue_bytes: usize,
    /// Time between two checkpoints of a lease, in milliseconds.
    pub checkpoint_interval_ms: u64,
    /// `--max-wals`, `--max-snapshots`.
    pub files_kept: usize,
    /// `--compat-version`.
    pub compat: CompatVersion,
    /// `--backend`.
    pub engine: EngineKind,
    /// Bytes of a file of the engine `lsm`.
    pub lsm_segment_bytes: u64,
    /// What that engine keeps in memory.
    pub lsm_memory_bytes: usize,
}

/// Who a member is, and how it runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Its id.
    pub id: u64,
    /// The cluster's.
    pub cluster_id: u64,
    /// The members of a new cluster; nobody for one that joins.
    pub initial: Vec<varve_raftnode::membership::Member>,
    /// Sizes and times.
    pub numbers: Numbers,
    /// Unix time of this start in milliseconds; request ids and elections' jitter follow from it.
    pub started_unix_ms: u64,
    /// A mistake to make.
    pub seeded: Seeded,
}

pub(super) fn config(settings: &Settings) -> Result<Config, StartError> {
    let Numbers {
        tick_ms,
        election_ticks,
        snapshot_count,
        catch_up_entries,
        batch_limit,
        compaction_batch,
        files_kept,
        compat,
        ..
    } = settings.numbers;
    let tick = Duration::from_millis(tick_ms);
    let election = Duration::from_millis(tick_ms * election_ticks);
    let mut config = Config {
        compat,
        engine: Some(settings.numbers.engine),
        name: format!("m{}", settings.id),
        data_dir: DATA_DIR.into(),
        heartbeat_interval: tick,
        election_timeout: election,
        snapshot_count,
        snapshot_catchup_entries: catch_up_entries,
        backend_batch_limit: batch_limit,
        compaction_batch_limit: compaction_batch,
        max_wals: files_kept,
        max_snapshots: files_kept,
        initial_cluster_is_new: !settings.initial.is_empty(),
        // It needs the connections, which only a simulation reports.
        strict_reconfig_check: false,
        // Only a simulation delivers messages to a process that is starting.
        is_temporary: true,
        // A simulation lasts minutes.
        scrub_interval: Duration::from_secs(30),
        ..defaults()?.clone()
    };
    config.depends_on_compat.compat = false;
    config.lease_checkpoints.enabled = true;
    Ok(config)
}

pub(super) fn open(
    fs: &DynFs,
    (settings, config): (&Settings, &Config),
    transport: Arc<dyn Transport>,
    wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
) -> Result<Member, StartError> {
    let first = FirstStart {
        id: settings.id,
        cluster_id: settings.cluster_id,
        initial: settings.initial.clone(),
        remotes: Vec::new(),
    };
    let (repair, mut peers) = (repair(fs, settings, config), Alone);
    repair.dir.prepare(fs)?;
    open_with(
        (&repair, settings),
        &network(&repair, &mut peers)?,
        Some(&first),
        transport,
        wrap,
    )
}

pub(super) fn open_with(
    (repair, settings): (&Repair<'_>, &Settings),
    network: &HttpNetwork<'_>,
    first: Option<&FirstStart>,
    transport: Arc<dyn Transport>,
    wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
) -> Result<Member, StartError> {
    let (numbers, clock) = (settings.numbers, Arc::new(ManualClock::new()));
    let executor = Executor::new(settings.started_unix_ms)?;
    let _entered = executor.enter();
    fastrand::seed(settings.started_unix_ms);
    let parts = Parts::open(repair, network, first, |backend, store| {
        (backend.manual, backend.on_commit) = (true, None);
        (store.manual, store.on_compaction) = (true, None);
        store.clock = Arc::clone(&clock) as _;
        store.lease_checkpoint_interval = Duration::from_millis(numbers.checkpoint_interval_ms);
        // Small stores write index checkpoints, too: crashes meet them.
        store.hint_from_keys = 8;
        store.watch.queue_bytes = numbers.watch_queue_bytes;
    })?;
    let snapshot = parts.stored.boot.snapshot.as_ref();
    let first_conf_state = snapshot.map(|snapshot| snapshot.metadata.conf_state.clone());
    let (known, limit) = (
        parts.stored.known_members.clone(),
        Arc::new(AtomicUsize::new(parts.config.max_learners)),
    );
    let max_learners = Arc::clone(&limit);
    let (outbox, connections) = (Outbox::default(), Arc::new(Connections::default()));
    let surroundings = Surroundings {
        links: Arc::clone(&connections) as _,
        client: PeerClient::new(outbox.clone()),
        // Applying cannot wait for peers here, so this is what a server does that reaches none.
        verdicts: Box::new(move |_, id, cluster: &Cluster| {
            known.contains(&id) || learner_count(cluster) < limit.load(Ordering::Relaxed)
        }),
        request_id_seed: settings.started_unix_ms,
        removed_grace: Duration::ZERO,
        seeded: settings.seeded,
    };
    let (transport, mut stepper) = (Preemptible::new(transport), None);
    let parts = parts.assemble(surroundings, |mut node| {
        node.config.log_bytes = numbers.log_bytes;
        let (state, transport) = (
            wrap(node.state, node.store, node.v2),
            Arc::clone(&transport),
        );
        let stepper = stepper.insert(Stepper::new(
            node.boot,
            &node.config,
            state,
            transport,
            node.observer,
        )?);
        #[cfg(feature = "seeded-bugs")]
        if crate::seeded::RecoveryBug::TransferPublishedLate.is_enabled() {
            stepper.publish_transfers_late();
        }
        #[cfg(feature = "seeded-bugs")]
        if crate::seeded::RecoveryBug::EmptyMemberVotes.is_enabled() {
            stepper.trust_empty_log();
        }
        Ok(stepper.node().clone())
    })?;
    let core = &parts.core;
    refuse_removed(&core.cluster().read())?;
    Ok(Member {
        tasks: parking_lot::Mutex::default(),
        api: Arc::new(Api::new(Arc::clone(core))),
        budget: Arc::new(Budget::new(core.config().max_in_flight_bytes)),
        peer_http: PeerHttp::new(Arc::clone(core), None),
        parts,
        stepper,
        suspended: None,
        transport,
        outbox,
        connections,
        clock,
        is_simulated: false,
        max_learners,
        keeps_leases: false,
        is_published: None,
        first_conf_state: first_conf_state.unwrap_or_default(),
        executor: Arc::clone(&executor),
    })
}

/// The member's files, with the small pages and segments of a simulation.
pub(super) fn repair<'a>(fs: &DynFs, settings: &Settings, config: &'a Config) -> Repair<'a> {
    let numbers = settings.numbers;
    let options = engine_options(config);
    let options = EngineOptions {
        btree: BtreeOptions {
            page_size: numbers.page_size,
            ..options.btree
        },
        lsm: LsmOptions {
            segment_bytes: numbers.lsm_segment_bytes,
            memory_bytes: numbers.lsm_memory_bytes,
            background: false,
            seeded: settings.seeded.engine(),
            ..options.lsm
        },
        custom: None,
    };
    let files = Files {
        engine: config.engine,
        fs: fs.clone(),
        dir: DataDir::new(Path::new(DATA_DIR), config.wal_dir.as_deref()),
        options,
        wal: small_wal_options(settings, config),
    };
    Repair { config, files }
}

fn small_wal_options(settings: &Settings, config: &Config) -> WalOptions {
    WalOptions {
        segment_size_bytes: settings.numbers.segment_bytes,
        prefill: false,
        inline_pipeline: true,
        ..wal_options(config)
    }
}

/// The configuration of a server without flags.
fn defaults() -> Result<&'static Config, StartError> {
    static DEFAULTS: OnceLock<Result<Config, String>> = OnceLock::new();
    let defaults = DEFAULTS.get_or_init(|| {
        match Config::parse(&[], &Environment::default()).map_err(|e| e.to_string())? {
            Parsed::Run(run) => Ok(run.config),
            Parsed::Print(text) => Err(text),
        }
    });
    defaults
        .as_ref()
        .map_err(|error| StartError::Other(error.clone()))
}
