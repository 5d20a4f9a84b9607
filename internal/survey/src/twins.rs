//! Tells a cluster from its twin: a separate cluster that has the same flags, and therefore the same IDs.
use std::time::Duration;

use futures_util::future::{join, join_all};
use varve_diagnosis::Metrics;
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::{leads_to, server_id};
use crate::roster::Roster;
use crate::survey::Survey;
use crate::urls::{address, advertises, is_in_process, is_local, own_urls};

const COMMIT_INDEX: &str = "etcd_server_proposals_committed_total";
/// How often, and after what pause, a member's commit index is read until it has caught up with another's.
const CATCH_UP_ATTEMPTS: usize = 15;
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// One run of a member's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub member_id: u64,
    /// The bits of its start time.
    start: u64,
}

impl Process {
    /// The process that has these metrics, if they show it.
    pub fn of(metrics: &Metrics) -> Option<Self> {
        Some(Self {
            member_id: server_id(metrics)?,
            start: metrics.sum("process_start_time_seconds")?.to_bits(),
        })
    }

    /// Whether two responses come from one process. `None` unless both are known to have the same member ID.
    pub fn is_same(a: Option<Self>, b: Option<Self>) -> Option<bool> {
        let (a, b) = a.zip(b)?;
        (a.member_id == b.member_id).then_some(a.start == b.start)
    }
}

pub(crate) fn twin() -> Failure {
    leads_to(
        Cause::OtherCluster,
        "a different cluster, which has the same IDs",
    )
}

impl Survey<'_> {
    /// Learns what the advertised URLs mean from here, by comparing each endpoint with the URLs of its member.
    ///
    /// That only matters if some member has no endpoint. It sends no credentials.
    pub async fn compare_routes(&self, roster: &mut Roster) {
        let members = &roster.list.members;
        if !members.iter().all(|it| roster.has_endpoint_of(it.id)) {
            self.compare_all_routes(roster).await;
        }
    }

    pub(crate) async fn compare_all_routes(&self, roster: &mut Roster) {
        let (members, mut comparisons) = (&roster.list.members, Vec::new());
        let mut is_verified = false;
        for member in members {
            let endpoints = roster.endpoints_of(member);
            let Some(&endpoint) = endpoints.first().filter(|it| !is_in_process(it)) else {
                continue;
            };
            is_verified |= advertises(member, endpoint);
            let urls = own_urls(member, members, self.transport.requires_tls());
            for (at, url) in urls.unwrap_or_default().into_iter().enumerate() {
                let is_replaced = at == 0 && !advertises(member, endpoint);
                // A twin at another loopback URL says nothing about the members' other URLs.
                if is_replaced || is_local(url) && address(url) != address(endpoint) {
                    comparisons.push(async move {
                        let is_same = self.compare(endpoint, url).await;
                        (endpoint.clone(), is_same, is_replaced, is_local(url))
                    });
                }
            }
        }
        let outcomes = join_all(comparisons).await;
        let mut unverified = None;
        for (endpoint, is_same, is_replaced, is_loopback) in outcomes {
            let Some(is_same) = is_same else {
                unverified = unverified.or(is_replaced.then_some(endpoint));
                continue;
            };
            is_verified |= is_same;
            roster.has_twin |= !is_same && is_replaced;
            roster.reaches_loopback |= is_same && is_loopback;
        }
        roster.unverified = unverified.filter(|_| !is_verified);
    }

    /// Whether each server reaches the other's commit index, as the members of one cluster do.
    ///
    /// An endpoint that serves no metrics allows no comparison, and passes.
    pub(crate) async fn is_in_step(&self, endpoint: &str, url: &str) -> bool {
        let Ok(metrics) = self.public_metrics(endpoint).await else {
            return false;
        };
        let Some(ours) = metrics.sum(COMMIT_INDEX) else {
            return true;
        };
        let Some(theirs) = self.catch_up(url, ours).await else {
            return false;
        };
        theirs <= ours || self.catch_up(endpoint, theirs).await.is_some()
    }

    /// The commit index at `url`, if it soon reaches `target`.
    async fn catch_up(&self, url: &str, target: f64) -> Option<f64> {
        for _ in 0..CATCH_UP_ATTEMPTS {
            let index = self.public_metrics(url).await.ok()?.sum(COMMIT_INDEX)?;
            if index >= target {
                return Some(index);
            }
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
        None
    }

    /// Whether both lead to one process.
    async fn compare(&self, endpoint: &str, url: &str) -> Option<bool> {
        let (ours, theirs) = join(self.public_metrics(endpoint), self.public_metrics(url)).await;
        Process::is_same(Process::of(&ours.ok()?), Process::of(&theirs.ok()?))
    }
}

#[cfg(test)]
mod tests;
