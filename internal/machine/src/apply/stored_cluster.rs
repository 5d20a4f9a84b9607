//! The membership in the database.
//!
//! From storage version 3.6 on, etcd reads the members from these rows. Before that, the v2 store is authoritative, and
//! the rows can include former members and miss promotions.
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use varve_backend::{Bucket, Direction, KeyRange, Snapshot};
use varve_mvcc::schema;
use varve_mvcc::store::{Store, WriteTxn};
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::{Cluster, Member, MembershipChange, conf_state_json, to_json};

use super::conf_change::{conf_state, sorted};
use crate::error::StartError;

/// The membership as readers see it.
pub type ClusterView = Arc<RwLock<Cluster>>;

/// A row to write, or to delete if it has no value.
pub(crate) type RowChange = (Bucket, Bytes, Option<Bytes>);

/// Everything that a database records about the membership.
#[derive(Clone, Debug)]
pub struct Rows {
    pub cluster: Cluster,
    /// `meta/confState`: Raft's configuration after the last conf change. etcd 3.4 does not write it.
    pub(crate) conf_state: Option<ConfState>,
    /// Whether the database has a storage version.
    pub is_authoritative: bool,
}

impl Rows {
    pub fn of_store(store: &Store, cluster_id: u64, local_id: u64) -> Result<Self, StartError> {
        let view = store.backend().view();
        Self::parse(Cluster::new(cluster_id, local_id), |bucket| {
            let mut scan = view.scan(bucket, &KeyRange::all(), Direction::Forward)?;
            std::iter::from_fn(|| scan.next().transpose()).collect()
        })
    }

    pub fn of_snapshot(snapshot: &dyn Snapshot) -> Result<Self, StartError> {
        Self::parse(Cluster::new(0, 0), |bucket| {
            let mut scan = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
            std::iter::from_fn(|| scan.next().transpose()).collect()
        })
    }

    fn parse(
        mut cluster: Cluster,
        rows: impl Fn(Bucket) -> varve_backend::Result<BTreeMap<Bytes, Bytes>>,
    ) -> Result<Self, StartError> {
        for (key, value) in rows(schema::MEMBERS)? {
            let member: Member = serde_json::from_slice(&value)
                .map_err(|e| malformed("members", &key, &e.to_string()))?;
            cluster.restore_member(member);
        }
        for key in rows(schema::MEMBERS_REMOVED)?.into_keys() {
            let id = std::str::from_utf8(&key)
                .ok()
                .and_then(|hex| u64::from_str_radix(hex, 16).ok())
                .ok_or_else(|| malformed("members_removed", &key, "invalid member ID"))?;
            cluster.restore_removed(id);
        }
        if let Some(version) = rows(schema::CLUSTER)?.get(&b"clusterVersion"[..]) {
            cluster.set_version(&String::from_utf8_lossy(version));
        }
        let meta = rows(schema::META)?;
        let conf_state = meta.get(schema::META_CONF_STATE.as_bytes());
        Ok(Self {
            cluster,
            conf_state: conf_state.and_then(|json| parse_conf_state(json)),
            is_authoritative: meta.contains_key(schema::META_STORAGE_VERSION.as_bytes()),
        })
    }

    /// The changes that make the rows equal to `cluster`.
    pub fn changes_to(&self, cluster: &Cluster) -> Vec<RowChange> {
        let old = &self.cluster;
        let mut changes = Vec::new();
        for id in old.members().map(|member| member.id).chain(old.removed()) {
            if cluster.member(id).is_none() {
                changes.push((schema::MEMBERS, key(id), None));
            }
            if old.is_removed(id) && !cluster.is_removed(id) {
                changes.push((schema::MEMBERS_REMOVED, key(id), None));
            }
        }
        let saved = cluster.members().cloned().map(MembershipChange::Saved);
        let removed = cluster.removed().map(MembershipChange::Removed);
        changes.extend(saved.chain(removed).flat_map(|change| rows_of(&change)));
        changes.push(conf_state_row(cluster));
        changes
    }
}

/// The member list in the rows, whether or not they are authoritative.
pub fn read(store: &Store, cluster_id: u64, local_id: u64) -> Result<Cluster, StartError> {
    Ok(Rows::of_store(store, cluster_id, local_id)?.cluster)
}

pub(crate) fn rows_of(change: &MembershipChange) -> Vec<RowChange> {
    match change {
        MembershipChange::Saved(member) => {
            vec![(
                schema::MEMBERS,
                key(member.id),
                Some(to_json(member).into()),
            )]
        }
        MembershipChange::Removed(id) => vec![
            (schema::MEMBERS, key(*id), None),
            (schema::MEMBERS_REMOVED, key(*id), Some("removed".into())),
        ],
    }
}

pub(crate) fn conf_state_row(cluster: &Cluster) -> RowChange {
    let json = conf_state_json(&conf_state(cluster)).to_string();
    (
        schema::META,
        schema::META_CONF_STATE.into(),
        Some(json.into()),
    )
}

pub(crate) fn write(txn: &mut WriteTxn<'_>, changes: Vec<RowChange>) {
    for (bucket, key, value) in changes {
        match value {
            Some(value) => txn.put_raw(bucket, key, value),
            None => txn.delete_raw(bucket, key),
        }
    }
}

fn key(id: u64) -> Bytes {
    format!("{id:x}").into()
}

fn parse_conf_state(json: &[u8]) -> Option<ConfState> {
    #[derive(serde::Deserialize)]
    struct Ids {
        voters: Vec<u64>,
        #[serde(default)]
        learners: Vec<u64>,
    }
    let Ids { voters, learners } = serde_json::from_slice(json).ok()?;
    Some(sorted(ConfState {
        voters,
        learners,
        ..ConfState::default()
    }))
}

fn malformed(bucket: &str, key: &[u8], why: &str) -> StartError {
    let key = key.escape_ascii();
    StartError::Other(format!("bucket {bucket}, key \"{key}\": {why}"))
}
