//! Reduces the rows of the `key` bucket to the newest one of each key.
use std::collections::BTreeMap;

use varve_mvcc::Revision;

use super::readable::Row;

/// A summary of each key's newest row. Rows may be added in any order.
#[derive(Debug)]
pub(crate) struct Latest<T> {
    /// The summary is `None` for a tombstone.
    keys: BTreeMap<Vec<u8>, (Revision, Option<T>)>,
}

impl<T> Default for Latest<T> {
    fn default() -> Self {
        Self {
            keys: BTreeMap::new(),
        }
    }
}

impl<T> Latest<T> {
    pub(crate) fn add(&mut self, row: &Row, summarize: impl FnOnce() -> T) {
        if row.is_placeholder() {
            return;
        }
        let revision = row.key.revision;
        let entry = || (revision, (!row.key.tombstone).then(summarize));
        match self.keys.get_mut(&row.kv.key[..]) {
            Some(known) if known.0 > revision => {}
            Some(known) => *known = entry(),
            None => drop(self.keys.insert(row.kv.key.to_vec(), entry())),
        }
    }

    /// Every key with its newest revision, including deleted keys, in key order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&[u8], Revision, Option<&T>)> {
        let keys = self.keys.iter();
        keys.map(|(key, (revision, summary))| (&key[..], *revision, summary.as_ref()))
    }

    /// The keys that are not deleted, in key order.
    pub(crate) fn live(&self) -> impl Iterator<Item = (&[u8], &T)> {
        self.all()
            .filter_map(|(key, _, summary)| Some((key, summary?)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&T> {
        self.keys.get(key)?.1.as_ref()
    }
}
