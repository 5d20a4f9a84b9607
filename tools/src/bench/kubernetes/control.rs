//! An API server's periodic requests that belong to no cache: compaction, health checks and statistics.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use varve_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use varve_client::proto::etcdserverpb::{CompactionRequest, Compare, RangeRequest, TxnRequest};
use varve_client::{Client, Operation as _, get, modified_at, put, range_prefix};

use super::objects::Resource;
use super::prepare::revision_of;
use super::problem::Problem;
use super::state::{LONG_TIMEOUT, State, Ticker, within};
use super::watch::Watch;
use super::writes::returned_pair;

const HEALTH_INTERVAL: Duration = Duration::from_secs(10);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
const STATISTICS_INTERVAL: Duration = Duration::from_mins(1);

/// What an API server remembers from its last compaction round.
#[derive(Debug, Default)]
struct Compactor {
    version: i64,
    revision: i64,
}

impl Compactor {
    /// The API server that increments the version of the compaction key compacts to its previous round's revision.
    async fn round(&mut self, state: &State, client: &Client) -> Result<(), Problem> {
        let key = state.setup.objects.compaction_key();
        let request = TxnRequest {
            compare: vec![Compare {
                target: CompareTarget::Version.into(),
                target_union: Some(TargetUnion::Version(self.version)),
                ..modified_at(key.clone(), 0)
            }],
            success: vec![put(key.clone(), self.revision.to_string()).operation()],
            failure: vec![get(key).operation()],
        };
        let response = client.txn(request).await?;
        let revision = std::mem::replace(&mut self.revision, revision_of(response.header.as_ref()));
        if !response.succeeded {
            self.version = returned_pair(response).map_or(0, |pair| pair.version);
            return Ok(());
        }
        self.version += 1;
        if revision == 0 {
            return Ok(());
        }
        let physical = false;
        let compacted = client
            .compact(CompactionRequest { revision, physical })
            .await;
        match compacted.map_err(Problem::from) {
            Ok(_) => state.stats.lock().counts.compactions += 1,
            // The store compacts automatically, or another API server was faster.
            Err(problem) if problem.is_compacted() => {}
            Err(problem) => return Err(problem),
        }
        Ok(())
    }
}

/// Takes part in the compaction protocol. `phase` is the fraction of the interval before the first round.
pub(super) async fn compact(state: Arc<State>, client: Client, phase: f64) {
    let interval = state.setup.args.compaction_interval;
    let mut ticker = Ticker::new(&state, interval.mul_f64(phase), interval);
    let mut compactor = Compactor::default();
    while ticker.tick().await {
        if let Err(problem) = within(LONG_TIMEOUT, compactor.round(&state, &client)).await {
            state.fail("compaction", problem);
        }
    }
}

/// Follows the watch on the compaction key. Returns only after a failure, which ends the trial.
pub(super) async fn follow_compactions(state: Arc<State>, watch: Watch) {
    let Err(problem) = check_versions(watch).await;
    state.fail("watch of the compaction key", problem);
    state.stop("the watch of the compaction key failed");
}

async fn check_versions(mut watch: Watch) -> Result<Infallible, Problem> {
    let mut last = 0;
    loop {
        for event in watch.next().await?.events {
            let version = event.kv.map_or(0, |pair| pair.version);
            if version != last + 1 {
                return Err(format!("version {version} followed version {last}").into());
            }
            last = version;
        }
    }
}

pub(super) async fn check_health(state: Arc<State>, client: Client, phase: f64) {
    let request = get(state.setup.objects.named("health"));
    let ticker = Ticker::new(&state, HEALTH_INTERVAL.mul_f64(phase), HEALTH_INTERVAL);
    let client = client.with_timeout(HEALTH_TIMEOUT);
    repeat(&state, ticker, &client, request, "health check").await;
}

/// Events are not cached, so their statistics come from the store.
pub(super) async fn count_events(state: Arc<State>, client: Client, phase: f64) {
    let request = RangeRequest {
        count_only: true,
        ..range_prefix(state.setup.objects.directory(Resource::Event))
    };
    let interval = STATISTICS_INTERVAL;
    let ticker = Ticker::new(&state, interval.mul_f64(phase), interval);
    let client = client.with_timeout(LONG_TIMEOUT);
    repeat(&state, ticker, &client, request, "event count").await;
}

async fn repeat(
    state: &State,
    mut ticker: Ticker<'_>,
    client: &Client,
    request: RangeRequest,
    operation: &str,
) {
    while ticker.tick().await {
        if let Err(error) = Box::pin(client.range(request.clone())).await {
            state.fail(operation, error.into());
        }
    }
}
