//! Reads committed entries from the member's WAL, after a restart or a queue overflow.
//!
//! The WAL can hold entries that were later overwritten. An entry is final if a recorded commit index covers it, or
//! if it precedes an entry that the member has applied.
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;

use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;
use varve_wal::{RecordKind, Wal};

/// How far before the first missing entry to start, in order to compute the fingerprint at that point.
const LOOKBACK: u64 = 64;

/// Passes the committed entries from shortly before `first` up to, but excluding, `applied` to `emit`, in order.
/// Entries that were purged or replaced by a snapshot are left out.
pub(super) fn read(
    fs: &DynFs,
    dir: &Path,
    first: u64,
    applied: &Entry,
    emit: &mut dyn FnMut(Entry) -> ControlFlow<()>,
) -> Result<(), Box<dyn std::error::Error>> {
    let open = |index| {
        Wal::open_read_only(
            fs,
            dir,
            &Snapshot {
                index,
                ..Snapshot::default()
            },
        )
    };
    let mut next = first.saturating_sub(LOOKBACK);
    let wal = match open(next).or_else(|_| open(first)) {
        Err(varve_wal::Error::NoSegment { .. }) => return Ok(()),
        wal => wal?,
    };
    let mut pending: VecDeque<Entry> = VecDeque::new();
    for record in wal.records()? {
        let record = match record {
            // The member is still writing this record.
            Err(error) if error.is_repairable() => break,
            record => record?,
        };
        let committed = match record.kind {
            RecordKind::Entry => {
                let entry = Entry::decode(record.data)?;
                pending.truncate(pending.partition_point(|old| old.index < entry.index));
                if pending
                    .back()
                    .is_some_and(|last| last.index + 1 != entry.index)
                {
                    pending.clear();
                }
                let is_applied = (entry.index, entry.term) == (applied.index, applied.term);
                pending.push_back(entry);
                if is_applied { applied.index } else { 0 }
            }
            RecordKind::State => HardState::decode(record.data)?.commit,
            RecordKind::Snapshot => {
                // A leader's snapshot replaces uncommitted entries without overwriting them.
                let snapshot = Snapshot::decode(record.data)?;
                let is_local = pending
                    .iter()
                    .any(|entry| (entry.index, entry.term) == (snapshot.index, snapshot.term));
                if !is_local
                    && pending
                        .front()
                        .is_some_and(|entry| entry.index <= snapshot.index)
                {
                    pending.clear();
                }
                continue;
            }
            _ => continue,
        };
        while let Some(entry) = pending.pop_front_if(|entry| entry.index <= committed) {
            if entry.index >= next {
                next = entry.index + 1;
                if entry.index >= applied.index || emit(entry).is_break() {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
