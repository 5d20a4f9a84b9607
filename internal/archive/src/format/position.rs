//! Identifies a point in a Raft log, across clusters and forks.
//!
//! Term and index are unique only within one history. A request is proposed only once, so two logs that hold the same
//! request at the same term and index got it from the same leader. By Raft's Log Matching property, they then agree on
//! all earlier entries. The hash of such an entry therefore identifies the whole log up to it.
use serde::{Deserialize, Serialize};
use varve_proto::raftpb::{Entry, EntryType};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::padding::pad_to_hash;
use crate::bugs::SeededBug;

/// An unknown fingerprint, which proves nothing.
pub(crate) const UNKNOWN: u64 = 0;

/// The state after a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Position {
    /// The entry's Raft index.
    pub index: u64,
    /// The entry's Raft term, or 0 if unknown.
    pub term: u64,
    /// The store's revision, or 0 if unknown.
    pub revision: i64,
    pub(crate) fingerprint: u64,
}

impl Position {
    /// The position after applying `entries`, which left the store at `revision`.
    #[must_use]
    pub fn after(self, entries: &[Entry], revision: i64) -> Self {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Self { revision, ..self };
        };
        let previous = self.fingerprint_before(first.index);
        Self {
            index: last.index,
            term: last.term,
            revision,
            fingerprint: fingerprint(previous, entries),
        }
    }

    /// Whether equality with this position proves a common history.
    pub fn has_fingerprint(self) -> bool {
        self.fingerprint != UNKNOWN
    }

    /// This position, if its entry is a request with this data.
    #[must_use]
    pub fn of_request(self, data: &[u8]) -> Self {
        let fingerprint = extend(UNKNOWN, self.term, self.index, data);
        Self {
            fingerprint,
            ..self
        }
    }

    /// The index, the term and the fingerprint.
    pub fn to_words(self) -> [u64; 3] {
        [self.index, self.term, self.fingerprint]
    }

    /// The inverse of [`to_words`](Self::to_words), with an unknown revision.
    pub fn from_words([index, term, fingerprint]: [u64; 3]) -> Self {
        Self {
            index,
            term,
            revision: 0,
            fingerprint,
        }
    }

    /// Derives the ID of a cluster restored to this position, so that members restored differently reject each other.
    pub fn cluster_id(self, configured_id: u64, revision_bump: i64) -> u64 {
        if SeededBug::ClusterIdIgnoresPoint.is_enabled() {
            return configured_id;
        }
        hash([
            configured_id,
            self.index,
            self.fingerprint,
            self.revision.cast_unsigned(),
            revision_bump.cast_unsigned(),
        ])
    }

    pub(crate) fn fingerprint_before(self, index: u64) -> u64 {
        if self.index + 1 == index {
            self.fingerprint
        } else {
            UNKNOWN
        }
    }
}

/// The fingerprint of a log after appending `entries`. Empty entries and conf changes are not unique, so they extend
/// the previous fingerprint.
pub(crate) fn fingerprint(previous: u64, entries: &[Entry]) -> u64 {
    if SeededBug::IndexIdentifiesEntry.is_enabled() {
        return entries.last().map_or(previous, |entry| entry.index);
    }
    let (previous, entries) = match entries.iter().rposition(is_request) {
        Some(at) => (UNKNOWN, &entries[at..]),
        None if previous == UNKNOWN => return UNKNOWN,
        None => (previous, entries),
    };
    entries.iter().fold(previous, |previous, entry| {
        let data = entry.data.as_deref().unwrap_or_default();
        extend(previous, entry.term, entry.index, data)
    })
}

/// Replaces the data of a request with the protobuf `message`, padded so that the entry keeps its fingerprint.
pub(crate) fn replace_request(entry: &mut Entry, message: &[u8]) {
    let seed = hash([UNKNOWN, entry.term, entry.index]);
    let original = xxh3_64_with_seed(entry.data.as_deref().unwrap_or_default(), seed);
    entry.data = Some(pad_to_hash(message, seed, original).freeze());
}

fn extend(previous: u64, term: u64, index: u64, data: &[u8]) -> u64 {
    if SeededBug::IndexIdentifiesEntry.is_enabled() {
        return index;
    }
    xxh3_64_with_seed(data, hash([previous, term, index])).max(1)
}

pub(crate) fn is_request(entry: &Entry) -> bool {
    entry.r#type == EntryType::EntryNormal as i32
        && entry.data.as_ref().is_some_and(|data| !data.is_empty())
}

fn hash<const N: usize>(numbers: [u64; N]) -> u64 {
    xxh3_64(numbers.map(u64::to_le_bytes).as_flattened())
}
