//! Determines the membership at the database's index (`docs/adr/0022-one-membership.md`).
//!
//! A directory records it twice: in the database's rows, and in the Raft snapshot with the conf changes that follow.
//! etcd and Varve 0.2 can leave either one wrong. Startup, received snapshots, promotion and `varveutl repair-members`
//! all resolve that here, without reading a flag.
//!
//! Replayed conf changes update only the v2 store, and no snapshot is taken during a replay. If the two records differ,
//! the first matching row decides:
//!
//! | Evidence | Result |
//! |---|---|
//! | From storage version 3.6 on, the rows have none of the log's voters, and the snapshot is not a restore's | Stop |
//! | etcd 3.4 logged the promotion of an updated learner, and nothing records its verdict | Stop |
//! | The WAL has every entry from index 1 | The result of all its conf changes. Rows of former members are deleted, because this proof does not last. |
//! | The snapshot is a restore's | Raft's configuration |
//! | Below storage version 3.6, `meta/confState` equals the rows and they have more voters | Stop |
//! | Below storage version 3.6 | Raft's configuration. Stop if a Varve voter that only the rows list also lists this member, and has a quorum or the same log. The upgrade to 3.6 replaces the rows. |
//! | `meta/confState` equals the rows, or only learners differ | The rows |
//! | The rows only miss a promotion, or have members that the log removed or whose URLs a current member has | Raft's configuration |
//! | None | Stop. The operator chooses with `varveutl repair-members`. |
//!
//! A correction that adds voters enters a snapshot only after they have committed an entry, so until then an operator
//! can undo it or roll back. The same rules check a received snapshot. A member also stops if Raft's configuration
//! differs from its list after a change.
use std::collections::{BTreeMap, BTreeSet};

use varve_proto::raftpb::{ConfChange, ConfState, Entry, SnapshotMetadata};
use varve_raftnode::membership::{Attributes, Cluster, Member, MembershipChange};
use varve_v2store::Store as V2Store;
use varve_wal::outline::FIRST_TERM;

use super::conf_change::{self, allows_fork, conf_state, describe, has_listed};
use super::stored_cluster::{RowChange, Rows};
use crate::error::StartError;

/// The membership that a state machine starts with.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The member list at the database's index. Raft's configuration must equal it.
    pub cluster: Cluster,
    /// The effects of the conf changes that will be replayed, by index. Only the v2 store still needs them.
    pub(super) replayed: BTreeMap<u64, MembershipChange>,
    /// What to write to the database if the two records differed.
    pub(super) corrections: Vec<RowChange>,
    pub(super) rows_are_authoritative: bool,
    pub(super) snapshot_is_mixed: bool,
    /// Whether the configuration before the correction could commit without a quorum of this one.
    pub may_have_forked: bool,
    /// Whether the correction adds voters, which may turn out not to exist.
    pub adds_voters: bool,
    /// The index of a replayed promotion that was rejected for a reason that the log does not show.
    pub(super) disputed: Option<u64>,
}

/// The two records of the membership.
#[derive(Debug)]
pub struct Records {
    pub rows: Rows,
    /// The snapshot's configuration after the conf changes up to the database's index.
    pub logged: Cluster,
    replayed: Replayed,
    /// The result of all conf changes since the cluster was created or restored, if the WAL still has them.
    proven: Option<Cluster>,
    /// The members that a conf change after the database's index names.
    changed_later: Vec<u64>,
    is_restore_snapshot: bool,
    /// Whether the rows were changed in memory.
    has_edited_rows: bool,
    /// Whether the snapshot's v2 store differs from its configuration. etcd 3.6 misreads the log after it.
    snapshot_is_mixed: bool,
}

/// The outcomes of conf changes that were decided before.
#[derive(Debug, Default)]
struct Replayed {
    effects: BTreeMap<u64, MembershipChange>,
    /// See [`Membership::disputed`].
    disputed: Option<u64>,
    /// Learners for which nothing records whether their promotion was accepted.
    in_doubt: Vec<u64>,
}

impl Records {
    /// `v2` is the snapshot's v2 store, and `entries` lead from the snapshot to the database's index.
    pub fn new(
        rows: Rows,
        snapshot: &SnapshotMetadata,
        v2: &V2Store,
        entries: &[Entry],
    ) -> Result<Self, StartError> {
        let stored = &rows.cluster;
        let in_v2 = Cluster::from_v2(v2, stored.cluster_id, stored.local_id).map_err(|error| {
            StartError::Other(format!(
                "failed to parse a member in the v2 store of the .snap file: {error}"
            ))
        })?;
        // etcd records no voters if it began the WAL over a restored database.
        let (logged, replayed) = if snapshot.index > 0 && snapshot.conf_state.voters.is_empty() {
            (stored.clone(), Replayed::default())
        } else {
            let base = list(&snapshot.conf_state, &[&in_v2, stored]);
            let was_promoted = |id| match &rows.conf_state {
                Some(state) if state.voters.contains(&id) => Some(true),
                Some(state) if state.learners.contains(&id) => Some(false),
                // etcd 3.4 does not maintain `meta/confState`. A release that keeps the learner flag accepts the promotion.
                _ => stored
                    .member(id)
                    .is_none_or(|member| member.is_learner)
                    .then_some(true),
            };
            let updated = in_v2.voters().map(|voter| voter.id).collect();
            replay(
                base,
                entries,
                &rows,
                |id| has_listed(stored, id),
                (updated, &was_promoted),
            )
        };
        Ok(Self {
            rows,
            logged,
            replayed,
            proven: None,
            changed_later: Vec::new(),
            snapshot_is_mixed: in_v2.members().next().is_some()
                && conf_state(&in_v2) != conf_change::sorted(snapshot.conf_state.clone()),
            is_restore_snapshot: snapshot.term == FIRST_TERM,
            has_edited_rows: false,
        })
    }

    /// Call this if no entry follows the snapshot. etcdctl 3.4 restores the members' client URLs, which peers take as
    /// proof that a member has run in this cluster. This member's own are replaced when it publishes them.
    pub fn forget_runs_before_restore(&mut self) {
        let listed = &self.rows.cluster;
        let stale: Vec<_> = (listed.members())
            .filter(|member| member.id != listed.local_id && !member.client_urls.is_empty())
            .filter(|_| self.is_restore_snapshot && self.rows.is_authoritative)
            .map(|member| (member.id, member.name.clone()))
            .collect();
        for (id, name) in stale {
            let client_urls = Vec::new();
            (self.rows.cluster).set_attributes(id, Attributes { name, client_urls });
            self.has_edited_rows = true;
        }
    }

    pub fn agree(&self) -> bool {
        conf_state(&self.logged) == conf_state(&self.rows.cluster)
    }

    /// Takes all committed conf changes from index 1 on. The database contains those up to `applied`.
    pub fn add_whole_log(&mut self, entries: &[Entry], applied: u64) {
        let rows = &self.rows;
        let is_listed = |id| {
            has_listed(&rows.cluster, id) || !rows.is_authoritative && has_listed(&self.logged, id)
        };
        let promoted: BTreeSet<_> = conf_change::promoted(entries).collect();
        let entries = &entries[..entries.partition_point(|entry| entry.index <= applied)];
        // Learners that only this member rejected, because its limit was lower.
        let missed: BTreeSet<_> = conf_change::changes(entries)
            .filter(|(_, change)| conf_change::adds_learner(change))
            .map(|(_, change)| change.node_id)
            .filter(|id| promoted.contains(id) && !is_listed(*id))
            .collect();
        if !self.agree() || !missed.is_empty() {
            let was_added = |id| is_listed(id) || missed.contains(&id);
            let learners = conf_state(&self.logged).learners;
            let was_promoted = |id| Some(!learners.contains(&id));
            let (cluster, _) = replay(
                Cluster::new(0, 0),
                entries,
                rows,
                was_added,
                (BTreeSet::new(), &was_promoted),
            );
            self.proven = Some(cluster);
        }
    }

    /// Whether the database lists none of the log's voters, like the database of another cluster.
    pub fn are_unrelated(&self) -> bool {
        let mut voters = self.logged.voters().peekable();
        self.rows.is_authoritative
            && voters.peek().is_some()
            && !voters.any(|voter| has_listed(&self.rows.cluster, voter.id))
    }

    /// The true configuration, if the records prove it.
    pub fn resolve(&self) -> Option<ConfState> {
        // etcdctl 3.4 restores a database without replacing its members.
        if self.are_unrelated() && !self.is_restore_snapshot {
            return None;
        }
        if self
            .replayed
            .in_doubt
            .iter()
            .any(|id| self.logged.member(*id).is_some())
        {
            return None;
        }
        if let Some(proven) = &self.proven {
            return Some(conf_state(proven));
        }
        let (logged, stored) = (conf_state(&self.logged), conf_state(&self.rows.cluster));
        if logged == stored || self.is_restore_snapshot {
            return Some(logged);
        }
        let raft_ran_with_rows = self.rows.conf_state.as_ref() == Some(&stored);
        let mut extra_voters = self
            .rows
            .cluster
            .voters()
            .filter(|voter| !logged.voters.contains(&voter.id) && !self.is_former(voter));
        let has_extra_voters = extra_voters.next().is_some();
        if !self.rows.is_authoritative {
            return (!(raft_ran_with_rows && has_extra_voters)).then_some(logged);
        }
        if raft_ran_with_rows || logged.voters == stored.voters {
            return Some(stored);
        }
        // What remains is a missed promotion or former members, unless the rows have removed a voter.
        let is_listed = |id: &u64| self.rows.cluster.member(*id).is_some();
        (!has_extra_voters && logged.voters.iter().all(is_listed)).then_some(logged)
    }

    /// Whether the log has removed `member`, or the rows also list one of the log's members at its URL.
    fn is_former(&self, member: &Member) -> bool {
        let has_its_url = |other: &Member| {
            self.logged.member(other.id).is_some()
                && other
                    .peer_urls
                    .iter()
                    .any(|url| member.peer_urls.contains(url))
        };
        self.logged.is_removed(member.id)
            || self.logged.member(member.id).is_none()
                && self.rows.cluster.members().any(has_its_url)
    }

    /// Like [`resolve`](Self::resolve), for a caller that replaces all members. Without a proof, it includes both records.
    pub fn resolve_for_new_cluster(&self) -> ConfState {
        self.resolve().unwrap_or_else(|| {
            let mut all = self.logged.clone();
            for member in self.rows.cluster.members() {
                if !has_listed(&all, member.id) {
                    all.restore_member(member.clone());
                }
            }
            conf_state(&all)
        })
    }

    /// Takes the conf changes after the database's index. etcd 3.4 commits their rows without that index.
    pub fn add_later_changes(&mut self, entries: &[Entry]) {
        self.changed_later = conf_change::changes(entries)
            .map(|(_, change)| change.node_id)
            .collect();
    }

    /// The voters that only unauthoritative rows list, unless the log proves them to be former members or adds them later.
    pub fn unlisted_voters(&self) -> Vec<Member> {
        if self.rows.is_authoritative || self.proven.is_some() || self.is_restore_snapshot {
            return Vec::new();
        }
        let is_unlisted = |voter: &&Member| {
            !has_listed(&self.logged, voter.id)
                && !self.is_former(voter)
                && !self.changed_later.contains(&voter.id)
        };
        self.rows
            .cluster
            .voters()
            .filter(is_unlisted)
            .cloned()
            .collect()
    }

    pub fn mismatch(&self) -> String {
        format!(
            "the Raft configuration has {}, but the database lists {}",
            describe(&conf_state(&self.logged)),
            describe(&conf_state(&self.rows.cluster))
        )
    }

    /// The member list with the configuration `chosen`.
    pub fn members(&self, chosen: &ConfState) -> Cluster {
        let mut sources = vec![&self.logged, &self.rows.cluster];
        if self.rows.is_authoritative {
            sources.reverse();
        }
        sources.extend(&self.proven);
        list(chosen, &sources)
    }

    pub fn into_membership(self, chosen: &ConfState) -> Membership {
        let cluster = self.members(chosen);
        let (logged, stored) = (conf_state(&self.logged), conf_state(&self.rows.cluster));
        let mut corrections = Vec::new();
        // The proof against former members ends with the first WAL segment, so its result must be stored.
        let has_former_members = (self.proven.is_some() || self.is_restore_snapshot)
            && stored
                .voters
                .iter()
                .any(|id| cluster.member(*id).is_none() && !self.changed_later.contains(id));
        if logged != *chosen
            || self.rows.is_authoritative && stored != *chosen
            || has_former_members
        {
            tracing::warn!(
                raft = describe(&logged),
                database = describe(&stored),
                corrected = describe(chosen),
                "corrected the membership"
            );
            corrections = self.rows.changes_to(&cluster);
        } else if self.has_edited_rows {
            corrections = self.rows.changes_to(&cluster);
        } else if stored != logged && !logged.voters.is_empty() {
            tracing::warn!(
                raft = describe(&logged),
                database = describe(&stored),
                "the database's copy of the member list differs; it is unused until an upgrade to 3.6 replaces it"
            );
        }
        let adds_voters =
            !logged.voters.is_empty() && chosen.voters.iter().any(|id| !logged.voters.contains(id));
        if adds_voters && self.proven.is_none() {
            tracing::warn!(
                "Raft now counts voters that only the database lists. If they are left over from before a restore, this \
                 member will find no quorum: stop it, and run varveutl repair-members with --keep raft"
            );
        }
        Membership {
            cluster,
            adds_voters,
            disputed: self.replayed.disputed,
            replayed: self.replayed.effects,
            snapshot_is_mixed: self.snapshot_is_mixed,
            may_have_forked: allows_fork(&logged, chosen),
            corrections,
            rows_are_authoritative: self.rows.is_authoritative,
        }
    }
}

impl Membership {
    /// The membership of a state that has no Raft snapshot and no entries to replay.
    pub fn without_log(rows: Rows, v2: &V2Store) -> Result<Self, serde_json::Error> {
        let cluster = if rows.is_authoritative {
            rows.cluster
        } else {
            Cluster::from_v2(v2, 0, 0)?
        };
        let cluster = list(&conf_state(&cluster), &[&cluster]);
        Ok(Self::uncorrected(cluster, rows.is_authoritative))
    }

    /// A membership that only serves to replay the entries of `records` into the v2 store.
    pub fn for_v2_replay(records: Records) -> Self {
        Self {
            replayed: records.replayed.effects,
            ..Self::uncorrected(records.logged, true)
        }
    }

    fn uncorrected(cluster: Cluster, rows_are_authoritative: bool) -> Self {
        Self {
            cluster,
            replayed: BTreeMap::new(),
            corrections: Vec::new(),
            snapshot_is_mixed: false,
            may_have_forked: false,
            adds_voters: false,
            disputed: None,
            rows_are_authoritative,
        }
    }
}

/// The members of `state`, each as the first source lists it. The version and the removed IDs come from the first source.
fn list(state: &ConfState, sources: &[&Cluster]) -> Cluster {
    let first = sources[0];
    let mut cluster = Cluster::new(first.cluster_id, first.local_id);
    cluster.max_learners = usize::MAX;
    for &id in state.voters.iter().chain(&state.learners) {
        let listed = sources.iter().find_map(|source| source.member(id));
        cluster.restore_member(Member {
            id,
            is_learner: state.learners.contains(&id),
            ..listed.cloned().unwrap_or_default()
        });
    }
    for id in first.removed() {
        if cluster.member(id).is_none() {
            cluster.restore_removed(id);
        }
    }
    if let Some(version) = first.version() {
        cluster.set_version(version);
    }
    cluster
}

/// Repeats conf changes that were decided before. `was_added` and `was_promoted` replace the checks that depend on more
/// than the log.
///
/// Whether a learner that was updated through etcd can be promoted depends on the patch release. `updated` has the
/// learners for which that happened before `entries`.
fn replay(
    mut cluster: Cluster,
    entries: &[Entry],
    rows: &Rows,
    was_added: impl Fn(u64) -> bool,
    (mut updated, was_promoted): (BTreeSet<u64>, &dyn Fn(u64) -> Option<bool>),
) -> (Cluster, Replayed) {
    cluster.max_learners = usize::MAX;
    // etcd gives additions of one URL within a second the same ID. A recorded voter that has its own addition and no
    // promotion was never a learner.
    let was_added_as_voter = |id| {
        let adds_it = |change: ConfChange| conf_change::adds_voter(&change) && change.node_id == id;
        rows.cluster.voters().any(|voter| voter.id == id)
            && conf_change::changes(entries)
                .map(|(_, change)| change)
                .any(adds_it)
            && conf_change::promoted(entries).all(|other| other != id)
    };
    let (mut replayed, mut added) = (Replayed::default(), Vec::new());
    for (entry, change) in conf_change::changes(entries) {
        let (id, is_learner) = (change.node_id, conf_change::adds_learner(&change));
        let is_valid = conf_change::check(&cluster, &change).is_ok();
        let is_promotion = conf_change::is_promotion(&change);
        let effect = match conf_change::addition(&change).filter(|_| entry.term > FIRST_TERM) {
            Some(_) if is_learner && was_added_as_voter(id) => None,
            Some(_) if (is_learner || rows.is_authoritative) && !was_added(id) => None,
            // The snapshot's URLs can be missing or newer than this entry, so they are not checked.
            Some(context) if rows.is_authoritative && !has_listed(&cluster, id) => {
                let member = Member {
                    id,
                    is_learner,
                    ..context.member
                };
                cluster.restore_member(member.clone());
                added.push(id);
                Some(MembershipChange::Saved(member))
            }
            _ if conf_change::removes_last_voter(&cluster, &change)
                && !rows.cluster.is_removed(id) =>
            {
                None
            }
            _ if is_promotion
                && is_valid
                && updated.contains(&id)
                && was_promoted(id) != Some(true) =>
            {
                replayed
                    .in_doubt
                    .extend(was_promoted(id).is_none().then_some(id));
                None
            }
            _ => cluster.apply(&change).ok(),
        };
        match effect {
            Some(effect) => {
                if conf_change::clears_learner_flag(&change) {
                    updated.insert(id);
                }
                replayed.effects.insert(entry.index, effect);
            }
            None if is_promotion && is_valid => replayed.disputed = Some(entry.index),
            None => {}
        }
    }
    // Without a `.snap` file, the IDs that were removed before the snapshot are unknown.
    for id in added.into_iter().filter(|id| rows.cluster.is_removed(*id)) {
        cluster.restore_removed(id);
    }
    (cluster, replayed)
}

#[cfg(test)]
mod tests;
