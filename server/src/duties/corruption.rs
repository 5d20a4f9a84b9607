//! Whether the members hold the same: hashes of their contents compared, an alarm where they differ.
//!
//! Three checks, all off unless asked for: with the peers before this member serves, by the leader at an
//! interval, and by the leader on the hashes that compactions leave. Runs on the tokio runtime; hashing
//! itself on the blocking pool. Source: etcd `server/etcdserver/corrupt.go`.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use serde::{Deserialize, Serialize};
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_mvcc::store::HashKv;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmRequest, AlarmType};
use varve_proto::rpc::Status;
use varve_raftnode::membership::Member;
use varve_state::StartAdvice as _;

use crate::member::core::Core;
use crate::member::reports::spawn_cancellable;
use crate::peers::client::{PROBE_PATH, PeerError};

/// What a member is asked for, in Go's JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HashRequest {
    /// Newest revision hashed; 0 for all.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) revision: i64,
}

/// What it answers, in Go's JSON: zeros are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HashAnswer {
    /// Of the header, only the revision is filled in.
    #[serde(skip_serializing_if = "HashHeader::is_empty")]
    pub(crate) header: HashHeader,
    /// CRC-32C of the rows up to the revision.
    #[serde(skip_serializing_if = "is_zero_u32")]
    pub(crate) hash: u32,
    /// What is compacted there.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) compact_revision: i64,
    /// The revision hashed up to.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) hash_revision: i64,
}

/// The part of a response header that the answer carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HashHeader {
    /// The member's newest revision.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) revision: i64,
}

impl HashHeader {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde fixes this signature"
    )]
    fn is_empty(&self) -> bool {
        self.revision == 0
    }
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde fixes this signature"
)]
fn is_zero(n: &i64) -> bool {
    *n == 0
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde fixes this signature"
)]
fn is_zero_u32(n: &u32) -> bool {
    *n == 0
}

impl From<HashKv> for HashAnswer {
    fn from(own: HashKv) -> Self {
        Self {
            header: HashHeader {
                revision: own.current_revision,
            },
            hash: own.hash,
            compact_revision: own.compact_revision,
            hash_revision: own.hash_revision,
        }
    }
}

/// A peer's answer, `None` when it gave none.
type PeerHash = (u64, Option<HashAnswer>);

/// Before this member serves: its content against that of whoever answers.
///
/// # Errors
/// A peer with the same compact revision has another hash.
pub(crate) async fn initial(core: &Arc<Core>) -> Result<(), StartError> {
    let own_id = format_args!("{:x}", core.member_id()).to_string();
    tracing::info!(
        local_member_id = own_id,
        "starting initial corruption check"
    );
    let began = tokio::time::Instant::now();
    let own = hash(core, 0)
        .await
        .map_err(|e| StartError::Other(format!("{own_id} failed to fetch hash ({e})")))?;
    let mut differ = 0;
    // Quorum may need this member, so a peer with a hung disk must not hold it up for much longer than its own scan.
    for (id, answer) in hashes_to_compare(core, &own, began.elapsed()).await {
        let Some(theirs) = answer else { continue };
        if theirs.hash == own.hash {
            continue;
        }
        let same_compaction = theirs.compact_revision == own.compact_revision;
        differ += usize::from(same_compaction);
        tracing::warn!(
            local_member_revision = own.hash_revision,
            local_member_compact_revision = own.compact_revision,
            local_member_hash = own.hash,
            remote_peer_id = %format_args!("{id:x}"),
            remote_peer_compact_revision = theirs.compact_revision,
            remote_peer_hash = theirs.hash,
            "found different {} from remote peer",
            if same_compaction { "hash values" } else { "compact revision values" }
        );
    }
    if differ > 0 {
        let reason = format!("{own_id} found data inconsistency with peers");
        return Err(StartError::unrecovered(None, reason, advice::INCONSISTENT));
    }
    tracing::info!(
        local_member_id = own_id,
        "initial corruption checking passed; no corruption"
    );
    Ok(())
}

/// The duty to compare at an interval while this member leads.
pub(crate) async fn run_periodic(core: Arc<Core>, every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        if core.raft_status().is_leader
            && let Err(error) = compare(&core).await
        {
            tracing::warn!(%error, "failed to check hash KV");
        }
    }
}

/// The same for the hashes that compactions leave.
pub(crate) async fn run_compact_hash(core: Arc<Core>, every: Duration) {
    let mut checked = 0;
    loop {
        tokio::time::sleep(every).await;
        if core.raft_status().is_leader {
            compare_compactions(&core, &mut checked).await;
        }
    }
}

async fn compare(core: &Arc<Core>) -> Result<(), Status> {
    let before = hash(core, 0).await?;
    let peers = hashes_to_compare(core, &before, core.scan_allowance()).await;
    core.linearizable_read().await?;
    let after = hash(core, 0).await?;
    let own = (core.member_id(), &before, &after);
    if let Some(corrupt) = first_mismatch(own, &peers) {
        raise(core, corrupt).await;
    }
    tracing::info!(
        number_of_peers_checked = peers.iter().filter(|(_, answer)| answer.is_some()).count(),
        "finished peer corruption check"
    );
    Ok(())
}

/// The member whose content cannot be right, by hashes taken before and after the peers were asked.
fn first_mismatch(
    (own_id, before, after): (u64, &HashKv, &HashKv),
    peers: &[PeerHash],
) -> Option<u64> {
    if after.hash != before.hash
        && after.hash_revision == before.hash_revision
        && after.compact_revision == before.compact_revision
    {
        tracing::warn!(revision = after.hash_revision, "found hash mismatch");
        return Some(own_id);
    }
    for (id, answer) in peers {
        let Some(theirs) = answer else { continue };
        let what = if theirs.header.revision > after.current_revision {
            "revision from follower must be less than or equal to leader's"
        } else if theirs.compact_revision > after.compact_revision {
            "compact revision from follower must be less than or equal to leader's"
        } else if theirs.compact_revision == before.compact_revision && theirs.hash != before.hash {
            "same compact revision then hashes must match"
        } else {
            continue;
        };
        tracing::warn!(
            follower_peer_id = %format_args!("{id:x}"),
            leader_revision = after.current_revision,
            leader_compact_revision = after.compact_revision,
            leader_hash = before.hash,
            follower_revision = theirs.header.revision,
            follower_compact_revision = theirs.compact_revision,
            follower_hash = theirs.hash,
            "{what}"
        );
        return Some(*id);
    }
    None
}

async fn compare_compactions(core: &Arc<Core>, checked: &mut i64) {
    let mut own = core.store().compaction_hashes();
    own.retain(|hash| hash.hash_revision > *checked);
    own.sort_by_key(|hash| std::cmp::Reverse(hash.hash_revision));
    let mut silent = Vec::new();
    for hash in own {
        let peers = peer_hashes(core, hash.hash_revision, core.scan_allowance(), &mut silent).await;
        if peers.is_empty() {
            continue;
        }
        match verdict(core.member_id(), &hash, &peers) {
            Verdict::Equal => {
                *checked = hash.hash_revision.max(*checked);
                return;
            }
            Verdict::Incomplete => {}
            Verdict::Corrupt(members) => {
                tracing::error!(
                    leader_revision = hash.hash_revision,
                    leader_compact_revision = hash.compact_revision,
                    leader_hash = hash.hash,
                    members = ?members,
                    "Detected compaction hash mismatch"
                );
                join_all(members.into_iter().map(|member| raise(core, member))).await;
                return;
            }
        }
    }
}

/// What the hashes of one compaction say.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All members have the same.
    Equal,
    /// Those that answered have the same.
    Incomplete,
    /// These differ from a majority; 0 when there is none to differ from.
    Corrupt(Vec<u64>),
}

fn verdict(own_id: u64, own: &HashKv, peers: &[PeerHash]) -> Verdict {
    let mut members: BTreeMap<u32, Vec<u64>> = BTreeMap::from([(own.hash, vec![own_id])]);
    let mut answered = 0;
    for (id, answer) in peers {
        match answer {
            Some(theirs) if theirs.compact_revision == own.compact_revision => {
                answered += 1;
                members.entry(theirs.hash).or_default().push(*id);
            }
            _ => {}
        }
    }
    if members.len() == 1 {
        return if answered == peers.len() {
            Verdict::Equal
        } else {
            Verdict::Incomplete
        };
    }
    let quorum = peers.len().div_ceil(2) + 1;
    let right = members
        .iter()
        .find(|(_, ids)| ids.len() >= quorum)
        .map(|(hash, _)| *hash);
    match right {
        Some(right) => {
            members.remove(&right);
            Verdict::Corrupt(members.into_values().flatten().collect())
        }
        None => Verdict::Corrupt(vec![0]),
    }
}

/// Has the alarm raised for everybody.
async fn raise(core: &Core, member_id: u64) {
    let alarm = AlarmRequest {
        member_id,
        action: AlarmAction::Activate.into(),
        alarm: AlarmType::Corrupt.into(),
    };
    if let Err(error) = core.process(&alarm).await {
        tracing::warn!(%error, "failed to raise the CORRUPT alarm");
    }
}

/// This member's hash of everything up to a revision; 0 for all. Dropping the future ends the scan.
pub(crate) async fn hash(core: &Arc<Core>, revision: i64) -> Result<HashKv, Status> {
    let core = Arc::clone(core);
    let hash = spawn_cancellable(move |is_wanted| core.store().hash_kv_while(revision, is_wanted))
        .await
        .map_err(|e| Status::internal(format!("a worker thread failed: {e}")))??;
    Ok(hash.expect("the scan continues while its caller waits"))
}

/// The peers' hashes at the revision of `own`. Warns if none is comparable, because the check then passes, as in etcd.
async fn hashes_to_compare(core: &Core, own: &HashKv, scan: Duration) -> Vec<PeerHash> {
    let peers = peer_hashes(core, own.hash_revision, scan, &mut Vec::new()).await;
    let mut answers = peers.iter().filter_map(|(_, answer)| *answer);
    if !peers.is_empty() && !answers.any(|it| it.compact_revision == own.compact_revision) {
        tracing::warn!("no peer returned a comparable hash; the corruption check proves nothing");
    }
    peers
}

/// The hashes of all other members. Those that do not respond are added to `silent`, and get no further requests, because
/// etcd continues a scan after its caller has left.
async fn peer_hashes(
    core: &Core,
    revision: i64,
    scan: Duration,
    silent: &mut Vec<u64>,
) -> Vec<PeerHash> {
    let asked = core.other_members().into_iter().map(|member| {
        let is_silent = silent.contains(&member.id);
        async move {
            if is_silent {
                return (member.id, None);
            }
            (
                member.id,
                Some(peer_hash(core, &member, revision, scan).await),
            )
        }
    });
    let mut hashes = Vec::new();
    for (id, result) in join_all(asked).await {
        if matches!(result, Some(Err(PeerError::NoAnswer(_)))) {
            silent.push(id);
        }
        hashes.push((id, result.and_then(Result::ok)));
    }
    hashes
}

/// `scan` is the time that the peer gets beyond the request timeout.
pub(super) async fn peer_hash(
    core: &Core,
    member: &Member,
    revision: i64,
    scan: Duration,
) -> Result<HashAnswer, PeerError> {
    let timeout = core.config().request_timeout();
    let mut failure = varve_raftnode::transport::PeerError::NoUrls.into();
    for url in &member.peer_urls {
        let answer = async {
            // A frozen peer must not get the time for a scan.
            core.peer_client().get(url, PROBE_PATH, timeout).await?;
            ask(core, url, revision, timeout + scan).await
        };
        failure = match answer.await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        tracing::warn!(
            requested_revision = revision,
            remote_peer_endpoint = url,
            error = %failure,
            "failed hash kv request"
        );
    }
    Err(failure)
}

pub(super) async fn ask(
    core: &Core,
    url: &str,
    revision: i64,
    timeout: Duration,
) -> Result<HashAnswer, PeerError> {
    let unexpected = |what: String| PeerError::Unexpected {
        url: url.to_owned(),
        what,
    };
    let body =
        serde_json::to_vec(&HashRequest { revision }).map_err(|e| unexpected(e.to_string()))?;
    let mut headers = HeaderMap::new();
    let json = HeaderValue::from_static("application/json");
    headers.insert(header::CONTENT_TYPE, json);
    if let Ok(id) = format!("{:x}", core.header().cluster_id).parse() {
        headers.insert("x-etcd-cluster-id", id);
    }
    let client = core.peer_client();
    let answer = client
        .ask(
            Method::GET,
            url,
            "/members/hashkv",
            (headers, body.into()),
            timeout,
        )
        .await?;
    if answer.status != StatusCode::OK {
        return Err(unexpected(format!("{}: {}", answer.status, answer.text())));
    }
    serde_json::from_slice(&answer.body).map_err(|e| unexpected(e.to_string()))
}

#[cfg(test)]
mod tests;
