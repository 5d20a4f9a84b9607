//! Tells a cluster from its twin: a copy, a second restore or a cluster with the same flags, which has the same IDs.
//!
//! Behind a tunnel, the members' client URLs may lead to a twin. The start time of the endpoint's process proves or
//! disproves that. If it is unknown, reads proceed, because a member without quorum can offer no other proof. A change
//! requires that an entry committed through the endpoints arrives at a client URL, and that its member
//! has not formed a cluster of its own.
use futures_util::future::{join_all, select_ok};
use varve_client::Client;
use varve_client::proto::etcdserverpb::{AlarmRequest, StatusRequest};
use varve_diagnosis::Metrics;
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::{leads_to, server_id};
use crate::probe::proves_quorum;
use crate::roster::{Comparison, Roster};
use crate::route::Route;
use crate::survey::Survey;
use crate::urls::{is_in_process, is_local, normalized, own_urls};

const UNCONFIRMED: &str = "no client URL is confirmed to lead to the endpoint's cluster rather than a clone with the same IDs; add it to --endpoints";
/// A load balancer or a gRPC proxy may return the commit index of a follower that is a moment behind.
const LOG_ROUNDS: usize = 8;

/// One run of a member's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) member_id: u64,
    /// The bits of its start time.
    start: u64,
}

impl Process {
    /// The process that has these metrics, if they show it.
    pub(crate) fn of(metrics: &Metrics) -> Option<Self> {
        Some(Self {
            member_id: server_id(metrics)?,
            start: metrics.sum("process_start_time_seconds")?.to_bits(),
        })
    }

    /// Whether two responses come from one process. `None` unless both are known to have the same member ID.
    pub(crate) fn is_same(a: Option<Self>, b: Option<Self>) -> Option<bool> {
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

/// Whether `endpoint` is one of a member's `urls`, and no tunnel. A tunnel can have the port of a loopback URL.
fn is_direct(endpoint: &str, urls: &[&String]) -> bool {
    urls.iter()
        .any(|url| normalized(url) == normalized(endpoint))
        && (!is_local(endpoint) || urls.iter().all(|url| is_local(url)))
}

impl Survey<'_> {
    /// Like [`Self::admit`], for a request that changes something: it also fails unless a twin is ruled out.
    ///
    /// `spare` has the user's credentials, but not the survey's token. Otherwise, each request to a twin would log in
    /// again, and advance its log.
    pub async fn admit_change(
        &self,
        url: &str,
        roster: &Roster,
        spare: &Client,
    ) -> Result<Route, Failure> {
        let route = self.admit_with(url, roster, Some(spare)).await?;
        let check = || Box::pin(self.shares_log(roster, spare));
        if route.is_confirmed() || *roster.shares_log.get_or_init(check).await {
            return Ok(Route::admitted(url, true));
        }
        Err(Failure::new(Cause::OutOfReach, UNCONFIRMED))
    }

    /// Compares the endpoints with the client URLs now, if some member has no endpoint.
    pub(crate) async fn compare_routes(&self, roster: &Roster) {
        let members = &roster.list.members;
        if !members.iter().all(|it| roster.has_endpoint_of(it.id)) {
            self.comparison(roster).await;
        }
    }

    /// Compares each endpoint with the URLs of its member, once per roster. Sends no credentials.
    pub(crate) async fn comparison(&self, roster: &Roster) -> Comparison {
        let compare = || Box::pin(self.compare_endpoints(roster));
        *roster.comparison.get_or_init(compare).await
    }

    async fn compare_endpoints(&self, roster: &Roster) -> Comparison {
        let mut comparisons = Vec::new();
        for endpoint in &self.endpoints {
            let is_rejected = roster.rejected.iter().any(|(url, _)| url == endpoint);
            if !is_rejected && !is_in_process(endpoint) && !roster.has_timed_out(endpoint) {
                comparisons.push(self.compare(endpoint, roster));
            }
        }
        let all = join_all(comparisons).await;
        // The built-in console uses the client URLs from its member's own host.
        let is_built_in = self.endpoints.iter().any(|it| is_in_process(it));
        Comparison {
            is_confirmed: is_built_in || all.iter().any(|it| it.is_confirmed),
            has_twin: all.iter().any(|it| it.has_twin),
            reaches_loopback: all.iter().any(|it| it.reaches_loopback),
        }
    }

    async fn compare(&self, endpoint: &str, roster: &Roster) -> Comparison {
        let (members, requires_tls) = (&roster.list.members, self.transport.requires_tls());
        let urls_of = |member| own_urls(member, members, requires_tls).unwrap_or_default();
        let mut comparison = Comparison::default();
        let direct = members
            .iter()
            .map(urls_of)
            .find(|urls| is_direct(endpoint, urls));
        if let Some(urls) = &direct {
            comparison.is_confirmed = roster.is_identified(endpoint);
            if is_local(endpoint) || !urls.iter().any(|url| is_local(url)) {
                return comparison;
            }
        }
        // The metrics name the member, because a load balancer may pass each request to another one.
        let Some(ours) = self.process_at(endpoint).await else {
            return comparison;
        };
        let member = members.iter().find(|it| it.id == ours.member_id);
        let mut urls = member.map_or_default(urls_of);
        // A twin at a spare loopback URL says nothing about the members' other URLs.
        let main = urls.iter().copied().min_by_key(|url| is_local(url));
        let main = main.filter(|_| direct.is_none());
        urls.retain(|&url| Some(url) == main || is_local(url));
        let processes = join_all(urls.iter().map(|url| self.process_at(url))).await;
        for (url, theirs) in urls.into_iter().zip(processes) {
            let is_same = Process::is_same(Some(ours), theirs);
            comparison.reaches_loopback |= is_local(url) && is_same == Some(true);
            if Some(url) == main {
                comparison.is_confirmed = is_same == Some(true);
                comparison.has_twin = is_same == Some(false);
            }
        }
        comparison
    }

    async fn process_at(&self, url: &str) -> Option<Process> {
        Process::of(&self.public_metrics(url).await.ok()?)
    }

    /// Whether any voter's client URL follows the endpoints' log. The URLs take turns, because a login advances the log.
    async fn shares_log(&self, roster: &Roster, spare: &Client) -> bool {
        let Some(ours) = any_with_quorum(self.endpoint_clients(roster)).await else {
            return false;
        };
        let members = &roster.list.members;
        for member in members.iter().filter(|it| !it.is_learner) {
            let urls = own_urls(member, members, self.transport.requires_tls());
            for url in urls.unwrap_or_default() {
                if !self.is_endpoint(url)
                    && let Ok(route) = self.admit(url, roster).await
                    && let Ok(theirs) = route.client(spare)
                    && Box::pin(follows(&theirs, &ours)).await == Some(true)
                {
                    return true;
                }
            }
        }
        false
    }
}

/// The first client to serve a linearizable read. An endpoint may lead to a partitioned member.
async fn any_with_quorum(clients: Vec<Client>) -> Option<Client> {
    if clients.is_empty() {
        return None;
    }
    let reads = clients.into_iter().map(|client| {
        Box::pin(async move { commit_index(&client).await.map(|_| client).ok_or(()) })
    });
    Some(select_ok(reads).await.ok()?.0)
}

/// Commits entries through `ours`. Returns whether the commit index at `theirs` advances to one, without passing ours.
async fn follows(theirs: &Client, ours: &Client) -> Option<bool> {
    for _ in 0..LOG_ROUNDS {
        let before = commit_index(theirs).await?;
        // Listing the alarms takes an entry, changes nothing, and works during a NOSPACE alarm.
        Box::pin(ours.alarm(AlarmRequest::default())).await.ok()?;
        let entry = commit_index(ours).await?;
        let after = commit_index(theirs).await?;
        let latest = commit_index(ours).await?;
        if before < entry && (entry..=latest).contains(&after) {
            return Some(true);
        }
    }
    Some(false)
}

/// The commit index after a linearizable read, which makes a follower catch up.
async fn commit_index(client: &Client) -> Option<u64> {
    if !proves_quorum(Box::pin(client.get("health")).await.err()) {
        return None;
    }
    let status = Box::pin(client.status(StatusRequest {})).await;
    Some(status.ok()?.raft_index)
}

#[cfg(test)]
mod tests;
