//! The cluster as etcd's v2 store has it: members, removed ids and the version, below `/0`.
//!
//! etcd up to 3.5 reads its members from there at start. Every change of the cluster writes there what etcd
//! writes, in etcd's order, so that members of both kinds hold equal stores. Called by the apply thread.
//!
//! Source: etcd `server/etcdserver/api/membership/store.go`.
use varve_v2store::{Entry, Error, Expiry, Store, Time};

use super::cluster::{Cluster, MembershipChange};
use super::member::{Attributes, Member, RaftAttributes, to_json};

const MEMBERS: &str = "/0/members";
const REMOVED: &str = "/0/removed_members";
const VERSION: &str = "/0/version";

/// Nothing here expires, so no event shows what time it is.
const NO_TIME: Time = Time::UNIX_EPOCH;

impl Cluster {
    /// Loads the membership and cluster version from a v2 store.
    ///
    /// # Errors
    /// A member's attributes are malformed.
    pub fn from_v2(
        store: &Store,
        cluster_id: u64,
        local_id: u64,
    ) -> Result<Self, serde_json::Error> {
        let mut cluster = Self::new(cluster_id, local_id);
        for id in ids(store, MEMBERS) {
            let raft: RaftAttributes = json(store, &raft_attributes_path(id))?;
            let own: Attributes = json(store, &attributes_path(id))?;
            cluster.restore_member(Member {
                id,
                peer_urls: raft.peer_urls,
                is_learner: raft.is_learner,
                name: own.name,
                client_urls: own.client_urls,
            });
        }
        for id in ids(store, REMOVED) {
            cluster.restore_removed(id);
        }
        if let Some(version) = stored_version(store) {
            cluster.set_version(&version);
        }
        Ok(cluster)
    }

    /// Adds any missing membership and version records to a v2 store.
    ///
    /// # Errors
    /// The store is corrupt: a key conflicts with a membership directory.
    pub fn complete_v2(&self, store: &mut Store) -> Result<(), Error> {
        for id in ids(store, MEMBERS) {
            if self.member(id).is_none() {
                store.delete(member_path(id), true, true, NO_TIME)?;
            }
        }
        for member in self.members() {
            let path = raft_attributes_path(member.id);
            if !holds(store, &path, &to_json(&member.raft_attributes())) {
                record_change(store, &MembershipChange::Saved(member.clone()))?;
            }
            let path = attributes_path(member.id);
            // The name alone may come from the flags of the first start.
            let is_published = !member.client_urls.is_empty();
            if is_published && !holds(store, &path, &to_json(&member.attributes())) {
                record_attributes(store, member)?;
            }
        }
        for id in self.removed() {
            if store.entry(removed_path(id)).is_none() {
                store.create(removed_path(id), "", None, NO_TIME)?;
            }
        }
        match self.version() {
            Some(version) if !holds(store, VERSION, version) => record_version(store, version),
            _ => Ok(()),
        }
    }
}

/// Records a membership change in a v2 store.
///
/// # Errors
/// The store is corrupt: a key conflicts with a membership directory.
pub fn record_change(store: &mut Store, change: &MembershipChange) -> Result<(), Error> {
    match change {
        MembershipChange::Saved(member) => {
            let (path, value) = (
                raft_attributes_path(member.id),
                to_json(&member.raft_attributes()),
            );
            if store.entry(&path).is_some() {
                store.update(path, &*value, Expiry::NEVER, NO_TIME)?;
            } else {
                store.create(path, &*value, None, NO_TIME)?;
            }
        }
        MembershipChange::Removed(id) => {
            if store.entry(member_path(*id)).is_some() {
                store.delete(member_path(*id), true, true, NO_TIME)?;
            }
            if store.entry(removed_path(*id)).is_none() {
                store.create(removed_path(*id), "", None, NO_TIME)?;
            }
        }
    }
    Ok(())
}

/// Records a member's published attributes in a v2 store.
///
/// # Errors
/// As for [`record_change`].
pub fn record_attributes(store: &mut Store, member: &Member) -> Result<(), Error> {
    let value = to_json(&member.attributes());
    let path = attributes_path(member.id);
    store.set(path, &*value, Expiry::NEVER, NO_TIME)?;
    Ok(())
}

/// Writes the cluster's version into a v2 store.
///
/// # Errors
/// As [`record_change`].
pub fn record_version(store: &mut Store, version: &str) -> Result<(), Error> {
    store.set(VERSION, version, Expiry::NEVER, NO_TIME)?;
    Ok(())
}

/// The cluster's version in a v2 store.
pub fn stored_version(store: &Store) -> Option<String> {
    let value = store.entry(VERSION)?.value()?;
    Some(value.to_string_lossy().into_owned())
}

/// The ids that a directory names.
fn ids(store: &Store, dir: &str) -> Vec<u64> {
    let names = store.entry(dir).into_iter().flat_map(Entry::children);
    let ids = names.filter_map(|(name, _)| u64::from_str_radix(name.to_str()?, 16).ok());
    ids.collect()
}

fn member_path(id: u64) -> String {
    format!("{MEMBERS}/{id:x}")
}

fn removed_path(id: u64) -> String {
    format!("{REMOVED}/{id:x}")
}

fn raft_attributes_path(id: u64) -> String {
    format!("{MEMBERS}/{id:x}/raftAttributes")
}

fn attributes_path(id: u64) -> String {
    format!("{MEMBERS}/{id:x}/attributes")
}

fn holds(store: &Store, path: &str, value: &str) -> bool {
    let stored = store.entry(path).and_then(Entry::value);
    stored.is_some_and(|stored| *stored == *value)
}

/// The value at a path. A missing one reads as the default (a member that has not published itself); one that does
/// not parse is damage.
fn json<T>(store: &Store, path: &str) -> Result<T, serde_json::Error>
where
    T: Default + serde::de::DeserializeOwned,
{
    let value = store.entry(path).and_then(Entry::value);
    value.map_or_else(
        || Ok(T::default()),
        |value| serde_json::from_slice(value.as_bytes()),
    )
}

#[cfg(test)]
mod tests;
