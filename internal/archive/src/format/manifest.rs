//! JSON documents: a timeline's manifest, a base's extra state, and the origin of a restored directory.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use varve_vfs::{DynFs, durable};

use crate::clock::millis;
use crate::error::{ArchiveError, Result};
use crate::format::position::Position;

/// The file in a restored member's directory that holds its [`Origin`].
pub(crate) const ORIGIN_FILE: &str = "archive-origin";

/// Describes a timeline. Every heartbeat repeats it, so it outlives a bucket's expiration rule.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// A random identifier that is inherited across restarts and restores.
    pub(crate) lineage: String,
    pub(crate) writer: Writer,
    pub(crate) policy: Policy,
    pub(crate) parent: Option<Parent>,
    /// The time of the first quorum confirmation.
    pub(crate) started_ms: u64,
    /// An upper bound of the commit index at that time.
    pub(crate) started_index: u64,
    /// The store's revision when the process started.
    pub(crate) started_revision: i64,
    /// The timelines that this one replaces, unless they have progressed since.
    pub(crate) supersedes: BTreeMap<String, Progress>,
    /// The timelines proven to be a prefix of this one. Kept because pruning deletes the proof.
    pub(crate) includes: BTreeMap<String, Progress>,
    /// The timelines that were ahead of this cluster's commit index, and so belong to another branch.
    #[serde(default)]
    pub(crate) excludes: BTreeSet<String>,
    pub(crate) checkpoint: Option<Checkpoint>,
    /// Identifies the key that encrypts the timeline. Varve 0.5 and earlier did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_id: Option<String>,
    /// Set if a quorum has outvoted the writer's data: the sequence number of the last base that may have that data, or 0.
    /// The verdict also covers the earlier timelines of the same data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outvoted_base: Option<u64>,
    /// The IDs of the members whose data an operator has rejected by keeping an outvoted member's.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) rejected: BTreeSet<u64>,
}

/// How far a timeline has been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) index: u64,
    pub(crate) heartbeat: u64,
}

impl Progress {
    pub(crate) fn exceeds(self, earlier: Self) -> bool {
        self.index > earlier.index || self.heartbeat > earlier.heartbeat
    }
}

/// The member that writes a timeline. None of these fields is unique across clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writer {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) name: String,
    pub(crate) token_hash: u64,
}

impl Writer {
    /// Describes a member by its IDs, its name and its initial cluster token.
    pub fn new(cluster_id: u64, member_id: u64, name: &str, token: &str) -> Self {
        Self {
            cluster_id,
            member_id,
            name: name.to_owned(),
            token_hash: xxhash_rust::xxh3::xxh3_64(token.as_bytes()),
        }
    }
}

/// Upload frequency and retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub(crate) lag_ms: u64,
    pub(crate) keep_ms: u64,
    pub(crate) max_bytes: u64,
}

impl Policy {
    /// Uploads each entry within `lag`, and retains it for `keep` unless the archive exceeds `max_bytes`.
    pub fn new(lag: Duration, keep: Duration, max_bytes: u64) -> Self {
        Self {
            lag_ms: millis(lag),
            keep_ms: millis(keep),
            max_bytes,
        }
    }

    /// The time within which a healthy writer uploads another heartbeat.
    pub(crate) fn heartbeat_timeout_ms(self) -> u64 {
        self.lag_ms.saturating_mul(3)
    }
}

/// The timeline from which another one continues or forks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Parent {
    /// The parent's name.
    pub timeline: String,
    /// The Raft index of the state from which the child started.
    pub index: u64,
    /// The revision of that state, before any bump.
    pub revision: i64,
    /// True after a restore, and false after a restart on the same data directory or a copy of it.
    pub restored: bool,
}

/// The point from which a data directory was restored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Origin {
    pub(crate) lineage: String,
    pub(crate) parent: Parent,
    /// Whether the member supersedes every other cluster's history, and not only those of its lineage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replaces_all: bool,
}

impl Origin {
    /// The origin of a directory that was restored to `position` of `source`, which is not an archive. `nonce` is random.
    pub fn outside(source: &str, position: Position, nonce: u64) -> Self {
        Self {
            lineage: format!("{nonce:016x}"),
            parent: Parent {
                timeline: source.to_owned(),
                index: position.index,
                revision: position.revision,
                restored: true,
            },
            replaces_all: false,
        }
    }

    /// Makes the member supersede whatever its archive holds when it first reads it.
    #[must_use]
    pub fn replacing_all(self, replaces_all: bool) -> Self {
        Self {
            replaces_all,
            ..self
        }
    }

    /// Stores this in the restored member's directory, where its archiver will find it.
    pub fn save(&self, fs: &DynFs, member_dir: &Path) -> Result<()> {
        let path = member_dir.join(ORIGIN_FILE);
        durable::write_file(&**fs, &path, &encode(self)?, 0o600)
            .map_err(ArchiveError::io("write", &path))
    }
}

/// A hash of the live store, for comparison with a trial restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Checkpoint {
    /// The last revision that was hashed.
    pub revision: i64,
    /// The store's compaction revision at that time.
    pub compact_revision: i64,
    /// The hash.
    pub hash: u32,
}

impl Checkpoint {
    /// Records a hash.
    pub fn new(revision: i64, compact_revision: i64, hash: u32) -> Self {
        Self {
            revision,
            compact_revision,
            hash,
        }
    }
}

/// The companion of a base snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BaseState {
    pub(crate) extra: String,
    pub(crate) checkpoint: Option<Checkpoint>,
}

#[derive(Serialize, Deserialize)]
struct Envelope<'a> {
    crc32c: u32,
    #[serde(borrow)]
    body: &'a RawValue,
}

pub(crate) fn encode(document: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::value::to_raw_value(document)
        .and_then(|body| {
            serde_json::to_vec(&Envelope {
                crc32c: crc32c::crc32c(body.get().as_bytes()),
                body: &body,
            })
        })
        .map_err(|error| ArchiveError::Other(format!("failed to encode archive metadata: {error}")))
}

pub(crate) fn decode<T: DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<T> {
    let corrupt = |what: String| ArchiveError::Damaged {
        path: path.to_owned(),
        offset: 0,
        what,
    };
    let envelope: Envelope<'_> =
        serde_json::from_slice(bytes).map_err(|error| corrupt(error.to_string()))?;
    let body = envelope.body.get();
    if crc32c::crc32c(body.as_bytes()) != envelope.crc32c {
        return Err(corrupt("checksum mismatch".to_owned()));
    }
    serde_json::from_str(body).map_err(|error| corrupt(error.to_string()))
}
