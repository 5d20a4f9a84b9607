//! One API server's watch cache for one resource: its watch, consistent reads, checks and relist.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use varve_client::proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use varve_client::{Client, Error, watch_prefix};

use super::checker::Checker;
use super::list::List;
use super::objects::{Objects, Resource, due_of};
use super::prepare::revision_of;
use super::problem::Problem;
use super::state::{LONG_TIMEOUT, State, Ticker, wait_for, within};
use super::table::Table;
use super::watch::Watch;
use super::writes::get_one;

const PROGRESS_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
const CONSISTENT_READ_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Cache {
    /// For messages.
    name: String,
    resource: Resource,
    client: Client,
    checker: Mutex<Checker>,
    /// Set from a restart until the new watch has caught up.
    is_relisting: AtomicBool,
    progress_wanted: Notify,
    advanced: Notify,
}

impl Cache {
    pub(super) fn new(server: usize, resource: Resource, client: Client, checker: Checker) -> Self {
        Self {
            name: format!("{} on API server {}", resource.name(), server + 1),
            resource,
            client,
            checker: Mutex::new(checker),
            is_relisting: AtomicBool::new(false),
            progress_wanted: Notify::new(),
            advanced: Notify::new(),
        }
    }

    fn is_relisting(&self) -> bool {
        self.is_relisting.load(Ordering::Relaxed)
    }

    fn revision(&self) -> i64 {
        self.checker.lock().revision()
    }

    pub(super) async fn open_watch(&self, objects: &Objects) -> Result<Watch, Error> {
        let request = WatchCreateRequest {
            start_revision: self.revision() + 1,
            prev_kv: true,
            progress_notify: true,
            ..watch_prefix(objects.directory(self.resource))
        };
        Watch::open(&self.client, request).await
    }

    /// Follows the watch, and replaces it at `relist_at`. Returns only after a failure, which ends the trial.
    pub(super) async fn maintain(
        self: Arc<Self>,
        state: Arc<State>,
        watch: Watch,
        relist_at: Option<Duration>,
    ) {
        let Err(problem) = match relist_at {
            None => self.follow(&state, watch).await,
            Some(time) => tokio::select! {
                failed = self.follow(&state, watch) => failed,
                () = state.sleep_until(time) => Box::pin(self.restart(&state)).await,
            },
        };
        state.fail(&format!("watch of {}", self.name), problem);
        state.stop(&format!("the watch of {} failed", self.name));
    }

    async fn follow(&self, state: &State, mut watch: Watch) -> Result<Infallible, Problem> {
        // Kept across responses, so that each one does not register a waiter.
        let mut progress_wanted = std::pin::pin!(self.progress_wanted.notified());
        loop {
            tokio::select! {
                response = watch.next() => self.apply(state, &response?)?,
                () = &mut progress_wanted => {
                    watch.request_progress();
                    progress_wanted.set(self.progress_wanted.notified());
                }
            }
        }
    }

    fn apply(&self, state: &State, response: &WatchResponse) -> Result<(), String> {
        let (now, limit) = (state.now(), state.setup.args.overload_timeout);
        let (mut checker, mut stats) = (self.checker.lock(), state.stats.lock());
        if response.events.is_empty() {
            checker.progress(revision_of(response.header.as_ref()));
        }
        for event in &response.events {
            checker.event(event)?;
            stats.counts.watch_events += 1;
            for pair in event.kv.iter().chain(&event.prev_kv) {
                stats.counts.watch_bytes += (pair.key.len() + pair.value.len()) as u64;
            }
            // A deletion has no value and thus no due time. A relist is timed separately.
            let due = event.kv.as_ref().and_then(|pair| due_of(&pair.value));
            if let Some(due) = due.filter(|_| !self.is_relisting()) {
                let lag = now.saturating_sub(due);
                if due >= state.setup.args.warm_up {
                    stats.watch_lag.record(lag, now);
                }
                stats.peaks.watch_lag = stats.peaks.watch_lag.max(lag);
                if lag >= limit {
                    state.stop(&format!("overloaded: a watch event is over {limit:?} late"));
                }
            }
        }
        self.advanced.notify_waiters();
        Ok(())
    }

    /// Lists the resource and follows a new watch from the list's revision.
    async fn restart(&self, state: &State) -> Result<Infallible, Problem> {
        self.is_relisting.store(true, Ordering::Relaxed);
        let began = state.now();
        let relist = async {
            loop {
                if let Some((objects, revision)) = self.list(state, 0).await? {
                    *self.checker.lock() = Checker::new(objects, revision);
                    self.advanced.notify_waiters();
                    return Ok(self.open_watch(&state.setup.objects).await?);
                }
            }
        };
        let watch = within(LONG_TIMEOUT, relist).await?;
        let catch_up = async {
            within(LONG_TIMEOUT, self.catch_up(state)).await?;
            let seconds = state.now().saturating_sub(began).as_secs_f64();
            let name = self.resource.name();
            state.stats.lock().relist_seconds.insert(name, seconds);
            self.is_relisting.store(false, Ordering::Relaxed);
            Ok(())
        };
        let (never, ()) = tokio::try_join!(self.follow(state, watch), catch_up)?;
        match never {}
    }

    /// Lists the resource on the background thread. Returns `None` if a compaction overtook the list.
    async fn list(&self, state: &State, revision: i64) -> Result<Option<(Table, i64)>, Problem> {
        let setup = &state.setup;
        let directory = setup.objects.directory(self.resource);
        let capacity = state.acknowledged[self.resource.index()]
            .lock()
            .versions()
            .len();
        let list = List::new(directory, revision, setup.args.page_size, capacity);
        // The set cancels the list if this future is dropped.
        let mut task = JoinSet::new();
        let read = Box::pin(list.read(Client::new(&setup.config)?));
        task.spawn_on(read, &setup.background);
        match task.join_all().await.swap_remove(0) {
            Err(problem) if problem.is_compacted() => {
                state.stats.lock().counts.expired_lists += 1;
                Ok(None)
            }
            listed => listed.map(Some),
        }
    }

    /// Reads the store's revision and waits until the watch has reached it.
    async fn catch_up(&self, state: &State) -> Result<(), Problem> {
        let request = get_one(state.setup.objects.named(self.resource.name()));
        let wanted = revision_of(self.client.range(request).await?.header.as_ref());
        let reached = async {
            loop {
                let advanced = self.advanced.notified();
                if self.revision() >= wanted {
                    return;
                }
                advanced.await;
            }
        };
        let mut reached = std::pin::pin!(reached);
        let interval = PROGRESS_REQUEST_INTERVAL;
        while tokio::time::timeout(interval, &mut reached).await.is_err() {
            self.progress_wanted.notify_one();
        }
        Ok(())
    }

    /// Serves a consistent read every `--read-interval`. `phase` is the fraction of the interval before the first.
    pub(super) async fn serve_reads(self: Arc<Self>, state: Arc<State>, phase: f64) {
        let interval = state.setup.args.read_interval;
        let mut ticker = Ticker::new(&state, interval.mul_f64(phase), interval);
        while ticker.tick().await {
            if self.is_relisting() {
                continue;
            }
            match within(CONSISTENT_READ_TIMEOUT, self.catch_up(&state)).await {
                Ok(()) => state.stats.lock().counts.consistent_reads += 1,
                Err(_) if self.is_relisting() => {}
                Err(problem) => state.fail("consistent read", problem),
            }
        }
    }

    /// Compares the cache with a full list every `--cache-check-interval`.
    pub(super) async fn check_periodically(self: Arc<Self>, state: Arc<State>, phase: f64) {
        let interval = state.setup.args.cache_check_interval;
        let mut ticker = Ticker::new(&state, interval.mul_f64(phase), interval);
        while ticker.tick().await {
            if let Err(problem) = within(LONG_TIMEOUT, self.check(&state)).await {
                state.fail(&format!("cache check of {}", self.name), problem);
            }
        }
    }

    async fn check(&self, state: &State) -> Result<(), Problem> {
        self.catch_up(state).await?;
        let (cached, revision) = {
            let checker = self.checker.lock();
            (checker.digest(), checker.revision())
        };
        let Some((listed, _)) = self.list(state, revision).await? else {
            return Ok(());
        };
        if listed.digest() != cached {
            return Err(Problem::Violation(format!(
                "the {} keys listed at revision {revision} differ from the {} that the watch delivered",
                listed.digest().count,
                cached.count
            )));
        }
        state.stats.lock().counts.cache_checks += 1;
        Ok(())
    }

    /// After the last write, checks that the watch delivers everything that was acknowledged.
    pub(super) async fn verify_complete(self: Arc<Self>, state: Arc<State>) {
        if state.setup.args.relist_at.is_some() {
            let name = self.resource.name();
            wait_for(|| state.stats.lock().relist_seconds.contains_key(name)).await;
        }
        let verify = async {
            self.catch_up(&state).await?;
            let acknowledged = state.acknowledged[self.resource.index()].lock();
            Ok(self.checker.lock().verify_complete(&acknowledged)?)
        };
        if let Err(problem) = within(state.setup.args.overload_timeout, verify).await {
            state.fail(&format!("final check of {}", self.name), problem);
        }
    }
}
