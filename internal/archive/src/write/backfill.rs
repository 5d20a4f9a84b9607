//! Reads committed entries from the member's WAL, after a restart or a queue overflow.
//!
//! The WAL can hold entries that were later overwritten. An entry is final if a recorded commit index covers it, or
//! if it precedes an entry that the member has applied.
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;

use varve_proto::raftpb::Entry;
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;
use varve_wal::outline::Outline;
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
    let (mut outline, mut pending) = (Outline::default(), VecDeque::<Entry>::new());
    for record in wal.records()? {
        let record = match record {
            // The member is still writing this record.
            Err(error) if error.is_repairable() => break,
            record => record?,
        };
        let added = outline.add(&record)?;
        while pending
            .pop_back_if(|old| added.discards(old.index))
            .is_some()
        {}
        let committed = match added.entry {
            Some(entry) => {
                let is_applied = (entry.index, entry.term) == (applied.index, applied.term);
                pending.push_back(entry);
                if is_applied { applied.index } else { 0 }
            }
            None if record.kind == RecordKind::State => outline.state.commit,
            None => continue,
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
