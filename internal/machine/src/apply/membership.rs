//! Entries that change who belongs to the cluster: conf changes, published attributes, versions.
//!
//! Source: etcd `server/etcdserver/api/membership/cluster.go`.
use varve_mvcc::schema;
use varve_mvcc::store::WriteTxn;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::raftpb::{ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Entry};
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::{
    Attributes, Cluster, Member, MembershipChange, record_attributes, record_change,
    record_version, stored_version,
};
use varve_raftnode::{Fatal, Reconfigure};

use super::compat;
use super::conf_change::{self, conf_state, describe, has_listed, learner_count};
use super::downgrade::Downgrade;
use super::outcome::Applied;
use super::state::Applier;
use super::stored_cluster::{self, RowChange, Rows, conf_state_row, rows_of};
use super::stored_versions::Storage;

impl Applier {
    pub(super) fn is_membership(request: &InternalRaftRequest) -> bool {
        request.cluster_version_set.is_some()
            || request.cluster_member_attr_set.is_some()
            || request.downgrade_info_set.is_some()
    }

    /// Requests 1300 to 1302 of the v3 log. Whoever proposed it waits under `id`.
    pub(super) fn membership_request(
        &mut self,
        entry: &Entry,
        id: u64,
        request: InternalRaftRequest,
    ) -> Result<(), Fatal> {
        if let Some(set) = request.cluster_version_set {
            self.set_version(entry, &set.ver)?;
        } else if let Some(set) = request.cluster_member_attr_set {
            let own = set.member_attributes.unwrap_or_default();
            let attributes = Attributes {
                name: own.name,
                client_urls: own.client_urls,
            };
            self.set_attributes(entry, set.member_id, &attributes)?;
        } else if let Some(set) = request.downgrade_info_set {
            let downgrade = Downgrade::new(set.enabled, set.ver);
            let (key, value) = downgrade.record()?;
            self.write(entry, |txn| txn.put_raw(schema::CLUSTER, key, value));
            if self.is_new(entry.index) {
                match downgrade.target() {
                    Some(target) => tracing::info!(target, "cluster downgrade enabled"),
                    None => tracing::info!("cluster downgrade finished or canceled"),
                }
            }
        }
        self.parts.waiters.complete(id, Ok(Applied::Empty));
        Ok(())
    }

    /// Decides a new conf change, and applies it to the member list and to Raft. Both already contain a replayed one.
    pub(super) fn conf_change(
        &mut self,
        entry: &Entry,
        raft: &mut dyn Reconfigure,
    ) -> Result<(), Fatal> {
        #[cfg(feature = "failpoints")]
        fail::fail_point!("beforeApplyOneConfChange");
        let index = entry.index;
        let mut change = conf_change::decode(entry)
            .map_err(|e| format!("failed to decode the conf change in entry {index}: {e}"))?;
        if !self.is_new(index) {
            if let Some(effect) = self.replayed_changes.remove(&index) {
                record_change(&mut self.parts.v2.write(), &effect)?;
            }
            return Ok(());
        }
        let mut cluster = self.parts.cluster.read().clone();
        let id = change.node_id;
        if conf_change::is_promotion(&change)
            && !has_listed(&cluster, id)
            && self.parts.verdicts.was_missed(id, &cluster)
        {
            return Err(format!(
                "entry {index} promotes the learner {id:x}, which the other members list but this one does not; \
                 start this member again, and replace it (etcdctl member remove, member add) if that fails"
            )
            .into());
        }
        // etcd can give a rejected learner's ID to a voter, which made the learner look accepted.
        if conf_change::adds_voter(&change)
            && cluster.member(id).is_some_and(|member| member.is_learner)
            && self.parts.verdicts.is_no_longer_learner(id, &cluster)
        {
            change.context = Some(format!(r#"{{"id":{id},"isPromote":true}}"#).into());
        }
        // After a rollback, etcd 3.6 would check its own limit against a replayed entry.
        self.snapshot_wanted |= conf_change::adds_learner(&change) && learner_count(&cluster) > 0;
        let verdict = self.decide(index, &change, &cluster);
        let single = ConfChangeSingle {
            r#type: change.r#type,
            node_id: if verdict.is_ok() { id } else { 0 },
        };
        let configured = self.reconfigure(raft, index, single)?;
        if let Err(rejection) = verdict {
            if conf_change::adds_learner(&change) {
                self.rejected_learners.insert(id);
            }
            tracing::warn!(
                index,
                error = rejection.message(),
                "a conf change was rejected"
            );
            self.advance(entry);
            self.parts.waiters.complete(change.id, Err(rejection));
            return Ok(());
        }
        let effect = cluster.apply(&change)?;
        // An offline replay has no Raft, and so no configuration.
        if configured != ConfState::default() && configured != conf_state(&cluster) {
            return Err(format!(
                "after entry {index}, the Raft configuration has {}, but the member list has {}",
                describe(&configured),
                describe(&conf_state(&cluster))
            )
            .into());
        }
        record_change(&mut self.parts.v2.write(), &effect)?;
        let mut rows = rows_of(&effect);
        rows.push(conf_state_row(&cluster));
        self.parts.cluster.write().clone_from(&cluster);
        self.write(entry, |txn| stored_cluster::write(txn, rows));
        let followed_log = !self.parts.observer.departs_from_log();
        self.parts.observer.membership_changed(&cluster);
        // Otherwise a start without the database would replay the log.
        self.snapshot_wanted |= followed_log && self.parts.observer.departs_from_log();
        log_change(&effect, cluster.local_id);
        self.parts.waiters.complete(change.id, Ok(Applied::Empty));
        Ok(())
    }

    fn decide(&self, index: u64, change: &ConfChange, cluster: &Cluster) -> Result<(), Status> {
        conf_change::check(cluster, change)?;
        if conf_change::adds_learner(change)
            && conf_change::limit(change).is_none()
            && !self
                .parts
                .verdicts
                .was_accepted(index, change.node_id, cluster)
        {
            return Err(RpcError::TooManyLearners.into());
        }
        Ok(())
    }

    fn reconfigure(
        &self,
        raft: &mut dyn Reconfigure,
        index: u64,
        single: ConfChangeSingle,
    ) -> Result<ConfState, Fatal> {
        let change = ConfChangeV2 {
            changes: vec![single],
            ..ConfChangeV2::default()
        };
        let state = conf_change::sorted(raft.apply_conf_change(index, change)?);
        self.parts.observer.raft_configured(&state);
        Ok(state)
    }

    pub(super) fn correct_learners(
        &mut self,
        index: u64,
        raft: &mut dyn Reconfigure,
    ) -> Result<(), Fatal> {
        for single in std::mem::take(&mut self.learner_corrections) {
            self.reconfigure(raft, index, single)?;
        }
        Ok(())
    }

    /// Whether the member list still lacks the name or the version that `entry` sets.
    fn updates_list(&self, entry: &Entry) -> bool {
        !self.rows_are_authoritative || self.is_new(entry.index)
    }

    pub(super) fn set_version(&mut self, entry: &Entry, version: &str) -> Result<(), Fatal> {
        if self.updates_list(entry) {
            let downgrade = Downgrade::load(&self.parts.store.backend().view())?;
            compat::check_cluster_version(self.local.compat, version, &downgrade)?;
        }
        let before = if self.updates_list(entry) {
            self.parts.cluster.read().version().map(str::to_owned)
        } else {
            stored_version(&self.parts.v2.read())
        };
        // The older release can neither start nor catch up from a log that holds the newer version.
        if compat::minor(version) < before.as_deref().and_then(compat::minor) {
            self.snapshot_wanted = true;
            self.incompatible_until = entry.index.saturating_sub(1);
        }
        record_version(&mut self.parts.v2.write(), version)?;
        if self.updates_list(entry) {
            self.parts.cluster.write().set_version(version);
        }
        if self.is_new(entry.index) {
            let mut rows = self.storage_version_rows()?;
            rows.push((
                schema::CLUSTER,
                "clusterVersion".into(),
                Some(version.to_owned().into()),
            ));
            self.write(entry, |txn| stored_cluster::write(txn, rows));
            tracing::info!(cluster_version = version, "set the cluster version");
        }
        self.set_checkpoint_persistence();
        self.cover_v2_requests(entry);
        Ok(())
    }

    /// Writes the storage version that went missing when an earlier run ended between two steps.
    pub(super) fn raise_storage_version(&mut self) -> Result<(), Fatal> {
        self.parts.storage = Storage::Settled;
        let rows = self.storage_version_rows()?;
        if !rows.is_empty() {
            let mut txn = self.parts.store.write();
            stored_cluster::write(&mut txn, rows);
            txn.end();
            tracing::info!("updated the storage version");
        }
        Ok(())
    }

    /// The storage version for the cluster version, if it has one. It makes the membership rows authoritative, so they
    /// are replaced in the same write.
    fn storage_version_rows(&mut self) -> Result<Vec<RowChange>, Fatal> {
        let cluster = self.parts.cluster.read().clone();
        let storage = |version| compat::storage_version_for(self.local.compat, version);
        let Some(version) = cluster.version().and_then(storage) else {
            return Ok(Vec::new());
        };
        let old = Rows::of_store(&self.parts.store, 0, 0)?;
        self.snapshot_wanted |= conf_state(&old.cluster) != conf_state(&cluster);
        self.parts.storage = Storage::Settled;
        let mut rows = old.changes_to(&cluster);
        rows.push((
            schema::META,
            schema::META_STORAGE_VERSION.into(),
            Some(version.into()),
        ));
        Ok(rows)
    }

    /// A member publishes its attributes after the entry that adds it, so an unknown one means that two histories were
    /// joined. etcd stops here too. An offline replay has no local member, and may lack the member list.
    ///
    /// Only this member's own records can excuse the publisher, because any peer could belong to the other history.
    fn check_publisher(&self, entry: &Entry, id: u64) -> Result<(), Fatal> {
        let cluster = self.parts.cluster.read();
        let is_member = cluster.member(cluster.local_id).is_some();
        if !is_member || !self.is_new(entry.index) || has_listed(&cluster, id) {
            return Ok(());
        }
        if !self.rejected_learners.contains(&id) {
            return Err(format!(
                "entry {} updates the unknown member {id:x}, so this member's history differs from its leader's. If it was \
                 forced or restored, stop the old members, keep a copy of this directory and restore it. Otherwise, replace it",
                entry.index
            )
            .into());
        }
        tracing::error!(
            index = entry.index,
            member_id = %format_args!("{id:x}"),
            "this member has rejected a learner that its peers have added, and etcd could not run on its data; replace this member"
        );
        Ok(())
    }

    pub(super) fn set_attributes(
        &mut self,
        entry: &Entry,
        id: u64,
        attributes: &Attributes,
    ) -> Result<(), Fatal> {
        self.check_publisher(entry, id)?;
        // During a replay, the v2 store is behind the member list. Each ignores a member that it does not have.
        let mut v2 = self.parts.v2.write();
        if v2.entry(format!("/0/members/{id:x}")).is_some() {
            let Attributes { name, client_urls } = attributes.clone();
            record_attributes(
                &mut v2,
                &Member {
                    id,
                    name,
                    client_urls,
                    ..Member::default()
                },
            )?;
        }
        drop(v2);
        let mut rows = Vec::new();
        if self.updates_list(entry)
            && let Some(member) = self
                .parts
                .cluster
                .write()
                .set_attributes(id, attributes.clone())
        {
            rows = rows_of(&MembershipChange::Saved(member.clone()));
        }
        self.write(entry, |txn| stored_cluster::write(txn, rows));
        Ok(())
    }

    /// Writes into the backend what a new entry changes there, together with its index.
    fn write(&self, entry: &Entry, change: impl FnOnce(&mut WriteTxn<'_>)) {
        if !self.is_new(entry.index) {
            return;
        }
        let mut txn = self.parts.store.write();
        change(&mut txn);
        self.set_applied(&mut txn, entry);
        txn.end();
    }
}

fn log_change(change: &MembershipChange, local_id: u64) {
    let local_member_id = format_args!("{local_id:x}").to_string();
    match change {
        MembershipChange::Saved(member) => {
            tracing::info!(
                local_member_id,
                member_id = %format_args!("{:x}", member.id),
                peer_urls = member.peer_urls.join(","),
                is_learner = member.is_learner,
                "added, promoted or updated member"
            );
        }
        MembershipChange::Removed(id) => {
            tracing::info!(local_member_id, member_id = %format_args!("{id:x}"), "removed member");
        }
    }
}
