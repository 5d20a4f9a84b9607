//! Looks for committed entries after the apparent end of a WAL, because a zeroed sector reads as that end.
//!
//! A crash can leave the same picture: one write has entries and the hard state that commits them, and its sectors
//! reach the disk in any order. A member syncs entries before its next write, so only a later write proves corruption.
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;
use varve_wal::{Gap, Record, RecordKind, SegmentName, SegmentSalvage};

/// Committed entries after an unreadable record.
#[derive(Debug)]
pub(super) struct Hidden {
    pub(super) description: String,
    /// Whether they were synced, so that a crash cannot be the cause.
    pub(super) is_corruption: bool,
}

/// The end of the readable records.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The data of the newest entry record.
    entry: Option<Bytes>,
    /// The highest snapshot index. A leader's snapshot raises the commit index without entries.
    snapshot: u64,
}

impl Tail {
    pub(super) fn add(&mut self, record: &Record) {
        if record.kind == RecordKind::Entry {
            self.entry = Some(record.data.clone());
        } else if record.kind == RecordKind::Snapshot
            && let Ok(snapshot) = Snapshot::decode(record.data.clone())
        {
            self.snapshot = self.snapshot.max(snapshot.index);
        }
    }

    /// Searches the newest segment.
    pub(super) fn hidden(&self, fs: &DynFs, name: SegmentName, segment: &Path) -> Option<Hidden> {
        let entry = self.entry.clone().and_then(|data| Entry::decode(data).ok());
        let last_index = entry.map_or(name.index.saturating_sub(1), |entry| entry.index);
        let find = || {
            let items = SegmentSalvage::open(fs, segment).ok()?;
            find_commit(items, last_index.max(self.snapshot))
        };
        // A running member has filled the gap by the second read.
        let (first_offset, _) = find()?;
        let (offset, is_corruption) = find().filter(|(offset, _)| *offset == first_offset)?;
        Some(Hidden {
            description: format!(
                "committed entries follow the unreadable record at {}:{offset}; \
                 etcd-dump-wal --skip-corrupt reads them",
                segment.display()
            ),
            is_corruption,
        })
    }
}

/// If a commit index that covers an entry after the first gap follows that gap, returns the gap's offset, and whether a
/// later write shows that the gap was synced. `last_index` is that of the last readable entry.
fn find_commit(mut items: SegmentSalvage, mut last_index: u64) -> Option<(u64, bool)> {
    let Gap { bytes, .. } = items.find_map(Result::err)?;
    let (mut follows_state, mut has_entry, mut is_synced) = (false, false, false);
    while let Some(item) = items.next() {
        let record = item.ok();
        let data_of = |kind: RecordKind| {
            let found = record.as_ref().filter(|it| it.kind == kind);
            found.map(|it| it.data.clone())
        };
        if let Some(entry) = data_of(RecordKind::Entry).and_then(|data| Entry::decode(data).ok()) {
            // It replaces the readable entries from its index on.
            last_index = last_index.min(entry.index.saturating_sub(1));
            has_entry = true;
        }
        let state = data_of(RecordKind::State).and_then(|data| HardState::decode(data).ok());
        // A hard state is the last record of its write.
        if state.is_some_and(|state| state.commit > last_index) {
            let is_corruption = is_synced || follows_state || items.next().is_some();
            return Some((bytes.start, is_corruption));
        }
        follows_state = state.is_some();
        is_synced |= follows_state && has_entry;
    }
    None
}
