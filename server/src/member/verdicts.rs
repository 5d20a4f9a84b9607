//! Finds out from the peers whether a learner was added by an entry that carries no limit.
//!
//! etcd and Varve 0.2 decide such an entry by their own `--max-learners`, and the log does not record the result. Only
//! etcd's peer routes are used, so that any release can respond.
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use tokio::runtime::Handle;
use varve_raftnode::membership::Cluster;
use varve_state::apply::conf_change::{Verdicts, learner_count};

use super::remote;
use crate::config::Config;
use crate::peers::client::PeerClient;
use crate::peers::routes::{self, LimitRequest};

/// How long applying may wait. All reachable members may be waiting at the same entry.
const TIMEOUT: Duration = Duration::from_secs(4);
const RETRY: Duration = Duration::from_millis(100);
/// The delay of a rejection. If the peers have diverged, one that lists the learner takes precedence.
const GRACE: Duration = Duration::from_millis(200);

pub(crate) struct PeerVerdicts {
    client: PeerClient,
    runtime: Handle,
    known_members: BTreeSet<u64>,
    /// From `--initial-cluster`. A joining member replays member lists whose addresses may be long gone.
    initial_urls: Vec<String>,
    own_urls: Vec<String>,
    server_version: &'static str,
    own_limit: usize,
    /// The index of the last entry that was rejected without a peer's verdict.
    last_rejected: Cell<Option<u64>>,
}

impl PeerVerdicts {
    pub(crate) fn new(
        config: &Config,
        client: PeerClient,
        runtime: Handle,
        known_members: BTreeSet<u64>,
    ) -> Self {
        let initial = config.initial_cluster.members("").unwrap_or_default();
        let others = initial
            .into_iter()
            .filter(|member| member.name != config.name);
        let own_urls = config.initial_advertise_peer_urls.iter();
        Self {
            client,
            runtime,
            known_members,
            initial_urls: others.flat_map(|member| member.peer_urls).collect(),
            own_urls: own_urls.map(ToString::to_string).collect(),
            server_version: config.compat.server_version(),
            own_limit: config.max_learners,
            last_rejected: Cell::default(),
        }
    }

    /// The limit for an entry that no peer has a verdict on. A peer responds only after its replay at startup, so one
    /// whose own limit rejects the entry must not wait here.
    fn lowest_limit(&self, cluster: &Cluster) -> usize {
        let others: Vec<_> = cluster
            .members()
            .filter(|m| m.id != cluster.local_id)
            .cloned()
            .collect();
        let (client, cluster_id) = (self.client.clone(), cluster.cluster_id);
        let (done, reported) = std::sync::mpsc::channel();
        self.runtime.spawn(async move {
            let limits = join_all(others.iter().map(|peer| {
                let request = routes::request(
                    routes::MAX_LEARNERS,
                    cluster_id,
                    &LimitRequest {
                        when_applying: false,
                    },
                );
                client.call_member::<usize>(peer, request, TIMEOUT)
            }));
            done.send(limits.await.into_iter().flatten().flatten().min())
        });
        let lowest = reported.recv_timeout(2 * TIMEOUT).ok().flatten();
        lowest.map_or(self.own_limit, |lowest| lowest.min(self.own_limit))
    }

    /// Whether `id` has been a member, or is past being a learner if `cluster` has it.
    /// `verdict_of_34` stands for etcd 3.4, which cannot show that it is up to date.
    fn ask(&self, id: u64, cluster: &Cluster, verdict_of_34: bool) -> Option<bool> {
        let others = cluster.members().filter(|m| m.id != cluster.local_id);
        let urls = others
            .flat_map(|member| &member.peer_urls)
            .chain(&self.initial_urls);
        let urls: BTreeSet<_> = urls.filter(|url| !self.own_urls.contains(url)).collect();
        let query = |url: &String| Query {
            client: self.client.clone(),
            url: url.clone(),
            cluster_id: cluster.cluster_id,
            server_version: self.server_version,
            id,
            verdict_of_34,
            ignores_learner: cluster.member(id).is_some(),
        };
        let queries: Vec<_> = urls.into_iter().map(|url| query(url).run()).collect();
        let (done, verdict) = std::sync::mpsc::channel();
        let task = self
            .runtime
            .spawn(async move { done.send(remote::first(queries).await) });
        let verdict = verdict.recv_timeout(TIMEOUT).ok().flatten();
        task.abort();
        verdict
    }
}

impl Verdicts for PeerVerdicts {
    fn was_accepted(&self, index: u64, id: u64, cluster: &Cluster) -> bool {
        if self.known_members.contains(&id) {
            return true;
        }
        // Adjacent entries have the same leader, and a rejection leaves the members unchanged, so the verdict repeats.
        if self.last_rejected.get().map(|last| last + 1) == Some(index) {
            self.last_rejected.set(Some(index));
            return false;
        }
        let learners = learner_count(cluster);
        if let Some(verdict) = self.ask(id, cluster, learners == 0) {
            return verdict;
        }
        let limit = if learners < self.own_limit {
            self.lowest_limit(cluster)
        } else {
            self.own_limit
        };
        tracing::warn!(
            index,
            member_id = %format_args!("{id:x}"),
            limit,
            "no peer has reported whether a learner was added; checking the lowest --max-learners of the running members"
        );
        let accepted = learners < limit;
        self.last_rejected.set((!accepted).then_some(index));
        accepted
    }

    fn is_no_longer_learner(&self, id: u64, cluster: &Cluster) -> bool {
        self.ask(id, cluster, false) == Some(true)
    }

    fn was_missed(&self, id: u64, cluster: &Cluster) -> bool {
        self.ask(id, cluster, false) == Some(true)
    }
}

struct Query {
    client: PeerClient,
    url: String,
    cluster_id: u64,
    server_version: &'static str,
    id: u64,
    verdict_of_34: bool,
    ignores_learner: bool,
}

impl Query {
    async fn run(self) -> Option<bool> {
        loop {
            match self.verdict().await {
                Some(true) => return Some(true),
                Some(false) => {
                    tokio::time::sleep(GRACE).await;
                    return Some(false);
                }
                None => tokio::time::sleep(RETRY).await,
            }
        }
    }

    async fn verdict(&self) -> Option<bool> {
        if self.is_listed().await? {
            return Some(true);
        }
        // This route does a linearizable read, after which the peer has applied the committed entry.
        let read = self.client.get(&self.url, "/downgrade/enabled", TIMEOUT);
        match read.await.ok()?.status {
            StatusCode::OK => Some(self.is_listed().await? || self.is_removed().await?),
            StatusCode::NOT_FOUND => Some(self.verdict_of_34),
            _ => None,
        }
    }

    async fn is_listed(&self) -> Option<bool> {
        let cluster = remote::fetch_cluster(&self.client, &self.url, TIMEOUT, false).await?;
        (cluster.cluster_id == self.cluster_id).then(|| {
            cluster
                .member(self.id)
                .is_some_and(|member| !(member.is_learner && self.ignores_learner))
        })
    }

    /// Only the stream route reports removed IDs. It opens no stream, because the request names no recipient.
    async fn is_removed(&self) -> Option<bool> {
        let mut headers = HeaderMap::new();
        headers.insert(
            routes::CLUSTER_ID,
            format!("{:x}", self.cluster_id).parse().ok()?,
        );
        headers.insert(
            "x-server-version",
            HeaderValue::from_static(self.server_version),
        );
        let path = format!("/raft/stream/message/{:x}", self.id);
        let response = self.client.ask(
            Method::GET,
            &self.url,
            &path,
            (headers, Bytes::new()),
            TIMEOUT,
        );
        match response.await.ok()?.status {
            StatusCode::GONE => Some(true),
            StatusCode::NOT_FOUND => Some(false),
            _ => None,
        }
    }
}
