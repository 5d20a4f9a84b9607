//! Reads what it can from a WAL, and compares logs by content.
//!
//! Clones and restores share IDs, indexes and terms, so the comparison uses the archive's fingerprints ([`Position`]).
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use varve_archive::Position;
use varve_machine::apply::conf_change::preview;
use varve_machine::auth::credentials::is_guessable;
use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use varve_raftnode::membership::Cluster;
use varve_vfs::DynFs;
use varve_wal::outline::{Added, Outline};

/// How much of a WAL to read and keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Stops at the first entry that a leader wrote.
    Beginning,
    /// Keeps nothing about the entries.
    Snapshots,
    /// Keeps each entry's position, and the conf changes.
    Fingerprints,
    /// The same, but stops at this entry, or once the entries no longer begin at index 1.
    Prefix { index: u64, term: u64 },
}

/// The database to which a log's first entry was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    Empty,
    Restored,
    /// The WAL no longer has the beginning of the log.
    Unknown,
}

/// The readable part of a WAL.
#[derive(Debug, Default)]
pub struct LogScan {
    pub metadata: Option<Metadata>,
    pub hard_state: HardState,
    /// The last consecutive run of entries that agrees with the snapshot records.
    marks: Vec<Position>,
    /// The indexes in that run whose fingerprints could test a guess of a password, in ascending order.
    secret: Vec<u64>,
    /// The conf changes in that run.
    pub changes: Vec<Entry>,
    last_snapshot: u64,
    /// The index of the snapshot record that a restore wrote.
    pub restored_at: Option<u64>,
    /// Whether it has a snapshot without voters, which etcd writes if the database already had the initial members.
    pub began_over_data: bool,
    /// Whether its last snapshot record has no membership, as in etcd 3.4.
    pub(super) needs_snap_file: bool,
    /// Whether it has an entry or a snapshot from an elected leader.
    pub has_run: bool,
    /// The forced start's bump that the run continues, if the WAL has the whole history before it.
    pub bumped: Option<Bumped>,
}

/// The index without an entry that a forced start's bump takes.
#[derive(Clone, Copy, Debug)]
pub struct Bumped {
    pub index: u64,
    /// The history's first request, if it precedes the bump.
    pub first_request: Option<Position>,
}

/// The result of [`LogScan::compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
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
    pub fn read(fs: &DynFs, dir: &Path, depth: Depth) -> Result<Self, varve_wal::Error> {
        let mut scan = Self::default();
        let outline = Outline::scan(fs, dir, |outline, added| {
            if added.breaks_run {
                scan.bumped = scan.bump_before(outline, &added);
            }
            scan.keep(added, depth);
            match depth {
                Depth::Beginning => outline.has_run,
                Depth::Prefix { index, term } => {
                    outline.run().start > 1 || outline.term_at(index) == Some(term)
                }
                _ => false,
            }
        })?;
        let taken = || outline.snapshots.iter().filter(|it| it.index > 0);
        let mut states = taken().flat_map(|it| &it.conf_state);
        Ok(Self {
            last_snapshot: outline
                .valid_snapshots()
                .map(|it| it.index)
                .fold(0, u64::max),
            restored_at: outline.restored_at(),
            began_over_data: states.any(|state| state.voters.is_empty()),
            needs_snap_file: taken()
                .next_back()
                .is_some_and(|it| it.conf_state.is_none()),
            has_run: outline.has_run,
            hard_state: outline.state,
            metadata: outline.has_metadata.then_some(outline.metadata),
            ..scan
        })
    }

    pub fn origin(&self) -> Origin {
        if self.restored_at.is_some() {
            Origin::Restored
        } else if self.first_index() == Some(1) {
            Origin::Empty
        } else {
            Origin::Unknown
        }
    }

    pub fn first_index(&self) -> Option<u64> {
        Some(self.marks.first()?.index)
    }

    /// The index of the last snapshot record that has taken effect, or 0.
    pub fn last_snapshot(&self) -> u64 {
        self.last_snapshot
    }

    pub fn last_index(&self) -> u64 {
        let last = self.marks.last().map_or(0, |mark| mark.index);
        last.max(self.hard_state.commit)
    }

    /// Whether it has all entries after index `from`, up to index `to`.
    pub fn covers(&self, from: u64, to: u64) -> bool {
        from >= to || self.position(from + 1).is_some() && self.position(to).is_some()
    }

    fn position(&self, index: u64) -> Option<usize> {
        let offset = index.checked_sub(self.first_index()?)?;
        usize::try_from(offset)
            .ok()
            .filter(|offset| *offset < self.marks.len())
    }

    pub fn at(&self, index: u64) -> Option<Position> {
        Some(self.marks[self.position(index)?])
    }

    /// Like [`at`](Self::at), for a caller without credentials. A fingerprint that could reveal a password is unknown.
    pub fn public_at(&self, index: u64) -> Option<Position> {
        let position = self.at(index)?;
        Some(match self.secret.binary_search(&index) {
            Ok(_) => Position::from_words([index, position.term, 0]),
            Err(_) => position,
        })
    }

    /// Whether `entry` is the log's entry at its index, and not one that was overwritten.
    pub(crate) fn has(&self, entry: &Entry) -> bool {
        if let Ok(at) = self
            .changes
            .binary_search_by_key(&entry.index, |change| change.index)
        {
            return self.changes[at] == *entry;
        }
        self.at(entry.index)
            .is_some_and(|own| own.term == entry.term)
    }

    /// Compares this log with a position in another member's. Both must have committed its index.
    pub fn compare(&self, theirs: Position) -> Overlap {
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
    pub fn terms(&self) -> Vec<(u64, u64)> {
        let runs = self.marks.chunk_by(|a, b| a.term == b.term);
        runs.map(|run| (run[0].index, run[0].term)).collect()
    }

    /// Whether a conf change after the index `applied` could allow a quorum without the voter `id`.
    pub fn may_bypass(&self, id: u64, applied: u64) -> bool {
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

    /// The members after the conf changes that follow `indexes.start`, up to and including `indexes.end`. It ignores the
    /// learner limit, so the result is only good for finding peers.
    pub(crate) fn members_after(&self, members: Cluster, indexes: Range<u64>) -> Cluster {
        let count = |index| self.changes.partition_point(|entry| entry.index <= index);
        let changes = self.changes.get(count(indexes.start)..count(indexes.end));
        preview(members, changes.unwrap_or_default(), None)
    }

    /// The value of `bumped` after a record that ends the run.
    fn bump_before(&self, outline: &Outline, added: &Added) -> Option<Bumped> {
        let index = match &added.entry {
            Some(entry) => entry.index.saturating_sub(1),
            None => outline.snapshots.last()?.index,
        };
        let Some(first) = self.first_index() else {
            return self.bumped.filter(|it| it.index == index);
        };
        let last = self.changes.last().filter(|it| it.index + 1 == index)?;
        let change = ConfChange::decode(last.data.clone()?).ok()?;
        // Only the removals before a bump have a context.
        let is_bump = change.r#type() == ConfChangeType::ConfChangeRemoveNode
            && change.context.is_some_and(|context| !context.is_empty());
        let start = self.bumped.map(|it| it.index).or(outline.restored_at());
        let request = self.marks.iter().copied().find(|it| it.has_fingerprint());
        (is_bump && first - 1 <= start.unwrap_or(0)).then(|| Bumped {
            index,
            first_request: self.bumped.and_then(|it| it.first_request).or(request),
        })
    }

    fn keep(&mut self, added: Added, depth: Depth) {
        while self.marks.pop_if(|old| added.discards(old.index)).is_some() {}
        while self.secret.pop_if(|old| added.discards(*old)).is_some() {}
        while self
            .changes
            .pop_if(|old| added.discards(old.index))
            .is_some()
        {}
        let Some(entry) = added.entry.filter(|_| depth != Depth::Snapshots) else {
            return;
        };
        let is_secret = match entry.data.as_deref() {
            Some(data @ [_, ..]) if entry.r#type() == EntryType::EntryNormal => is_guessable(data),
            // The fingerprint of any other entry extends the previous one.
            _ => self
                .secret
                .last()
                .is_some_and(|last| last + 1 == entry.index),
        };
        self.secret.extend(is_secret.then_some(entry.index));
        if entry.r#type() != EntryType::EntryNormal {
            // The entry shares a large buffer with its neighbors.
            let data = entry.data.as_deref().map(Bytes::copy_from_slice);
            self.changes.push(Entry { data, ..entry });
        }
        let previous = self.marks.last().copied().unwrap_or_default();
        self.marks
            .push(previous.after(std::slice::from_ref(&entry), 0));
    }
}
