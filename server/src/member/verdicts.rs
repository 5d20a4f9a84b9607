//! Finds out from the peers whether a learner was added by an entry that carries no limit.
//!
//! etcd decides such an entry by its own `--max-learners`, and the log does not record the result. A Varve
//! peer reports its verdict directly. For other peers, it is inferred from etcd's peer routes, which needs a quorum.
//!
//! The verdict comes from the first of these sources that has one:
//!
//! 1. The database, if it has applied the entry: the learner was accepted if its ID is a current or a removed member.
//! 2. The member list fetched at joining, or a later promotion in the WAL.
//! 3. A peer that has applied the entry. Applying waits up to 4 s for one. etcd can confirm a rejection
//!    only with a quorum. Varve peers need none, but respond only after their replay at startup.
//! 4. The lowest `--max-learners` of the running Varve members, with a warning. This only makes the undecided members
//!    agree. If the flag has changed, the result can differ from the original verdict, and from that of a member that
//!    decided earlier or starts over 4 s later.
//!
//! A rejection from a peer or from the limit also applies to the learners in the directly following entries.
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use tokio::runtime::Handle;
use varve_machine::apply::conf_change::{Verdicts, learner_count};
use varve_raftnode::membership::Cluster;
use varve_state::layout::DataDir;
use varve_state::side_file::{Contents, SideFile};
use varve_vfs::DynFs;

use super::remote;
use crate::config::Config;
use crate::peers::client::PeerClient;
use crate::peers::routes::{self, LimitRequest, VerdictRequest};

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
    /// The index of the last entry that was rejected.
    last_rejected: Cell<Option<u64>>,
    fs: DynFs,
    dir: DataDir,
}

impl PeerVerdicts {
    pub(crate) fn new(
        config: &Config,
        client: PeerClient,
        runtime: Handle,
        known_members: BTreeSet<u64>,
        fs: DynFs,
        dir: DataDir,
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
            fs,
            dir,
        }
    }

    /// A rejection can be a guess, and the database does not record it. The file's policy logs any failure.
    fn record_rejection(&self, id: u64) {
        let mut rejected = self.rejected();
        if rejected.insert(id) {
            drop(SideFile::REJECTED_LEARNERS.write(&self.fs, &self.dir, &rejected));
        }
    }

    /// Decides an entry that no peer has reported a verdict on.
    fn fall_back(&self, entry: VerdictRequest, cluster: &Cluster) -> bool {
        let learners = learner_count(cluster);
        let mut limit = self.own_limit;
        // A peer responds only after its replay at startup, so a member whose own limit rejects the entry must not wait.
        if learners < limit {
            let (verdicts, limits): (Vec<_>, Vec<_>) =
                self.verdicts_and_limits(entry, cluster).into_iter().unzip();
            if let Some(verdict) = verdicts.into_iter().flatten().max() {
                return verdict;
            }
            limit = limits.into_iter().flatten().fold(limit, usize::min);
        }
        tracing::warn!(
            index = entry.index,
            member_id = %format_args!("{:x}", entry.id),
            limit,
            "no peer has reported whether a learner was added; checking the lowest --max-learners of the running members"
        );
        learners < limit
    }

    /// Each peer's `--max-learners`, and its verdict in case it has applied the entry meanwhile.
    fn verdicts_and_limits(
        &self,
        entry: VerdictRequest,
        cluster: &Cluster,
    ) -> Vec<(Option<bool>, Option<usize>)> {
        let others: Vec<_> = cluster
            .members()
            .filter(|m| m.id != cluster.local_id)
            .cloned()
            .collect();
        let (client, cluster_id) = (self.client.clone(), cluster.cluster_id);
        let (done, reported) = std::sync::mpsc::channel();
        self.runtime.spawn(async move {
            let flag = LimitRequest {
                when_applying: false,
            };
            let responses = join_all(others.iter().map(|peer| async {
                let verdict = routes::request(routes::VERDICT, cluster_id, &entry);
                let limit = routes::request(routes::MAX_LEARNERS, cluster_id, &flag);
                let (verdict, limit) = tokio::join!(
                    client.call_member::<Option<bool>>(peer, verdict, TIMEOUT),
                    client.call_member::<usize>(peer, limit, TIMEOUT),
                );
                (verdict.ok().flatten().flatten(), limit.ok().flatten())
            }));
            done.send(responses.await)
        });
        reported.recv_timeout(2 * TIMEOUT).unwrap_or_default()
    }

    /// Whether `id` has been a member, or is past being a learner if `cluster` has it.
    /// `added_at` is the index of the entry that adds it as a learner, if that entry is being decided.
    fn ask(&self, id: u64, cluster: &Cluster, added_at: Option<u64>) -> Option<bool> {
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
            added_at,
            verdict_of_34: added_at.is_some() && learner_count(cluster) == 0,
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
        let follows_rejection = self.last_rejected.get().map(|last| last + 1) == Some(index);
        let accepted = !follows_rejection
            && self
                .ask(id, cluster, Some(index))
                .unwrap_or_else(|| self.fall_back(VerdictRequest { index, id }, cluster));
        self.last_rejected.set((!accepted).then_some(index));
        if !accepted {
            self.record_rejection(id);
        }
        accepted
    }

    fn rejected(&self) -> BTreeSet<u64> {
        let contents = SideFile::REJECTED_LEARNERS.read(&self.fs, &self.dir);
        contents.ok().and_then(Contents::found).unwrap_or_default()
    }

    fn is_no_longer_learner(&self, id: u64, cluster: &Cluster) -> bool {
        self.ask(id, cluster, None) == Some(true)
    }

    fn was_missed(&self, id: u64, cluster: &Cluster) -> bool {
        self.ask(id, cluster, None) == Some(true)
    }
}

struct Query {
    client: PeerClient,
    url: String,
    cluster_id: u64,
    server_version: &'static str,
    id: u64,
    added_at: Option<u64>,
    /// Assumed for etcd 3.4, which cannot show that it is up to date.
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
        if let Some(index) = self.added_at {
            let entry = VerdictRequest { index, id: self.id };
            let request = routes::request(routes::VERDICT, self.cluster_id, &entry);
            if let Some(verdict) = self.client.call(&self.url, request, TIMEOUT).await.ok()? {
                return verdict;
            }
        }
        // This route does a linearizable read, after which the peer has applied the committed entry.
        let read = self.client.get(&self.url, "/downgrade/enabled", TIMEOUT);
        match read.await.ok()?.status {
            StatusCode::OK => Some(self.is_listed().await? || self.is_removed().await?),
            StatusCode::NOT_FOUND => Some(
                self.verdict_of_34
                    || self.added_at.is_some() && self.is_removed().await == Some(true),
            ),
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

#[cfg(test)]
mod tests {
    use varve_raftnode::transport::PeerTimings;
    use varve_vfs::{CrashRule, SimFs};

    use super::*;

    /// Serves a peer that has rejected entry 5 and has applied nothing after it.
    fn peer() -> String {
        use std::io::{BufRead as _, BufReader, Read as _, Write as _};
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (mut reader, mut head) = (BufReader::new(&stream), String::new());
                while reader.read_line(&mut head).unwrap_or(0) > 2 {}
                let length = head.split_once("content-length: ");
                let length = length.and_then(|(_, rest)| rest.lines().next()?.parse().ok());
                let mut body = String::new();
                drop(reader.take(length.unwrap_or(0)).read_to_string(&mut body));
                let json = match serde_json::from_str(&body) {
                    Ok(VerdictRequest { index: 5, .. }) => "false",
                    Ok(_) => "null",
                    Err(_) => r#"[{"id":2,"peerURLs":[]}]"#,
                };
                drop(write!(
                    stream,
                    "HTTP/1.1 200 OK\r\nx-etcd-cluster-id: 1\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{json}",
                    json.len()
                ));
            }
        });
        url
    }

    fn verdicts(runtime: &tokio::runtime::Runtime, disk: &SimFs) -> PeerVerdicts {
        let (fs, dir) = (disk.shared(), DataDir::new("/data".as_ref(), None));
        varve_vfs::durable::create_dir_all(&*fs, &dir.member(), 0o700).unwrap();
        let client = varve_raftnode::transport::PeerClient::new(None, PeerTimings::new(TIMEOUT));
        PeerVerdicts {
            fs,
            dir,
            client: PeerClient::new(client),
            runtime: runtime.handle().clone(),
            known_members: BTreeSet::new(),
            initial_urls: vec![peer()],
            own_urls: Vec::new(),
            server_version: "3.4.45",
            own_limit: 2,
            last_rejected: Cell::default(),
        }
    }

    #[test]
    fn a_rejection_is_remembered_after_a_power_cut() {
        let (runtime, disk) = (tokio::runtime::Runtime::new().unwrap(), SimFs::new());
        let (first, cluster) = (verdicts(&runtime, &disk), Cluster::new(1, 1));
        assert!(first.was_accepted(4, 2, &cluster));
        assert!(!first.was_accepted(5, 10, &cluster));
        for rule in CrashRule::ALL {
            let restarted = verdicts(&runtime, &disk.crash_image(rule, 0));
            assert_eq!(restarted.rejected(), BTreeSet::from([10]), "{rule:?}");
        }
    }

    #[test]
    fn a_peers_rejection_also_applies_to_the_next_entry() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (verdicts, cluster) = (verdicts(&runtime, &SimFs::new()), Cluster::new(1, 1));
        assert!(!verdicts.was_accepted(5, 10, &cluster));
        assert!(!verdicts.was_accepted(6, 11, &cluster));
    }
}
