//! The deprecated `V2Store` API, implemented on top of `varve-v2store`.
#![expect(deprecated, reason = "this module implements the deprecated API")]
use std::ops::Deref;

use varve_v2store::{Entry, Expiry, Store, Time};

use super::cluster::Cluster;
use super::member::to_json;

/// This API has no TTLs, so the current time is irrelevant.
const NOW: Time = Time::UNIX_EPOCH;

/// A tree of string values, stored as JSON in `.snap` files.
///
/// Dereferences to [`Store`], so it can be passed to [`Cluster::from_v2`].
#[deprecated(note = "use `varve_v2store::Store`")]
#[derive(Debug, Default)]
pub struct V2Store(Store);

impl V2Store {
    /// Creates a store with the empty directories `/0` (membership) and `/1` (v2 keys).
    pub fn new() -> Self {
        Self(Store::new())
    }

    /// Parses the payload of a `.snap` file.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        Store::from_json(json)
            .map(Self)
            .map_err(serde::de::Error::custom)
    }

    /// Encodes the payload of a `.snap` file.
    pub fn to_json(&self) -> Vec<u8> {
        self.0.to_json()
    }

    /// Stores a value and creates its parent directories, replacing conflicting entries.
    /// The built-in directories `/`, `/0` and `/1` cannot be replaced.
    pub fn set(&mut self, path: &str, value: &str) {
        for (end, _) in path.match_indices('/') {
            if self
                .0
                .entry(&path[..end])
                .is_some_and(|entry| !entry.is_dir())
            {
                self.remove(&path[..end]);
            }
        }
        if self.0.entry(path).is_some_and(Entry::is_dir)
            && self.0.delete(path, true, true, NOW).is_err()
        {
            return;
        }
        // Every conflict that could fail this call was removed above.
        drop(self.0.set(path, value, Expiry::NEVER, NOW));
    }

    /// Removes a value or a directory tree and returns whether it existed.
    /// `/0` and `/1` are emptied instead of removed, and `/` is left unchanged.
    pub fn remove(&mut self, path: &str) -> bool {
        let Some(entry) = self.0.entry(path).filter(|entry| *entry.path() != *"/") else {
            return false;
        };
        let children: Vec<_> = entry
            .children()
            .map(|(_, child)| child.path().clone())
            .collect();
        self.0.delete(path, true, true, NOW).is_ok()
            || children
                .iter()
                .all(|child| self.0.delete(child.as_bytes(), true, true, NOW).is_ok())
    }

    /// Returns the value at `path`, or `None` for a directory or a missing key.
    pub fn get(&self, path: &str) -> Option<&str> {
        self.0.entry(path)?.value()?.to_str()
    }

    /// Returns the names in a directory in ascending order.
    pub fn list(&self, path: &str) -> Vec<&str> {
        let children = self.0.entry(path).into_iter().flat_map(Entry::children);
        children.filter_map(|(name, _)| name.to_str()).collect()
    }

    /// Returns whether the store contains v2 keys or v2 auth data.
    pub fn has_user_content(&self) -> bool {
        !self.list("/1").is_empty() || self.0.entry("/2").is_some()
    }

    fn set_if_changed(&mut self, path: &str, value: &str) {
        if self.get(path) != Some(value) {
            self.set(path, value);
        }
    }
}

impl Deref for V2Store {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.0
    }
}

impl Clone for V2Store {
    fn clone(&self) -> Self {
        Self::from_json(&self.to_json()).expect("a store parses its own JSON")
    }
}

impl PartialEq for V2Store {
    fn eq(&self, other: &Self) -> bool {
        let tree = |store: &Store| store.entry("/").map(Entry::to_json);
        self.0.index() == other.0.index() && tree(&self.0) == tree(&other.0)
    }
}

impl Eq for V2Store {}

impl Cluster {
    /// Replaces the membership and cluster version in `store`.
    #[deprecated(note = "use `Cluster::complete_v2` with a `varve_v2store::Store`")]
    pub fn write_v2(&self, store: &mut V2Store) {
        let stale: Vec<String> = store
            .list("/0/members")
            .into_iter()
            .filter(|id| u64::from_str_radix(id, 16).is_ok_and(|id| self.member(id).is_none()))
            .map(|id| format!("/0/members/{id}"))
            .collect();
        for path in stale {
            store.remove(&path);
        }
        for member in self.members() {
            let dir = format!("/0/members/{:x}", member.id);
            store.set_if_changed(
                &format!("{dir}/raftAttributes"),
                &to_json(&member.raft_attributes()),
            );
            if member.is_started() || !member.client_urls.is_empty() {
                store.set_if_changed(&format!("{dir}/attributes"), &to_json(&member.attributes()));
            }
        }
        for id in self.removed() {
            store.set_if_changed(&format!("/0/removed_members/{id:x}"), "");
        }
        if let Some(version) = self.version() {
            store.set_if_changed("/0/version", version);
        }
    }
}
