//! The peer routes that only Varve has. etcd responds to them with 404.
//!
//! All are POSTs of JSON. Like Raft traffic, they are protected by peer TLS and must carry the cluster ID. That ID is
//! public, so a route that returns stored data or changes anything also requires a ticket (`peers::tickets`).
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use varve_archive::Position;
use varve_raftnode::membership::Member;
/// The response to [`CONFIRM`], whose body is a [`MemberRequest`] with the member to leave out.
pub(crate) use varve_state::directory::decision::Standing;
pub(crate) use varve_state::evidence::Origin;
use varve_state::log_check::Lineage;
use varve_state::recover::Provenance;

use super::client::{Answer, PeerClient, PeerError};

pub(crate) const PREFIX: &str = "/varve/";
pub(crate) const CONFIRM: &str = "/varve/confirm";
pub(crate) const HASH: &str = "/varve/hash";
pub(crate) const HISTORY: &str = "/varve/history";
pub(crate) const LEASES: &str = "/varve/leases";
pub(crate) const MAX_LEARNERS: &str = "/varve/max-learners";
pub(crate) const PROMOTE: &str = "/varve/promote";
pub(crate) const REJOIN: &str = "/varve/rejoin";
pub(crate) const SNAPSHOT: &str = "/varve/snapshot";
pub(crate) const STATE: &str = "/varve/state";
pub(crate) const SUMMARY: &str = "/varve/summary";
pub(crate) const VERDICT: &str = "/varve/verdict";
pub(crate) const VOUCH: &str = "/varve/vouch";

pub(crate) const CLUSTER_ID: &str = "x-etcd-cluster-id";
/// The sender's peer URLs, on every request of the Raft transport.
pub(crate) const PEER_URLS: &str = "x-peerurls";
/// The recipient's ID in a request for a Raft stream.
pub(crate) const RAFT_TO: &str = "x-raft-to";
/// Set on the 503 of a starting member that has never had any data.
pub(crate) const NO_DATA: &str = "x-varve-no-data";
/// Set on the 503 of a starting member that is examining its WAL: a [`Starting`] as JSON.
pub(crate) const STARTING: &str = "x-varve-starting";
/// Set on the 503 of a starting member that has run before and lacks a usable WAL: the hash of its token.
pub(crate) const HAS_RUN: &str = "x-varve-has-run";
/// The response to [`SNAPSHOT`] is a Raft snapshot message followed by the database, with these lengths.
pub(crate) const SNAPSHOT_BYTES: &str = "x-varve-snapshot-bytes";
pub(crate) const DATABASE_BYTES: &str = "x-varve-database-bytes";

/// The body of [`PROMOTE`] and [`SNAPSHOT`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct MemberRequest {
    pub(crate) id: u64,
}

/// The optional body of [`MAX_LEARNERS`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LimitRequest {
    /// Asks for the limit that the member checks when it applies an entry, instead of its flag. Varve has none.
    pub(crate) when_applying: bool,
}

/// The body of [`VERDICT`]. The response is whether the entry at `index` added the learner `id`, or `null` if the member
/// has not applied it. It needs no quorum.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct VerdictRequest {
    pub(crate) index: u64,
    pub(crate) id: u64,
}

/// The body of [`LEASES`]. The response lists lease IDs with their remaining milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LeasesRequest {
    /// The term in which the recipient was the leader.
    pub(crate) term: u64,
    /// The recipient applies up to this index first.
    pub(crate) index: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RejoinRequest {
    pub(crate) peer_urls: Vec<String>,
    /// Whether the member is known to have had a WAL.
    pub(crate) had_log: bool,
    /// The ID in that WAL, if it was readable.
    pub(crate) lost_id: Option<u64>,
    /// Whether the WAL is absent or out of date, as under a mount point whose volume is not mounted yet.
    pub(crate) log_may_return: bool,
    /// Other spellings of `peer_urls` under which the member may be listed.
    pub(crate) aliases: Vec<String>,
    /// Its `--max-learners`.
    pub(crate) max_learners: usize,
    /// What it reports at its peer URLs meanwhile.
    pub(crate) early: Early,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RejoinResponse {
    /// The member can start as this learner.
    Joined { id: u64, members: Vec<Member> },
    /// The member has never started, so there is nothing to replace. Without a quorum, this may be stale.
    Unstarted { has_quorum: bool },
    /// No member has these URLs.
    NotListed,
    /// Not possible yet, for this reason.
    Wait(String),
}

/// The body of an [`Early`] response, which tells it from a proxy's error.
pub(crate) const IS_STARTING: &str = "the member is starting";

/// What a member tells its peers before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Early {
    Unknown,
    NoData,
    HasLog(Starting),
    /// It has run before and lacks a usable WAL. The value is a hash of its `--initial-cluster-token`.
    HasRun(u64),
}

impl Early {
    /// Returns `None` unless the response is from a member that is starting.
    pub(crate) fn of(response: &Answer) -> Option<Self> {
        let no_data = response.header(NO_DATA).map(|_| Self::NoData);
        let has_log = || serde_json::from_str(response.header(STARTING)?).ok();
        let has_run = || response.header(HAS_RUN)?.parse().ok();
        let early = no_data
            .or(has_log().map(Self::HasLog))
            .or(has_run().map(Self::HasRun));
        (response.status == StatusCode::SERVICE_UNAVAILABLE).then(|| early.unwrap_or(Self::Unknown))
    }

    /// Whether the member has data of a cluster that ran with this token.
    pub(crate) fn has_run_with(self, token: u64) -> bool {
        match self {
            Self::Unknown | Self::NoData => false,
            Self::HasLog(starting) => starting.token == Some(token),
            Self::HasRun(own) => own == token,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Starting {
    pub(crate) cluster_id: u64,
    pub(crate) last_index: u64,
    pub(crate) origin: Origin,
    /// A hash of its `--initial-cluster-token`, if it has run before.
    pub(crate) token: Option<u64>,
    pub(crate) provenance: Option<Provenance>,
    /// Whether this start forces a new cluster.
    #[serde(default)]
    pub(crate) is_forced: bool,
}

/// The body of [`SUMMARY`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SummaryRequest {
    pub(crate) checks_quorum: bool,
}

/// A member's history, as far as it knows that without reading its WAL.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) id: u64,
    pub(crate) lineage: Lineage,
    /// Whether it has had a leader since its bootstrap or its restore.
    pub(crate) has_run: bool,
    /// The members that it lists as having run.
    pub(crate) started: Vec<u64>,
    pub(crate) applied: u64,
    pub(crate) applied_term: u64,
    pub(crate) term: u64,
    pub(crate) leader: u64,
    /// Whether a quorum has just confirmed that it has applied all committed entries. This is checked only on request.
    pub(crate) is_current: bool,
}

/// The body of [`HISTORY`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HistoryRequest {
    /// The sender's commit index.
    pub(crate) commit: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct History {
    /// The entry at the lower of both commit indexes, if the WAL has it. Its fingerprint can be unknown.
    pub(crate) anchor: Option<Position>,
    pub(crate) committed: u64,
    pub(crate) last_index: u64,
    /// The term of that entry, or 0 if it is unknown.
    pub(crate) last_term: u64,
    pub(crate) origin: Origin,
    /// Whether a quorum has just confirmed that this member has all committed entries.
    pub(crate) is_current: bool,
    /// A hash of its `--initial-cluster-token`.
    pub(crate) token: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) removed: Vec<u64>,
    /// Whether it is one of two voters, and no pending conf change could allow a quorum without it.
    pub(crate) is_one_of_two: bool,
    /// The first index of each term in its WAL, with that term. Only one of two voters reports them.
    pub(crate) terms: Vec<(u64, u64)>,
    /// The store's revision.
    pub(crate) revision: i64,
    pub(crate) provenance: Option<Provenance>,
}

impl History {
    /// Whether its log has an entry with this index and term, or begins after such an entry.
    pub(crate) fn reaches(&self, index: u64, term: u64) -> bool {
        match self.terms.iter().rfind(|(first, _)| *first <= index) {
            Some((_, own)) => *own == term && index <= self.last_index,
            None => self.terms.first().is_some_and(|(_, own)| *own >= term),
        }
    }
}

/// The body of [`STATE`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StateRequest {
    pub(crate) index: u64,
    /// Hashing reads the whole database, so it is requested only once all members have pinned the index.
    pub(crate) hash_keys: bool,
    /// Whether to hash at the scrub's rate.
    pub(crate) is_paced: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StateResponse {
    /// The member keeps its state at the index for a few seconds.
    Pinned,
    State {
        digest: Digest,
        /// Whether the database came from another member and has not been confirmed since.
        is_copy: bool,
        /// Whether its fingerprint proves that the database is the result of the log alone.
        is_from_log: bool,
    },
    /// The member has already applied up to this later index.
    Passed(u64),
    NotReached,
}

/// Equal for all members that have applied the same entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digest {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) keys: u32,
    pub(crate) auth: u32,
    pub(crate) leases: u32,
    pub(crate) members: u32,
    /// Raft's configuration.
    pub(crate) conf_state: u32,
}

pub(crate) fn request(
    path: &'static str,
    cluster_id: u64,
    body: &impl Serialize,
) -> Request<Bytes> {
    let mut request = Request::new(Bytes::from(varve_raftnode::membership::to_json(body)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = http::Uri::from_static(path);
    request.headers_mut().extend(
        format!("{cluster_id:x}")
            .parse()
            .ok()
            .map(|id| (http::HeaderName::from_static(CLUSTER_ID), id)),
    );
    request
}

impl PeerClient {
    /// Calls a route. Returns `None` if the peer does not have it.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        url: &str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Option<T>, PeerError> {
        let (parts, body) = request.into_parts();
        let response = self
            .ask(
                parts.method,
                url,
                parts.uri.path(),
                (parts.headers, body),
                timeout,
            )
            .await?;
        let unexpected = |what| PeerError::Unexpected {
            url: url.to_owned(),
            what,
        };
        match response.status {
            StatusCode::OK => serde_json::from_slice(&response.body)
                .map(Some)
                .map_err(|error| unexpected(error.to_string())),
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(unexpected(format!("{status}: {}", response.text()))),
        }
    }

    /// Like [`call`](Self::call), trying each URL of `member` until one responds.
    pub(crate) async fn call_member<T: DeserializeOwned>(
        &self,
        member: &Member,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Option<T>, PeerError> {
        let mut result = Err(varve_raftnode::transport::PeerError::NoUrls.into());
        for url in &member.peer_urls {
            result = self.call(url, request.clone(), timeout).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }
}
