//! The rules that accept or reject a conf change (`docs/adr/0022-one-membership.md`).
//!
//! etcd checks each member's own `--max-learners` when it applies a change. Varve's proposer writes the limit into the
//! entry instead, as a JSON field that etcd ignores, so the verdict follows from the log.
use std::collections::BTreeSet;

use varve_proto::prost::{DecodeError, Message as _};
use varve_proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType};
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::{Cluster, ConfChangeContext, Member, MembershipError, to_json};

const LIMIT_FIELD: &str = "maxLearners";

/// Reports how the cluster decided on learners that etcd proposed, whose entries carry no limit.
pub trait Verdicts: Send {
    /// Whether the entry at `index` added the learner `id` to `cluster`. It may block.
    fn was_accepted(&self, index: u64, id: u64, cluster: &Cluster) -> bool;

    /// The learners that [`was_accepted`](Self::was_accepted) has rejected in earlier runs.
    fn rejected(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// Whether another member proves that `id`, a learner in `cluster`, has become a voter or has been removed.
    fn is_no_longer_learner(&self, _id: u64, _cluster: &Cluster) -> bool {
        false
    }

    /// Whether another member proves that `id` has been a member, although `cluster` has no record of it.
    fn was_missed(&self, _id: u64, _cluster: &Cluster) -> bool {
        false
    }
}

impl<F: Fn(u64, u64, &Cluster) -> bool + Send> Verdicts for F {
    fn was_accepted(&self, index: u64, id: u64, cluster: &Cluster) -> bool {
        self(index, id, cluster)
    }
}

pub fn decode(entry: &Entry) -> Result<ConfChange, DecodeError> {
    ConfChange::decode(entry.data.clone().unwrap_or_default())
}

/// The conf changes among `entries`. Applying reports those that do not decode.
pub(crate) fn changes(entries: &[Entry]) -> impl Iterator<Item = (&Entry, ConfChange)> {
    entries
        .iter()
        .filter(|entry| entry.r#type() == EntryType::EntryConfChange)
        .filter_map(|entry| Some((entry, decode(entry).ok()?)))
}

fn context<T: serde::de::DeserializeOwned>(change: &ConfChange) -> Option<T> {
    serde_json::from_slice(change.context.as_deref()?).ok()
}

/// The context of a change that adds a member.
pub(crate) fn addition(change: &ConfChange) -> Option<ConfChangeContext> {
    let adds = adds_learner(change) || change.r#type == ConfChangeType::ConfChangeAddNode as i32;
    context::<ConfChangeContext>(change).filter(|context| adds && !context.is_promote)
}

pub(crate) fn adds_voter(change: &ConfChange) -> bool {
    !adds_learner(change) && addition(change).is_some()
}

pub fn adds_learner(change: &ConfChange) -> bool {
    change.r#type() == ConfChangeType::ConfChangeAddLearnerNode
}

pub(crate) fn is_promotion(change: &ConfChange) -> bool {
    context::<ConfChangeContext>(change).is_some_and(|context| context.is_promote)
}

/// Whether `change` is an update after which older etcd releases list a learner as a voter, and refuse to promote it.
pub(crate) fn clears_learner_flag(change: &ConfChange) -> bool {
    change.r#type() == ConfChangeType::ConfChangeUpdateNode
        && context::<ConfChangeContext>(change).is_some_and(|context| !context.member.is_learner)
}

/// The IDs that `entries` promote. A client learns a learner's ID only if the cluster has accepted it.
pub fn promoted(entries: &[Entry]) -> impl Iterator<Item = u64> {
    changes(entries).filter_map(|(_, change)| is_promotion(&change).then_some(change.node_id))
}

/// Records the learner limit in a change that adds a learner. Other changes are returned as they are.
pub fn with_limit(mut change: ConfChange, limit: usize) -> ConfChange {
    if adds_learner(&change)
        && let Some(mut fields) = context::<serde_json::Map<_, _>>(&change)
    {
        fields.insert(LIMIT_FIELD.to_owned(), limit.into());
        change.context = Some(to_json(&fields).into());
    }
    change
}

pub fn limit(change: &ConfChange) -> Option<u64> {
    context::<serde_json::Value>(change)?
        .get(LIMIT_FIELD)?
        .as_u64()
}

/// Whether `change` removes the only voter, which Raft cannot carry out.
pub(crate) fn removes_last_voter(cluster: &Cluster, change: &ConfChange) -> bool {
    change.r#type() == ConfChangeType::ConfChangeRemoveNode
        && cluster.voters().map(|voter| voter.id).eq([change.node_id])
}

/// Checks everything that follows from the member list and the entry.
pub fn check(cluster: &Cluster, change: &ConfChange) -> Result<(), Status> {
    let mut cluster = cluster.clone();
    let limit = limit(change).and_then(|limit| usize::try_from(limit).ok());
    cluster.max_learners = limit.unwrap_or(usize::MAX);
    cluster.validate(change).map_err(rejection)?;
    if removes_last_voter(&cluster, change) {
        return Err(RpcError::MemberNotEnoughStarted.into());
    }
    Ok(())
}

/// The member list after the conf changes among `entries`.
///
/// `was_accepted` decides on learners whose entries carry no limit. Without it, `cluster` may be incomplete: all learners
/// and all removals are then accepted.
pub fn preview(
    mut cluster: Cluster,
    entries: &[Entry],
    was_accepted: Option<&dyn Fn(u64) -> bool>,
) -> Cluster {
    cluster.max_learners = usize::MAX;
    for (_, change) in changes(entries) {
        let is_rejected = was_accepted.is_some_and(|was_accepted| {
            adds_learner(&change) && limit(&change).is_none() && !was_accepted(change.node_id)
                || check(&cluster, &change).is_err()
        });
        // The entry that added a removed member may have been purged.
        if !is_rejected
            && cluster.apply(&change).is_err()
            && change.r#type() == ConfChangeType::ConfChangeRemoveNode
        {
            cluster.restore_removed(change.node_id);
        }
    }
    cluster
}

fn rejection(error: MembershipError) -> Status {
    match error {
        MembershipError::IdRemoved | MembershipError::IdNotFound => RpcError::MemberNotFound.into(),
        MembershipError::IdExists => RpcError::MemberExist.into(),
        MembershipError::PeerUrlExists => RpcError::PeerUrlExist.into(),
        MembershipError::MemberNotLearner => RpcError::MemberNotLearner.into(),
        MembershipError::TooManyLearners => RpcError::TooManyLearners.into(),
        other => Status::unknown(other.to_string()),
    }
}

pub fn learner_count(cluster: &Cluster) -> usize {
    cluster.members().filter(|member| member.is_learner).count()
}

/// Whether `id` is a current or a removed member.
pub fn has_listed(cluster: &Cluster, id: u64) -> bool {
    cluster.member(id).is_some() || cluster.is_removed(id)
}

/// Whether both lists have the same IDs, roles and peer URLs. Names and client URLs do not come from conf changes.
pub fn have_same_members(a: &Cluster, b: &Cluster) -> bool {
    let has_same_urls = |(a, b): (&Member, &Member)| a.peer_urls == b.peer_urls;
    conf_state(a) == conf_state(b) && a.members().zip(b.members()).all(has_same_urls)
}

/// The Raft configuration that equals a member list.
pub fn conf_state(cluster: &Cluster) -> ConfState {
    let learners = cluster.members().filter(|member| member.is_learner);
    ConfState {
        voters: cluster.voters().map(|member| member.id).collect(),
        learners: learners.map(|member| member.id).collect(),
        ..ConfState::default()
    }
}

/// `state` in the form that [`conf_state`] returns.
pub(crate) fn sorted(mut state: ConfState) -> ConfState {
    state.voters.sort_unstable();
    state.learners.sort_unstable();
    state
}

pub fn describe(state: &ConfState) -> String {
    format!(
        "voters {:x?} and learners {:x?}",
        state.voters, state.learners
    )
}

/// Whether a quorum of `wrong` and a quorum of `right` can have no voter in common.
pub fn allows_fork(wrong: &ConfState, right: &ConfState) -> bool {
    let (wrong, right) = (&wrong.voters, &right.voters);
    let outside = wrong.iter().filter(|id| !right.contains(id)).count();
    let shared = (wrong.len() / 2 + 1).saturating_sub(outside);
    !wrong.is_empty() && right.len().saturating_sub(shared) > right.len() / 2
}
