//! Replaces a member that lost its WAL with a learner that has a new ID (`docs/adr/0023-recovery.md`).
//!
//! The learner is added under a placeholder URL, the old member is removed, and the learner gets the URLs. Each step
//! follows from the membership alone, so any member can continue after a crash, and the cluster always lists the
//! replacement until it is complete. A member that is not listed was therefore removed on purpose.
//!
//! A checksum in the learner's ID marks it for automatic promotion, and only one such learner exists at a time.
//!
//! An empty directory can be a wiped volume or a late one, and nothing tells them apart. For 120 election timeouts
//! after a replacement, the cluster therefore replaces another member without a WAL only if a quorum would remain when
//! all their old volumes return. If a majority run on unmounted volumes for longer, mounting them all loses the quorum.
//!
//! For a rejoin, the other voters must have a quorum, and a Varve peer must be able to dial the member's advertised peer URL.
use std::collections::BTreeMap;
use std::time::Duration;

use varve_proto::raftpb::ConfChangeType;
use varve_raftnode::membership::{Cluster, Member, member_id, to_json};

use crate::member::core::Core;
use crate::observe::metrics::Action;
use crate::peers::proof::Proof;
use crate::peers::routes::{self, Early, RejoinRequest, RejoinResponse};
use crate::peers::tickets::Claim;
use crate::peers::urls::same_urls;

/// How long to wait for a quorum before responding from local state.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// For how many election timeouts the old volume of a replaced member is expected to return.
const HOLD_TIMEOUTS: u32 = 120;
/// The low bits of a replacement's ID are a checksum of the others.
const TAG_BITS: u32 = 24;
const NOT_REACHED: &str = "this process is not reachable at its advertised peer URLs; if it is a copy of a member, stop it";
const NO_TICKET: &str =
    "this member runs Varve 0.5 or older, which cannot prove that it sent the request; upgrade it";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    NotListed,
    /// The listed member has never run. It is either a new member or the finished replacement.
    Unstarted(u64),
    AddLearner {
        old: u64,
        placeholder: String,
    },
    Remove(u64),
    SetUrls(u64),
}

impl Step {
    /// The conf change that carries out this step.
    pub(crate) fn change(
        &self,
        request: &RejoinRequest,
        new_id: impl FnOnce(u64) -> u64,
    ) -> Option<(ConfChangeType, u64, String)> {
        match self {
            Self::NotListed | Self::Unstarted(_) => None,
            Self::AddLearner { old, placeholder } => {
                let learner = Member {
                    id: new_id(*old),
                    peer_urls: vec![placeholder.clone()],
                    is_learner: true,
                    ..Member::default()
                };
                Some((
                    ConfChangeType::ConfChangeAddLearnerNode,
                    learner.id,
                    to_json(&learner),
                ))
            }
            Self::Remove(id) => Some((ConfChangeType::ConfChangeRemoveNode, *id, String::new())),
            Self::SetUrls(id) => {
                let member = Member {
                    id: *id,
                    peer_urls: request.peer_urls.clone(),
                    is_learner: true,
                    ..Member::default()
                };
                Some((ConfChangeType::ConfChangeUpdateNode, *id, to_json(&member)))
            }
        }
    }
}

/// The URL of a replacement until it gets `peer_urls`. It is a Unix socket that does not exist, so that members dial
/// nothing on the network.
pub(crate) fn placeholder(peer_urls: &[String]) -> String {
    format!("unix://rejoin-{:x}:0", member_id(peer_urls, "", None))
}

/// The member that the request refers to.
fn listed<'a>(cluster: &'a Cluster, request: &RejoinRequest) -> Option<&'a Member> {
    let is_named = |url: &String| request.peer_urls.contains(url) || request.aliases.contains(url);
    cluster
        .members()
        .find(|member| member.peer_urls.iter().any(is_named))
}

/// Where the cluster expects the requester. A placeholder stands for the URLs of a request that was accepted earlier.
fn registered_urls(cluster: &Cluster, request: &RejoinRequest) -> Vec<String> {
    match next_step(cluster, request) {
        Step::SetUrls(_) => request.peer_urls.clone(),
        _ => listed(cluster, request).map_or_default(|member| member.peer_urls.clone()),
    }
}

pub(crate) fn next_step(cluster: &Cluster, request: &RejoinRequest) -> Step {
    let placeholder = placeholder(&request.peer_urls);
    let staged = cluster
        .members()
        .find(|member| member.peer_urls.contains(&placeholder));
    let may_have_acknowledged = |member: &Member| {
        !member.client_urls.is_empty()
            || request.lost_id == Some(member.id)
            || request.had_log && !is_replacement(member.id)
    };
    match (listed(cluster, request), staged) {
        (None, None) => Step::NotListed,
        (None, Some(staged)) => Step::SetUrls(staged.id),
        (Some(old), None) if may_have_acknowledged(old) => Step::AddLearner {
            old: old.id,
            placeholder,
        },
        (Some(old), Some(_)) if may_have_acknowledged(old) => Step::Remove(old.id),
        // An operator has added the member again in the meantime.
        (Some(_), Some(staged)) => Step::Remove(staged.id),
        (Some(new), None) => Step::Unstarted(new.id),
    }
}

fn tagged(seed: u64) -> u64 {
    let high = seed >> TAG_BITS;
    high << TAG_BITS | member_id(&[], "rejoin", Some(high.into())) >> (u64::BITS - TAG_BITS)
}

/// Whether `id` was created by a replacement, and so may be promoted without an operator.
pub(crate) fn is_replacement(id: u64) -> bool {
    tagged(id) == id
}

/// Deterministic, so that repeated requests propose the same learner.
fn replacement_id(cluster: &Cluster, old: u64) -> u64 {
    let mut id = old;
    while id == old || cluster.is_removed(id) {
        id = tagged(member_id(&[], "replacement", Some(id.into())));
    }
    id
}

/// Whether a quorum would remain if `old` and all recently replaced members got their old volumes back.
fn may_replace_empty(cluster: &Cluster, old: u64, is_recent: impl Fn(u64) -> bool) -> bool {
    let is_at_risk =
        |voter: &&Member| voter.id != old && is_replacement(voter.id) && is_recent(voter.id);
    let at_risk = cluster.voters().filter(is_at_risk).count();
    at_risk == 0 || 2 * (at_risk + 1) < cluster.voters().count()
}

/// What the member that hosts a rejoin knows besides the membership.
pub(crate) trait Host {
    fn is_connected(&self, id: u64) -> bool;
    /// How long this process has known the member.
    fn listed_for(&self, id: u64) -> Duration;
    fn election_timeout(&self) -> Duration;
    /// Another member's `--max-learners`, if it reports it.
    fn max_learners(&self, member: &Member) -> Option<usize>;
}

/// The conf changes to commit next, in order, or else the response to the request.
pub(crate) fn next_changes(
    cluster: &Cluster,
    request: &RejoinRequest,
    has_quorum: bool,
    host: &impl Host,
) -> Result<Vec<(ConfChangeType, u64, String)>, RejoinResponse> {
    let step = next_step(cluster, request);
    let mut changes = Vec::new();
    match step {
        Step::Unstarted(id) if !is_replacement(id) => {
            return Err(RejoinResponse::Unstarted { has_quorum });
        }
        _ if !has_quorum => {
            return Err(RejoinResponse::Wait("the cluster has no quorum".to_owned()));
        }
        Step::Unstarted(id) => {
            let members = cluster.members().cloned().collect();
            return Err(RejoinResponse::Joined { id, members });
        }
        Step::NotListed => return Err(RejoinResponse::NotListed),
        Step::AddLearner { old, .. } | Step::Remove(old) => {
            may_replace(cluster, old, &step, request, host).map_err(RejoinResponse::Wait)?;
            // A lost learner may hold the only learner slot, so it is removed first. If this member fails before it has
            // added the replacement, an operator has to do that.
            if step != Step::Remove(old) && cluster.member(old).is_some_and(|m| m.is_learner) {
                changes.push((ConfChangeType::ConfChangeRemoveNode, old, String::new()));
            }
        }
        Step::SetUrls(_) => {}
    }
    changes.extend(step.change(request, |old| replacement_id(cluster, old)));
    Ok(changes)
}

fn may_replace(
    cluster: &Cluster,
    old: u64,
    step: &Step,
    request: &RejoinRequest,
    host: &impl Host,
) -> Result<(), String> {
    if host.is_connected(old) {
        return Err(format!("member {old:x} is still running at these URLs"));
    }
    if !is_replacement(old) && cluster.member(old).is_some_and(|member| member.is_learner) {
        return Err(format!(
            "member {old:x} is a learner, and its replacement would become a voter; remove it and add it again"
        ));
    }
    let other_repair = cluster
        .members()
        .find(|member| member.is_learner && member.id != old && is_replacement(member.id));
    if let (Step::AddLearner { .. }, Some(other)) = (step, other_repair) {
        return Err(format!("member {:x} is being repaired", other.id));
    }
    if matches!(step, Step::AddLearner { .. }) {
        check_learner_slot(cluster, old, request, host)?;
    }
    let hold = host.election_timeout() * HOLD_TIMEOUTS;
    if matches!(step, Step::AddLearner { .. })
        && (!request.had_log || request.log_may_return)
        && !may_replace_empty(cluster, old, |id| host.listed_for(id) < hold)
    {
        return Err(format!(
            "another member was replaced less than {} s ago, and this member's volume may only be mounted late",
            hold.as_secs()
        ));
    }
    let remaining = || cluster.voters().filter(|voter| voter.id != old);
    let connected = remaining().filter(|voter| host.is_connected(voter.id));
    if connected.count() <= remaining().count() / 2 {
        return Err("too few of the other voters are connected".to_owned());
    }
    Ok(())
}

/// etcd members check their own `--max-learners` when they apply the change. One that rejected the learner would still remove
/// the old member, and its member list would diverge. An unknown limit counts as the default of one.
fn check_learner_slot(
    cluster: &Cluster,
    old: u64,
    request: &RejoinRequest,
    host: &impl Host,
) -> Result<(), String> {
    let learners = cluster
        .members()
        .filter(|member| member.is_learner && member.id != old);
    let ids: Vec<_> = learners.map(|member| format!("{:x}", member.id)).collect();
    let limits = cluster.members().map(|member| match member.id {
        id if id == old => (Some(request.max_learners), id),
        id if id == cluster.local_id => (Some(cluster.max_learners), id),
        id => (host.max_learners(member), id),
    });
    let cause = match limits
        .filter(|(limit, _)| limit.unwrap_or(1) <= ids.len())
        .min()
    {
        None => return Ok(()),
        Some((None, id)) => format!(
            "member {id:x} does not report its --max-learners, because it is down or runs etcd; \
             remove the learners until the rejoin is done"
        ),
        Some((Some(limit), id)) => format!(
            "--max-learners is {limit} on member {id:x}; remove a learner, or set --max-learners={} on every member",
            ids.len() + 1
        ),
    };
    Err(format!(
        "a rejoin needs a free learner slot, but the cluster has the learners [{}] and {cause}",
        ids.join(", ")
    ))
}

struct RunningHost<'a> {
    core: &'a Core,
    max_learners: BTreeMap<u64, usize>,
}

impl<'a> RunningHost<'a> {
    async fn new(core: &'a Core) -> Self {
        let mut peers: Vec<_> = core.cluster().read().members().cloned().collect();
        peers.retain(|peer| peer.id != core.member_id() && core.links().is_connected(peer.id));
        let limits = futures_util::future::join_all(peers.into_iter().map(|peer| async move {
            let request = routes::request(routes::MAX_LEARNERS, core.header().cluster_id, &());
            let limit = core
                .peer_client()
                .call_member::<usize>(&peer, request, QUORUM_TIMEOUT);
            Some((peer.id, limit.await.ok()??))
        }));
        Self {
            core,
            max_learners: limits.await.into_iter().flatten().collect(),
        }
    }
}

impl Host for RunningHost<'_> {
    fn is_connected(&self, id: u64) -> bool {
        self.core.links().is_connected(id)
    }

    fn listed_for(&self, id: u64) -> Duration {
        self.core.links().listed_for(id)
    }

    fn election_timeout(&self) -> Duration {
        self.core.config().election_timeout
    }

    fn max_learners(&self, member: &Member) -> Option<usize> {
        self.max_learners.get(&member.id).copied()
    }
}

impl Core {
    /// Whether a quorum confirms that this member has applied all committed entries.
    pub(crate) async fn has_quorum(&self) -> bool {
        let read = tokio::time::timeout(QUORUM_TIMEOUT, self.linearizable_read());
        matches!(read.await, Ok(Ok(())))
    }

    /// Checks that the requester is the process at the registered URLs of the member that it would replace. The
    /// replacement gets the database, and the request can name any URLs. Besides, a clone at another address has the
    /// same flags and IDs, and would replace the intact member as soon as that restarts.
    async fn check_requester(
        &self,
        request: &RejoinRequest,
        claim: &Claim,
        is_certified: bool,
    ) -> Result<(), &'static str> {
        let urls = registered_urls(&self.cluster().read(), request);
        let (cluster_id, timeout) = (self.header().cluster_id, self.config().request_timeout());
        let proof = self.peer_client().verify(&urls, cluster_id, claim, timeout);
        match proof.await {
            Proof::Vouched => Ok(()),
            Proof::OlderStarting(found) if request.early == found => {
                // Without a ticket, the process itself must report the loss, and the data must go to the same URLs.
                let has_lost_wal = matches!(found, Early::NoData | Early::HasRun(_));
                if is_certified || has_lost_wal && same_urls(&urls, &request.peer_urls).await {
                    Ok(())
                } else {
                    Err(NO_TICKET)
                }
            }
            _ => Err(NOT_REACHED),
        }
    }

    /// `is_certified` is whether the requester has presented a certificate that only a member has.
    pub(crate) async fn rejoin(
        &self,
        request: &RejoinRequest,
        claim: &Claim,
        is_certified: bool,
    ) -> RejoinResponse {
        let requester = self.check_requester(request, claim, is_certified).await;
        let host = RunningHost::new(self).await;
        let has_quorum = self.has_quorum().await;
        loop {
            let mut cluster = self.cluster().read().clone();
            cluster.max_learners = self.config().max_learners;
            let changes = match next_changes(&cluster, request, has_quorum, &host) {
                Ok(changes) => changes,
                Err(response) => return response,
            };
            let valid = self.valid_peer_urls(&request.peer_urls).await;
            if !valid.is_ok_and(|urls| urls == request.peer_urls) {
                return RejoinResponse::Wait("not every member can parse these peer URLs; check --initial-advertise-peer-urls".to_owned());
            }
            if let Err(reason) = requester {
                return RejoinResponse::Wait(reason.to_owned());
            }
            for (kind, id, context) in changes {
                tracing::warn!(peer_urls = request.peer_urls.join(","), change = kind.as_str_name(), member_id = %format_args!("{id:x}"), "replacing a member that lost its WAL");
                if let Err(error) = self.configure(kind, id, context, || Ok(())).await {
                    return RejoinResponse::Wait(error.message().to_owned());
                }
                if kind == ConfChangeType::ConfChangeUpdateNode {
                    self.metrics().faults().count(Action::MemberReplacement);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
