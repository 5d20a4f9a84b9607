//! One trial: load the objects, start the API servers, send the mix and verify the watches.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use varve_client::Client;
use varve_client::proto::etcdserverpb::WatchCreateRequest;

use super::cache::Cache;
use super::checker::Checker;
use super::control;
use super::monitor::Monitor;
use super::objects::Resource;
use super::prepare::{self, revision_of};
use super::report::{Measured, Report, Sample, micros};
use super::state::{LONG_TIMEOUT, Setup, State, Stats};
use super::table::Table;
use super::watch::Watch;
use super::writes::{ApiServer, Mix};
use crate::bench::args::Global;
use crate::bench::keys::Random;
use crate::bench::report::{as_f64, round};
use crate::bench::server_stats::{Snapshot, ThreadTimes};

/// Without `--sample`, a trial has about this many samples, because scrapes cost the servers CPU time.
const DEFAULT_SAMPLES: u32 = 60;
const MIN_DEFAULT_SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// A client that is connected to every endpoint and uses them in rotation.
pub(super) async fn connect(setup: &Setup) -> anyhow::Result<Client> {
    let client = Client::new(&setup.config)?;
    let endpoints = &setup.config.endpoints;
    for _ in endpoints {
        let connected = Box::pin(client.connect()).await;
        connected.with_context(|| format!("failed to connect to {}", endpoints.join(",")))?;
    }
    Ok(client)
}

/// An API server whose watches exist but are not read yet.
struct Connected {
    server: Arc<ApiServer>,
    caches: Vec<(Arc<Cache>, Watch)>,
    control: Client,
    compaction_watch: Watch,
}

impl Connected {
    /// The caches start from the loaded objects instead of a list, which keeps the setup short.
    async fn new(
        setup: &Setup,
        index: usize,
        loaded: &[Table; 3],
        revision: i64,
    ) -> anyhow::Result<Self> {
        let mut clients = Vec::new();
        for _ in Resource::ALL {
            clients.push(connect(setup).await?);
        }
        let mut caches = Vec::new();
        for (resource, table) in Resource::CACHED.into_iter().zip(loaded) {
            let client = clients[resource.index()].clone();
            let cache = Cache::new(
                index,
                resource,
                client,
                Checker::new(table.clone(), revision),
            );
            let watch = cache.open_watch(&setup.objects).await;
            let watch = watch.with_context(|| format!("failed to watch {}", resource.name()))?;
            caches.push((Arc::new(cache), watch));
        }
        let control = connect(setup).await?;
        let request = WatchCreateRequest {
            key: setup.objects.compaction_key(),
            start_revision: revision + 1,
            ..WatchCreateRequest::default()
        };
        let compaction_watch = Watch::open(&control, request).await;
        Ok(Self {
            server: Arc::new(ApiServer::new(clients)),
            caches,
            compaction_watch: compaction_watch.context("failed to watch the compaction key")?,
            control,
        })
    }
}

/// The API servers' tasks. Dropping them closes their connections.
#[derive(Default)]
struct Running {
    servers: Vec<Arc<ApiServer>>,
    caches: Vec<Arc<Cache>>,
    /// These run until they are dropped.
    watches: JoinSet<()>,
    /// These end after their last operation within the trial's duration.
    periodic: JoinSet<()>,
}

impl Running {
    /// Starts an API server. Their periodic requests are staggered evenly.
    fn start(&mut self, state: &Arc<State>, connected: Connected) {
        let (args, index) = (&state.setup.args, self.servers.len());
        let fraction = |part: usize, whole: usize| as_f64(part as u64) / as_f64(whole as u64);
        let shared = || Arc::clone(state);
        let relist_at = args.relist_at.filter(|_| index == 0);
        for (cache, watch) in connected.caches {
            let all_caches = args.api_servers * Resource::CACHED.len();
            let phase = fraction(self.caches.len() + 1, all_caches + 1);
            let own = || Arc::clone(&cache);
            self.watches
                .spawn(own().maintain(shared(), watch, relist_at));
            self.periodic.spawn(own().serve_reads(shared(), phase));
            self.periodic
                .spawn(own().check_periodically(shared(), phase));
            self.caches.push(cache);
        }
        let (client, phase) = (connected.control, fraction(index, args.api_servers));
        let events = connected.server.client(Resource::Event).clone();
        self.watches.spawn(control::follow_compactions(
            shared(),
            connected.compaction_watch,
        ));
        self.periodic
            .spawn(control::compact(shared(), client.clone(), phase));
        self.periodic
            .spawn(control::check_health(shared(), client, phase));
        self.periodic
            .spawn(control::count_events(shared(), events, phase));
        self.servers.push(connected.server);
    }

    /// Waits for the remaining operations and verifies the watches, unless the trial is stopped first.
    async fn finish(mut self, state: &Arc<State>) {
        for cache in self.caches {
            self.periodic
                .spawn(cache.verify_complete(Arc::clone(state)));
        }
        tokio::select! {
            biased;
            () = state.stopped() => {}
            _ = self.periodic.join_all() => {}
            () = tokio::time::sleep(LONG_TIMEOUT) => {
                state.stop("overloaded: lists or compactions were still running long after the last write");
            }
        }
        self.watches.shutdown().await;
    }
}

/// The time series of a trial.
struct Series {
    monitor: Monitor,
    samples: Mutex<Vec<Sample>>,
}

impl Series {
    async fn record(&self, state: &State) {
        let server = self.monitor.sample().await;
        let mut stats = state.stats.lock();
        let peaks = std::mem::take(&mut stats.peaks);
        self.samples.lock().push(Sample {
            seconds: round(state.now().as_secs_f64()),
            writes: stats.counts.writes,
            write_max_us: micros(peaks.write),
            watch_lag_max_us: micros(peaks.watch_lag),
            server,
        });
    }

    async fn record_periodically(self: Arc<Self>, state: Arc<State>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            self.record(&state).await;
        }
    }
}

/// Runs a trial on a store that has no keys under the prefix. `admin` is used for loading.
pub(super) async fn run(
    setup: &Arc<Setup>,
    global: &Global,
    admin: &Client,
    nodes: usize,
) -> anyhow::Result<Report> {
    let (args, mut random) = (&setup.args, Random::new(global.seed));
    let monitor = Monitor::new(&setup.config, &global.server_pid)?;

    let loading = Instant::now();
    let mut loaded = [nodes, nodes, args.total_pods()].map(Table::new);
    let counts = Resource::CACHED.into_iter().zip([nodes, nodes, args.pods]);
    for (count, table) in counts.zip(&mut loaded) {
        prepare::load(admin, &setup.objects, count, table, &mut random).await?;
    }
    for _ in 1..args.pod_versions {
        let (pods, table) = (Resource::Pod, &mut loaded[Resource::Pod.index()]);
        prepare::load(admin, &setup.objects, (pods, args.pods), table, &mut random).await?;
    }
    let load_time = loading.elapsed();
    let latest = Box::pin(admin.get(setup.objects.compaction_key())).await;
    let revision = revision_of(
        latest
            .context("failed to read the revision")?
            .header
            .as_ref(),
    );

    // The watches begin afterwards, so that the store may be restarted meanwhile.
    tokio::time::sleep(args.settle).await;
    let mut servers = Vec::new();
    for index in 0..args.api_servers {
        let connecting = Box::pin(Connected::new(setup, index, &loaded, revision));
        let connected = tokio::time::timeout(LONG_TIMEOUT, connecting).await;
        servers.push(connected.context("failed to create the watches")??);
    }
    let mix = Mix::new(args, nodes, &mut random);

    let first = Sample {
        server: monitor.sample().await,
        ..Sample::default()
    };
    let samples = Mutex::new(vec![first]);
    let series = Arc::new(Series { monitor, samples });
    let threads: Vec<_> = global
        .server_pid
        .iter()
        .copied()
        .map(ThreadTimes::of)
        .collect();
    let own_cpu = Snapshot::of_self()?.cpu();
    let state = Arc::new(State {
        setup: Arc::clone(setup),
        started: Instant::now(),
        acknowledged: loaded.map(Mutex::new),
        stats: Mutex::new(Stats::new()?),
        stop_reason: OnceLock::new(),
    });
    let mut running = Running::default();
    for server in servers {
        running.start(&state, server);
    }
    let interval = if global.sample {
        global.sample_interval
    } else {
        MIN_DEFAULT_SAMPLE_INTERVAL.max(args.duration / DEFAULT_SAMPLES)
    };
    let sampling = Arc::clone(&series).record_periodically(Arc::clone(&state), interval);
    let sampler = setup.background.spawn(sampling);

    let sent = tokio::spawn(mix.send(Arc::clone(&state), running.servers.clone())).await;
    sampler.abort();
    sent.flatten().context("a task of the generator panicked")?;
    let elapsed = state.now();
    let generator_cpu = Snapshot::of_self()?.cpu().saturating_sub(own_cpu);
    let threads = threads.iter().map(ThreadTimes::used_since).collect();
    series.record(&state).await;
    running.finish(&state).await;

    let measured = Measured {
        nodes,
        load_time,
        elapsed,
        generator_cpu,
        threads,
        samples: series.samples.lock().clone(),
        stop_reason: state.stop_reason.get().cloned(),
    };
    let stats = state.stats.lock().clone();
    Ok(Report::new(args, stats, measured))
}
