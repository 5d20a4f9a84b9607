//! The latest known version of every object of one resource, indexed by object number.

use varve_client::proto::mvccpb::KeyValue;

use super::objects::{fingerprint, number_of};
use crate::bench::keys::Random;

/// The last write to an object. The default is an object that never existed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) revision: i64,
    /// The value's fingerprint, or `None` after a deletion.
    pub(super) value: Option<u32>,
}

impl Version {
    pub(super) fn written(revision: i64, value: &[u8]) -> Self {
        let value = Some(fingerprint(value));
        Self { revision, value }
    }

    pub(super) const fn deleted(revision: i64) -> Self {
        let value = None;
        Self { revision, value }
    }

    pub(super) fn of(pair: &KeyValue) -> Self {
        Self::written(pair.mod_revision, &pair.value)
    }

    /// The key's `mod_revision` in a comparison, which is 0 for a missing key.
    pub(super) fn mod_revision(self) -> i64 {
        self.value.map_or(0, |_| self.revision)
    }
}

/// The number of live objects and an order-independent hash of their versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) count: usize,
    hash: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Table {
    versions: Vec<Version>,
    digest: Digest,
}

impl Table {
    /// A table for the object numbers below `capacity`.
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            versions: vec![Version::default(); capacity],
            digest: Digest::default(),
        }
    }

    pub(super) fn versions(&self) -> &[Version] {
        &self.versions
    }

    pub(super) const fn digest(&self) -> Digest {
        self.digest
    }

    /// The object number of a key that the store returned.
    pub(super) fn number_of(&self, key: &[u8]) -> Result<usize, String> {
        let number = number_of(key).filter(|&number| number < self.versions.len());
        number.ok_or_else(|| format!("this run did not write {}", key.escape_ascii()))
    }

    /// Stores `version` unless the table has a newer one.
    pub(super) fn update(&mut self, number: usize, version: Version) {
        let old = self.versions[number];
        if version.revision < old.revision {
            return;
        }
        self.versions[number] = version;
        let hash = |version: Version| {
            version.value.map_or(0, |value| {
                let seed = version.revision.cast_unsigned() ^ (u64::from(value) << 32);
                Random::new(Some(seed))
                    .next()
                    .wrapping_mul(2 * number as u64 + 1)
            })
        };
        self.digest.hash ^= hash(old) ^ hash(version);
        self.digest.count += usize::from(version.value.is_some());
        self.digest.count -= usize::from(old.value.is_some());
    }
}
