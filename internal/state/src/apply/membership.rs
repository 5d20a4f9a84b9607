//! Entries that change who belongs to the cluster: conf changes, published attributes, versions.
//!
//! Source: etcd `server/etcdserver/api/membership/cluster.go`.
use bytes::Bytes;
use varve_mvcc::{WriteTxn, schema};
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeSingle, ConfChangeV2, Entry};
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::{
    Attributes, Cluster, Member, MembershipChange, MembershipError, conf_state_json,
    record_attributes, record_change, record_version, to_json,
};
use varve_raftnode::{Fatal, Reconfigure};

use super::compat;
use super::downgrade::Downgrade;
use super::outcome::Applied;
use super::state::Applier;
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

    /// A change of raft's configuration. One that does not fit the members is applied as a change of
    /// nothing, so that every member's configuration stays the same.
    pub(super) fn conf_change(
        &mut self,
        entry: &Entry,
        raft: &mut dyn Reconfigure,
    ) -> Result<(), Fatal> {
        #[cfg(feature = "failpoints")]
        fail::fail_point!("beforeApplyOneConfChange");
        let data = entry.data.clone().unwrap_or_default();
        let change = ConfChange::decode(data).map_err(|e| {
            format!(
                "failed to decode the conf change in entry {}: {e}",
                entry.index
            )
        })?;
        let is_new = self.is_new(entry.index);
        let verdict = if is_new {
            self.parts.cluster.read().validate(&change)
        } else {
            self.log_cluster.validate(&change)
        };
        let mut single = ConfChangeSingle {
            r#type: change.r#type,
            node_id: change.node_id,
        };
        if let Err(error) = verdict {
            tracing::warn!(index = entry.index, %error, "a conf change was rejected");
            single.node_id = 0;
        }
        let raft_change = ConfChangeV2 {
            changes: vec![single],
            ..ConfChangeV2::default()
        };
        let conf_state = raft.apply_conf_change(entry.index, raft_change)?;
        if let Err(error) = verdict {
            self.advance(entry);
            let refused = refusal(error);
            self.parts.waiters.complete(change.id, Err(refused));
            return Ok(());
        }
        let logged = self.log_cluster.apply(&change)?;
        record_change(&mut self.parts.v2.write(), &logged)?;
        if self.parts.v2_is_authority && !is_new {
            *self.parts.cluster.write() = self.log_cluster.clone();
            self.parts.observer.membership_changed(&self.log_cluster);
        }
        if !is_new {
            return Ok(());
        }
        let applied = self.parts.cluster.write().apply(&change)?;
        self.write(entry, |txn| {
            store_change(txn, &applied);
            let json = conf_state_json(&conf_state).to_string();
            txn.put_raw(schema::META, Bytes::from_static(b"confState"), json.into());
        });
        {
            let cluster = self.parts.cluster.read();
            self.parts.observer.membership_changed(&cluster);
            log_change(&applied, cluster.local_id);
        }
        self.parts.waiters.complete(change.id, Ok(Applied::Empty));
        Ok(())
    }

    pub(super) fn set_version(&mut self, entry: &Entry, version: &str) -> Result<(), Fatal> {
        let downgrade = Downgrade::load(&self.parts.store.backend().view())?;
        compat::check_cluster_version(self.parts.compat, version, &downgrade)?;
        let before = self.log_cluster.version().and_then(compat::minor);
        if compat::minor(version) < before {
            // The older release does not start from a log that holds the newer version.
            self.snapshot_wanted = true;
        }
        self.log_cluster.set_version(version);
        record_version(&mut self.parts.v2.write(), version)?;
        if self.parts.v2_is_authority || self.is_new(entry.index) {
            self.parts.cluster.write().set_version(version);
        }
        let storage_version = compat::storage_version_for(self.parts.compat, version);
        let members = self.members_to_store();
        self.write(entry, |txn| {
            txn.put_raw(
                schema::CLUSTER,
                Bytes::from_static(b"clusterVersion"),
                Bytes::copy_from_slice(version.as_bytes()),
            );
            if let Some(storage) = storage_version {
                store_version(txn, members, storage);
            }
        });
        if self.is_new(entry.index) && storage_version.is_some() {
            self.parts.storage = Storage::Settled;
        }
        self.set_checkpoint_persistence();
        if self.is_new(entry.index) {
            tracing::info!(cluster_version = version, "set the cluster version");
        }
        Ok(())
    }

    /// Writes the storage version that went missing when an earlier run ended between two steps.
    pub(super) fn raise_storage_version(&mut self) {
        self.parts.storage = Storage::Settled;
        let version = {
            let cluster = self.parts.cluster.read();
            cluster
                .version()
                .and_then(|v| compat::storage_version_for(self.parts.compat, v))
        };
        if let Some(version) = version {
            let members = self.members_to_store();
            let mut txn = self.parts.store.write();
            store_version(&mut txn, members, version);
            txn.end();
            tracing::info!(storage_version = version, "updated the storage version");
        }
    }

    fn members_to_store(&self) -> Vec<Member> {
        self.parts.cluster.read().members().cloned().collect()
    }

    pub(super) fn set_attributes(
        &mut self,
        entry: &Entry,
        id: u64,
        attributes: &Attributes,
    ) -> Result<(), Fatal> {
        // One that was removed meanwhile is passed over.
        if let Some(member) = self.log_cluster.set_attributes(id, attributes.clone()) {
            record_attributes(&mut self.parts.v2.write(), member)?;
        }
        let is_new = self.is_new(entry.index);
        let member = if self.parts.v2_is_authority || is_new {
            let mut cluster: parking_lot::RwLockWriteGuard<'_, Cluster> =
                self.parts.cluster.write();
            cluster.set_attributes(id, attributes.clone()).cloned()
        } else {
            None
        };
        self.write(entry, |txn| {
            if let Some(member) = member {
                store_change(txn, &MembershipChange::Saved(member));
            }
        });
        Ok(())
    }

    /// Writes into the backend what a new entry changes there, together with its index.
    fn write(&self, entry: &Entry, change: impl FnOnce(&mut WriteTxn<'_>)) {
        if !self.is_new(entry.index) {
            return;
        }
        let mut txn = self.parts.store.write();
        change(&mut txn);
        txn.set_applied(entry.index, entry.term);
        txn.end();
    }
}

/// Records a storage version. With it the buckets become the authority on membership: they are completed.
fn store_version(txn: &mut WriteTxn<'_>, members: Vec<Member>, version: &'static str) {
    for member in members {
        store_change(txn, &MembershipChange::Saved(member));
    }
    txn.put_raw(
        schema::META,
        Bytes::from_static(schema::META_STORAGE_VERSION.as_bytes()),
        Bytes::from_static(version.as_bytes()),
    );
}

/// Puts a member, or the fact that it is gone, into its bucket.
pub(crate) fn store_change(txn: &mut WriteTxn<'_>, change: &MembershipChange) {
    match change {
        MembershipChange::Saved(member) => {
            let key = Bytes::from(format!("{:x}", member.id));
            txn.put_raw(schema::MEMBERS, key, to_json(member).into());
        }
        MembershipChange::Removed(id) => {
            let key = Bytes::from(format!("{id:x}"));
            txn.delete_raw(schema::MEMBERS, key.clone());
            txn.put_raw(schema::MEMBERS_REMOVED, key, Bytes::from_static(b"removed"));
        }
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

/// What the client gets whose change does not fit the members
/// (etcd `server/etcdserver/api/v3rpc/util.go`).
fn refusal(error: MembershipError) -> Status {
    match error {
        MembershipError::IdRemoved | MembershipError::IdNotFound => RpcError::MemberNotFound.into(),
        MembershipError::IdExists => RpcError::MemberExist.into(),
        MembershipError::PeerUrlExists => RpcError::PeerUrlExist.into(),
        MembershipError::MemberNotLearner => RpcError::MemberNotLearner.into(),
        MembershipError::TooManyLearners => RpcError::TooManyLearners.into(),
        other => Status::unknown(other.to_string()),
    }
}
