//! The state that the tasks of one trial share.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::time::Instant;
use varve_client::Config;

use super::objects::Objects;
use super::problem::Problem;
use super::table::Table;
use crate::bench::args::KubernetesArgs;
use crate::bench::recorder::Recorder;

/// The limit for operations that have no latency target: a list, a compaction or a setup request.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The parts that are the same in every trial of a command.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) args: KubernetesArgs,
    pub(super) objects: Objects,
    pub(super) config: Config,
    /// Runs lists and metric scrapes. Receiving a page of 100 MB would otherwise delay the writes.
    pub(super) background: Handle,
}

/// Completed operations.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Counts {
    pub(super) writes: u64,
    pub(super) conflicts: u64,
    pub(super) watch_events: u64,
    /// Keys and values, including `prev_kv`.
    pub(super) watch_bytes: u64,
    pub(super) consistent_reads: u64,
    pub(super) compactions: u64,
    pub(super) cache_checks: u64,
    /// Lists whose revision was compacted before their last page.
    pub(super) expired_lists: u64,
}

/// The highest latencies since the last sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Peaks {
    pub(super) write: Duration,
    pub(super) watch_lag: Duration,
}

#[derive(Clone, Debug)]
pub(super) struct Stats {
    pub(super) counts: Counts,
    /// Includes failed writes, so that timeouts do not improve the percentiles.
    pub(super) write_latency: Recorder,
    pub(super) watch_lag: Recorder,
    pub(super) peaks: Peaks,
    /// Seconds from the restart until each resource's new watch had caught up.
    pub(super) relist_seconds: BTreeMap<&'static str, f64>,
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) violation: Option<String>,
}

impl Stats {
    pub(super) fn new() -> anyhow::Result<Self> {
        Ok(Self {
            counts: Counts::default(),
            write_latency: Recorder::new(None)?,
            watch_lag: Recorder::new(None)?,
            peaks: Peaks::default(),
            relist_seconds: BTreeMap::new(),
            errors: BTreeMap::new(),
            violation: None,
        })
    }
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) setup: Arc<Setup>,
    /// All due times are relative to this instant.
    pub(super) started: Instant,
    /// The acknowledged writes to each cached resource.
    pub(super) acknowledged: [Mutex<Table>; 3],
    pub(super) stats: Mutex<Stats>,
    /// Why the trial ends early.
    pub(super) stop_reason: OnceLock<String>,
}

impl State {
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) async fn sleep_until(&self, time: Duration) {
        tokio::time::sleep_until(self.started + time).await;
    }

    /// Ends the trial early. The first reason is reported.
    pub(super) fn stop(&self, reason: &str) {
        let describe = || format!("after {:.1} s: {reason}", self.now().as_secs_f64());
        self.stop_reason.get_or_init(describe);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop_reason.get().is_some()
    }

    pub(super) async fn stopped(&self) {
        wait_for(|| self.is_stopped()).await;
    }

    /// Counts a failed request, or ends the trial because of a violation.
    pub(super) fn fail(&self, operation: &str, problem: Problem) {
        let mut stats = self.stats.lock();
        match problem {
            Problem::Request(error) => {
                let text = format!("{operation}: {error}");
                *stats.errors.entry(text).or_default() += 1;
            }
            Problem::Violation(text) => {
                stats
                    .violation
                    .get_or_insert(format!("{operation}: {text}"));
                self.stop("the store returned a wrong result");
            }
        }
    }
}

pub(super) async fn wait_for(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Runs `operation` with a timeout. It is boxed because the client's futures are large.
pub(super) fn within<T>(
    timeout: Duration,
    operation: impl Future<Output = Result<T, Problem>>,
) -> impl Future<Output = Result<T, Problem>> {
    let limited = tokio::time::timeout(timeout, Box::pin(operation));
    async { limited.await.unwrap_or_else(|_| Err(Problem::timed_out())) }
}

/// The due times of a periodic operation within the trial's duration.
#[derive(Debug)]
pub(super) struct Ticker<'a> {
    state: &'a State,
    next: Duration,
    interval: Duration,
}

impl<'a> Ticker<'a> {
    /// A zero interval disables the operation.
    pub(super) const fn new(state: &'a State, first: Duration, interval: Duration) -> Self {
        Self {
            state,
            next: first,
            interval,
        }
    }

    /// Waits until the operation is due. Returns `false` at once if it is not due again.
    pub(super) async fn tick(&mut self) -> bool {
        if self.interval.is_zero() || self.next >= self.state.setup.args.duration {
            return false;
        }
        self.state.sleep_until(self.next).await;
        self.next += self.interval;
        true
    }
}
