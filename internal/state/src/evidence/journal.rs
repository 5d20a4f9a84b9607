//! The file `member/repair`. It exists from a finding until the member serves again, and applies only to the WAL that
//! it was written for.
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use varve_machine::StartError;
use varve_proto::raftpb::Snapshot;
use varve_vfs::{DynFs, durable};

use super::local::Finding;
use super::wal_scan::LogScan;
use crate::layout::{DataDir, unusable};
use crate::side_file::{Contents, SideFile};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Damage {
    Database,
    Log,
}

/// Where a new database came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repaired {
    #[serde(rename = "repair_from_peer")]
    Peer,
    #[serde(rename = "repair_from_wal")]
    Wal,
    #[serde(rename = "repair_from_archive")]
    Archive,
}

/// Identifies a WAL. A rolled-back or restored copy has the same IDs, but another end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    member_id: u64,
    cluster_id: u64,
    last_index: u64,
}

impl Owner {
    pub fn of(scan: &LogScan) -> Option<Self> {
        let metadata = scan.metadata.as_ref()?;
        Some(Self {
            member_id: metadata.node_id,
            cluster_id: metadata.cluster_id,
            last_index: scan.last_index(),
        })
    }
}

/// A complete and durable replacement for the database, in bbolt's format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    /// The index of its last entry.
    pub index: u64,
    /// The Raft snapshot that came with it from a peer. Without one, it was built in the scratch directory.
    #[serde(with = "encoded")]
    pub snapshot: Option<Snapshot>,
}

impl Image {
    pub fn received(snapshot: Snapshot) -> Self {
        Self {
            index: snapshot.metadata.index,
            snapshot: Some(snapshot),
        }
    }
}

/// The cluster ID and the revision that a restored member takes over from one that was restored from the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    pub cluster_id: u64,
    pub revision: i64,
    pub old_revision: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Journal {
    /// Whether the file did not parse. It then counts as empty, so the member runs until it detects the damage again.
    #[serde(skip)]
    pub is_corrupt: bool,

    /// What the last run found. The next start verifies it.
    pub pending: Option<Damage>,
    pub cause: String,
    /// The WAL at the time of the finding. Older releases do not record it.
    pub owner: Option<Owner>,
    pub is_outvoted: bool,
    pub is_replaced: bool,
    /// The leader of a second cluster that stopped the member.
    pub other_leader: Option<u64>,
    /// Whether an operator has confirmed that the database is lost, and that this WAL is the member's latest.
    pub is_approved: bool,
    /// The commit index of the leader that found entries missing.
    pub lost_index: u64,
    /// The index up to which the WAL was synced and committed.
    pub durable_index: u64,
    /// Whether the run had already used `--force-new-cluster`.
    pub was_forced: bool,

    /// Whether an empty member has joined a restored cluster. It has the IDs that a bootstrap would give it.
    pub has_joined: bool,
    /// The cluster that `varve recover --follow` has told this empty member to join, through `peer_urls`.
    pub follows: Option<u64>,
    /// The name of the directories to which that command moved its files. They are its data until it has joined.
    pub moved_to: Option<String>,
    /// Set while a restored member rewrites its files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopting: Option<Adoption>,

    /// The replacement of the database, from the time that it is durable until it is installed.
    pub installing: Option<Image>,
    /// Whether the cluster has replaced the member `lost_id`, and its files are being moved aside.
    pub abandoning: bool,
    /// The applied index of a database that was replaced with the other voter's.
    pub replaced_index: u64,
    pub completed: Option<Repaired>,
    pub uses_lsm: bool,
    /// Restarts and repairs since the member was last ready, or last gave up.
    pub attempts: u32,
    /// The first set of files that was moved aside since then.
    pub first_quarantine: Option<u64>,

    /// What a member that has given up its WAL needs to finish its rejoin.
    pub peer_urls: BTreeSet<String>,
    pub had_log: bool,
    pub lost_id: Option<u64>,
    pub cluster_id: Option<u64>,
    /// A hash of `--initial-cluster-token`. With another token, `peer_urls` and `cluster_id` are void.
    pub token: Option<u64>,
}

impl Journal {
    pub fn read(fs: &DynFs, dir: &DataDir) -> Result<Self, StartError> {
        let contents = SideFile::JOURNAL.read(fs, dir)?;
        Ok(Self {
            is_corrupt: matches!(contents, Contents::Lost),
            ..contents.found().unwrap_or_default()
        })
    }

    pub fn write(&self, fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        let member = dir.member();
        durable::create_dir_all(&**fs, &member, 0o700).map_err(unusable(&member))?;
        SideFile::JOURNAL.write(fs, dir, self)
    }

    /// Whether it has a finding about this WAL.
    pub(super) fn is_about(&self, scan: &LogScan) -> bool {
        let found = Owner::of(scan);
        self.pending.is_some() && found.is_some() && (self.owner.is_none() || self.owner == found)
    }

    pub(super) fn finding(&self, scan: &LogScan) -> Finding {
        match self.pending.filter(|_| self.is_about(scan)) {
            Some(Damage::Log) if self.is_replaced => Finding::Replaced,
            Some(Damage::Log) => Finding::LostEntries,
            Some(Damage::Database) if self.is_outvoted => Finding::Outvoted,
            Some(Damage::Database) => Finding::Corruption,
            None => Finding::None,
        }
    }

    /// Whether the WAL has the IDs that this journal was written for, wherever it ends now.
    pub fn is_for_member(&self, scan: &LogScan) -> bool {
        let ids = |owner: Owner| (owner.member_id, owner.cluster_id);
        Owner::of(scan).is_some_and(|found| self.owner.is_none_or(|owner| ids(owner) == ids(found)))
    }

    /// The last run's finding.
    pub fn error(&self) -> Option<StartError> {
        let cause = self.cause.clone();
        Some(match self.pending? {
            Damage::Database => StartError::Damaged(cause),
            Damage::Log => StartError::LogLost(cause),
        })
    }

    /// The finding was refuted or repaired.
    pub fn close_finding(&mut self) {
        (self.pending, self.installing) = (None, None);
        (self.abandoning, self.is_approved) = (false, false);
    }
}

/// Stores a snapshot as base64 of its protobuf encoding.
mod encoded {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use varve_proto::prost::Message as _;
    use varve_proto::raftpb::Snapshot;

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(
        snapshot: &Option<Snapshot>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let encode = |snapshot: &Snapshot| STANDARD.encode(snapshot.encode_to_vec());
        snapshot.as_ref().map(encode).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Snapshot>, D::Error> {
        let decode = |text: String| {
            let bytes = STANDARD.decode(text).map_err(D::Error::custom)?;
            Snapshot::decode(&bytes[..]).map_err(D::Error::custom)
        };
        Option::deserialize(deserializer)?.map(decode).transpose()
    }
}

#[cfg(all(test, unix))]
mod tests;
