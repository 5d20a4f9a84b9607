//! Reads what it can from a WAL, and compares two members' logs by content (`docs/adr/0019-fault-tolerance.md`).
//!
//! Clones and restores share IDs, indexes and terms, so the comparison uses the archive's fingerprints ([`Position`]).
use std::path::Path;

use varve_archive::Position;
use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use varve_proto::walpb;
use varve_raftnode::Node;
use varve_raftnode::membership::{Cluster, member_id};
use varve_vfs::DynFs;
use varve_wal::{Record, RecordKind, Wal};

use crate::peers::routes::{History, Origin};

/// A restore writes its snapshot in this term. Every leader has a later one.
pub(crate) const FIRST_TERM: u64 = 1;

/// How much of a WAL to read and keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Stops at the first entry that a leader wrote.
    Beginning,
    Fingerprints,
    Entries,
}

/// The readable part of a WAL.
#[derive(Debug, Default)]
pub(crate) struct LogScan {
    pub(crate) metadata: Option<Metadata>,
    pub(crate) hard_state: HardState,
    /// The last consecutive run of entries that agrees with the snapshot records.
    marks: Vec<Position>,
    /// The same run, with [`Depth::Entries`].
    pub(crate) entries: Vec<Entry>,
    /// The conf changes in that run.
    changes: Vec<Entry>,
    is_restored: bool,
    /// Whether it has a snapshot without voters, which etcd writes if the database already had the initial members.
    pub(crate) began_over_data: bool,
    /// Whether it has an entry or a snapshot from an elected leader.
    pub(crate) has_run: bool,
}

/// The result of [`LogScan::compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// The logs are equal up to this index.
    EqualTo(u64),
    Different,
    /// One of the logs lacks the entries.
    None,
}

impl LogScan {
    /// Reads up to the first corrupt record.
    ///
    /// # Errors
    /// An I/O error, which says nothing about the WAL's contents.
    pub(crate) fn read(fs: &DynFs, dir: &Path, depth: Depth) -> Result<Self, varve_wal::Error> {
        let mut scan = Self::default();
        let mut read = || {
            for record in Wal::open_all_read_only(fs, dir)?.records()? {
                scan.add(record?, depth);
                if depth == Depth::Beginning && scan.has_run {
                    break;
                }
            }
            Ok(())
        };
        match read() {
            Err(error @ (varve_wal::Error::Io { .. } | varve_wal::Error::IoAt { .. })) => {
                Err(error)
            }
            _ => Ok(scan),
        }
    }

    pub(crate) fn origin(&self) -> Origin {
        if self.is_restored {
            Origin::Restored
        } else if self.marks.first().is_some_and(|first| first.index == 1) {
            Origin::Empty
        } else {
            Origin::Unknown
        }
    }

    pub(crate) fn last_index(&self) -> u64 {
        let last = self.marks.last().map_or(0, |mark| mark.index);
        last.max(self.hard_state.commit)
    }

    /// Whether it has all entries after index `from`, up to index `to`.
    pub(crate) fn covers(&self, from: u64, to: u64) -> bool {
        from >= to || self.position(from + 1).is_some() && self.position(to).is_some()
    }

    fn position(&self, index: u64) -> Option<usize> {
        let offset = index.checked_sub(self.marks.first()?.index)?;
        usize::try_from(offset)
            .ok()
            .filter(|offset| *offset < self.marks.len())
    }

    pub(crate) fn at(&self, index: u64) -> Option<Position> {
        Some(self.marks[self.position(index)?])
    }

    /// Compares this log with a position in another member's. Both must have committed its index.
    pub(crate) fn compare(&self, theirs: Position) -> Overlap {
        match self.at(theirs.index) {
            Some(own) if own.term != theirs.term => Overlap::Different,
            Some(own) if own.has_fingerprint() && theirs.has_fingerprint() => {
                if own == theirs {
                    Overlap::EqualTo(own.index)
                } else {
                    Overlap::Different
                }
            }
            _ => Overlap::None,
        }
    }

    /// The first index of each term, with that term.
    fn terms(&self) -> Vec<(u64, u64)> {
        let runs = self.marks.chunk_by(|a, b| a.term == b.term);
        runs.map(|run| (run[0].index, run[0].term)).collect()
    }

    /// Whether a conf change after the index `applied` could allow a quorum without the voter `id`.
    fn may_bypass(&self, id: u64, applied: u64) -> bool {
        let mut pending = self.changes.iter().filter(|entry| entry.index > applied);
        pending.any(|entry| {
            let change = ConfChange::decode(entry.data.clone().unwrap_or_default()).ok();
            let change = change.filter(|_| entry.r#type() == EntryType::EntryConfChange);
            change.is_none_or(|change| match change.r#type() {
                ConfChangeType::ConfChangeAddNode => true,
                ConfChangeType::ConfChangeUpdateNode => false,
                _ => change.node_id == id,
            })
        })
    }

    fn add(&mut self, record: Record, depth: Depth) -> Option<()> {
        match record.kind {
            RecordKind::Metadata => self.metadata = Metadata::decode(record.data).ok(),
            RecordKind::State => self.hard_state = HardState::decode(record.data).ok()?,
            RecordKind::Entry => {
                let entry = Entry::decode(record.data).ok()?;
                let previous = self.position(entry.index.saturating_sub(1));
                self.truncate(previous.map_or(0, |previous| previous + 1));
                self.has_run |= entry.term > FIRST_TERM;
                if entry.r#type() != EntryType::EntryNormal {
                    self.changes.push(entry.clone());
                }
                let previous = self.marks.last().copied().unwrap_or_default();
                self.marks
                    .push(previous.after(std::slice::from_ref(&entry), 0));
                self.entries
                    .extend((depth == Depth::Entries).then_some(entry));
            }
            RecordKind::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data).ok()?;
                self.is_restored |= snapshot.term == FIRST_TERM;
                self.has_run |= snapshot.term > FIRST_TERM;
                let state = snapshot.conf_state.as_ref();
                self.began_over_data |=
                    snapshot.index > 0 && state.is_some_and(|state| state.voters.is_empty());
                // A snapshot from the leader supersedes entries that were never committed.
                let covered = self.marks.partition_point(|m| m.index <= snapshot.index);
                if self.marks[..covered]
                    .last()
                    .is_some_and(|last| (last.index, last.term) != (snapshot.index, snapshot.term))
                {
                    self.truncate(0);
                }
            }
            RecordKind::Crc => {}
        }
        Some(())
    }

    fn truncate(&mut self, len: usize) {
        self.marks.truncate(len);
        self.entries.truncate(len);
        let last = self.marks.last().map_or(0, |mark| mark.index);
        self.changes
            .truncate(self.changes.partition_point(|change| change.index <= last));
    }
}

/// Applies the conf changes after `indexes.start`, up to and including `indexes.end`. It ignores the learner limit,
/// so the result is exact only for the initial members, and otherwise only good for finding peers.
pub(crate) fn follow(
    mut members: Cluster,
    entries: &[Entry],
    indexes: std::ops::Range<u64>,
) -> Cluster {
    members.max_learners = usize::MAX;
    let changes = entries
        .iter()
        .filter(|entry| indexes.start < entry.index && entry.index <= indexes.end)
        .filter(|entry| entry.r#type() == EntryType::EntryConfChange)
        .filter_map(|entry| ConfChange::decode(entry.data.clone()?).ok());
    for change in changes {
        // The entry that added a removed member may have been purged.
        if members.apply(&change).is_err()
            && change.r#type() == ConfChangeType::ConfChangeRemoveNode
        {
            members.restore_removed(change.node_id);
        }
    }
    members
}

pub(crate) fn token_hash(token: &str) -> u64 {
    member_id(&[], token, None)
}

/// A running member's response to a member whose log is committed up to `commit`. Reads the WAL.
pub(crate) fn report(
    (fs, wal): (&DynFs, &Path),
    node: &Node,
    (cluster, token): (impl FnOnce() -> Cluster, &str),
    commit: u64,
    is_current: bool,
) -> Result<History, varve_wal::Error> {
    // Past the durable index, the WAL can still hold entries that were replaced.
    let committed = node.published().durable().get();
    // In this order, the membership has every change up to the index.
    let (applied, cluster) = (node.published().applied().get(), cluster());
    let is_voter = cluster.voters().any(|voter| voter.id == cluster.local_id);
    let is_one_of_two = is_voter && cluster.voters().count() == 2;
    let depth = if commit == 0 && !is_one_of_two {
        Depth::Beginning
    } else {
        Depth::Fingerprints
    };
    let scan = LogScan::read(fs, wal, depth)?;
    Ok(History {
        anchor: scan.at(commit.min(committed)),
        committed,
        last_index: scan.last_index().max(committed),
        origin: scan.origin(),
        is_current,
        token: token_hash(token),
        members: cluster.members().cloned().collect(),
        removed: cluster.removed().collect(),
        is_one_of_two: is_one_of_two && !scan.may_bypass(cluster.local_id, applied),
        terms: if is_one_of_two {
            scan.terms()
        } else {
            Vec::new()
        },
    })
}
