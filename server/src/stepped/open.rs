//! Opening a stepped member: a server's start, without its threads.
use std::path::Path;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use varve_backend::BackendOptions;
use varve_backend_btree::BtreeOptions;
use varve_backend_lsm::LsmOptions;
use varve_mvcc::{Clock as _, ManualClock, Store, StoreOptions};
use varve_raftnode::membership::Cluster;
use varve_raftnode::{NodeConfig, RequestIds, StateMachine, Stepper, Transport};
use varve_state::Seeded;
use varve_state::StartError;
use varve_state::apply::conf_change::learner_count;
use varve_state::apply::v2_store::WallClock;
use varve_state::data_dir::DataDir;
use varve_state::database::EngineOptions;
use varve_v2store::Time;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use super::publish::Publishing;
use super::{Ear, Member, Shared, Told, V2Store};
use crate::config::{CompatVersion, Config, EngineKind};
use crate::config::{Environment, Parsed};
use crate::duties::lease_expiry::Duty;
use crate::member::checkpoints::Checkpoints;
use crate::member::handover::Handover;
use crate::observe::metrics::Metrics;
use crate::peers::links::MemberLinks;
use crate::start::bootstrap::engine_options;
use crate::start::bootstrap::{self, Opening, wal_options};
use crate::start::join::FirstStart;
use crate::start::options::{backend_options, node_config, store_options};
use crate::start::repair::Repair;
use crate::start::replica::{self, Replica, Stored, refuse_removed};
use crate::start::store_failure::StoreFailure;

/// Where a stepped member keeps everything.
pub(super) const DATA_DIR: &str = "/data";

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
    Ok(Config {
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
        ..defaults()?.0.clone()
    })
}

pub(super) fn open(
    fs: &DynFs,
    settings: &Settings,
    transport: Arc<dyn Transport>,
    wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
) -> Result<Member, StartError> {
    let first = || {
        Ok(FirstStart {
            id: settings.id,
            cluster_id: settings.cluster_id,
            initial: settings.initial.clone(),
            remotes: Vec::new(),
        })
    };
    open_with(fs, (settings, config(settings)?), &first, transport, wrap)
}

/// `first` determines the identity of a member that has no WAL.
pub(super) fn open_with(
    fs: &DynFs,
    (settings, config): (&Settings, Config),
    first: &dyn Fn() -> Result<FirstStart, StartError>,
    transport: Arc<dyn Transport>,
    wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
) -> Result<Member, StartError> {
    let (numbers, metrics) = (settings.numbers, metrics()?);
    let repair = repair(fs, settings, &config);
    let (dir, database) = (repair.dir.clone(), repair.database()?);
    dir.prepare(fs)?;
    let opened = bootstrap::open(&Opening {
        fs,
        dir: &dir,
        config: &config,
        database: &database,
        wal: repair.wal,
        first,
    })?;
    let id = opened.boot.node_id;
    let clock = Arc::new(ManualClock::new());
    let store_failure = StoreFailure::default();
    let backend = BackendOptions {
        manual: true,
        on_commit: None,
        ..backend_options(&config, metrics, &store_failure)
    };
    let stored = Stored::open(
        opened,
        (&config, &dir, &database),
        backend,
        store_options_of(&config, metrics, numbers, &clock),
    )?;
    let store = stored.store.clone();
    let first_conf_state = stored
        .boot
        .snapshot
        .as_ref()
        .map(|s| s.metadata.conf_state.clone())
        .unwrap_or_default();
    let max_learners = Arc::new(AtomicUsize::new(config.max_learners));
    let (known, limit) = (stored.known_members.clone(), Arc::clone(&max_learners));
    // Like a server that reaches no peer, and so checks its own limit.
    let verdicts = move |_, id, cluster: &Cluster| {
        known.contains(&id) || learner_count(cluster) < limit.load(Ordering::Relaxed)
    };
    let wall_clock = wall_clock(&clock, settings.started_unix_ms);
    let Replica {
        applier,
        boot,
        cluster,
        alarms,
        auth,
        waiters,
        v2,
        pins: _,
    } = replica::assemble(
        stored,
        &config,
        metrics,
        (MemberLinks::none(id), Box::new(verdicts)),
        database,
        Arc::clone(&wall_clock),
        settings.seeded,
    )?;
    refuse_removed(&cluster.read())?;
    let told = Arc::new(Mutex::new(Told::default()));
    let ending = Arc::default();
    let stepper = Stepper::new(
        boot,
        &NodeConfig {
            log_bytes: numbers.log_bytes,
            ..node_config(&config, settings.started_unix_ms)
        },
        wrap(Box::new(applier), &store, &v2),
        transport,
        Arc::new(Ear {
            ending: Arc::clone(&ending),
            told: Arc::clone(&told),
            waiters: Arc::clone(&waiters),
        }),
    )?;
    store_failure.connect(stepper.node(), &store);
    Ok(Member {
        fs: fs.clone(),
        dir,
        token: config.initial_cluster_token.clone(),
        shared: Arc::new(Shared {
            id,
            node: stepper.node().clone(),
            store,
            v2,
            wall_clock,
            cluster,
            auth,
            alarms,
            waiters,
            request_ids: RequestIds::new(id, settings.started_unix_ms),
            checkpoints: Checkpoints::default(),
            seeded: settings.seeded,
            compat: config.compat,
            max_learners,
        }),
        stepper,
        clock,
        told,
        duty: Duty::default(),
        handover: Handover::default(),
        looking: None,
        comparing: None,
        extend: config.election_timeout,
        ending,
        publishing: Publishing::new(config),
        first_conf_state,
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
    Repair {
        config,
        fs: fs.clone(),
        dir: DataDir::new(Path::new(DATA_DIR), config.wal_dir.as_deref()),
        options,
        wal: small_wal_options(settings, config),
    }
}

fn small_wal_options(settings: &Settings, config: &Config) -> WalOptions {
    WalOptions {
        segment_size_bytes: settings.numbers.segment_bytes,
        prefill: false,
        inline_pipeline: true,
        ..wal_options(config)
    }
}

/// The time of a member that started at `started_unix_ms`, when its clock stood at 0.
fn wall_clock(clock: &Arc<ManualClock>, started_unix_ms: u64) -> WallClock {
    let clock = Arc::clone(clock);
    Arc::new(move || {
        let ms = started_unix_ms.saturating_add(clock.now_ms());
        let nanos = i64::try_from(ms)
            .ok()
            .and_then(|ms| ms.checked_mul(1_000_000));
        Time::from_unix_nanos(nanos.unwrap_or(i64::MAX))
    })
}

fn store_options_of(
    config: &Config,
    metrics: &Arc<Metrics>,
    numbers: Numbers,
    clock: &Arc<ManualClock>,
) -> StoreOptions {
    let mut options = StoreOptions {
        manual: true,
        clock: Arc::clone(clock) as _,
        lease_checkpoint_interval: Duration::from_millis(numbers.checkpoint_interval_ms),
        on_compaction: None,
        // Small stores keep hints, too: crashes meet them.
        hint_from_keys: 8,
        ..store_options(config, metrics)
    };
    options.watch.queue_bytes = numbers.watch_queue_bytes;
    options
}

pub(super) fn metrics() -> Result<&'static Arc<Metrics>, StartError> {
    Ok(&defaults()?.1)
}

/// The configuration and metrics of a server without flags.
fn defaults() -> Result<&'static (Config, Arc<Metrics>), StartError> {
    static DEFAULTS: OnceLock<Result<(Config, Arc<Metrics>), String>> = OnceLock::new();
    let defaults = DEFAULTS.get_or_init(|| {
        match Config::parse(&[], &Environment::default()).map_err(|e| e.to_string())? {
            Parsed::Run(run) => {
                let metrics = Arc::new(Metrics::new(&run.config));
                Ok((run.config, metrics))
            }
            Parsed::Print(text) => Err(text),
        }
    });
    defaults
        .as_ref()
        .map_err(|error| StartError::Other(error.clone()))
}
