//! Entries that did not fit into the queue, or were applied before the archive could be reached, from the member's log.
//!
//! The log may end in entries that another leader's replace. Two things say which ones are final: a commit index in the
//! log covers them, or they stand before an entry that was applied: logs that agree on an entry's index and term agree
//! on everything before it.
use std::collections::VecDeque;
use std::path::Path;

use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;
use varve_wal::{RecordKind, Wal};

use super::error::ArchiveError;

/// Bytes handed over together.
const PIECE_BYTES: usize = 8 << 20;

/// Calls `take` with the entries from `first` up to the one before `applied`, in order and in pieces. Returns whether
/// the log still had them all.
///
/// # Errors
/// Those of `take`, and of reading.
pub(super) fn read(
    fs: &DynFs,
    wal: &Path,
    first: u64,
    applied: &Entry,
    take: &mut dyn FnMut(&[Entry]) -> Result<(), ArchiveError>,
) -> Result<bool, ArchiveError> {
    let unreadable = |error: varve_wal::Error| ArchiveError::Other(error.to_string());
    let start = Snapshot {
        index: first,
        ..Snapshot::default()
    };
    let log = match Wal::open_read_only(fs, wal, &start) {
        Ok(log) => log,
        Err(varve_wal::Error::NoSegment { .. }) => return Ok(false),
        Err(error) => return Err(unreadable(error)),
    };
    let mut next = first;
    let mut pending = VecDeque::new();
    let mut final_ones = Vec::new();
    let mut bytes = 0;
    for record in log.records().map_err(unreadable)? {
        let record = match record {
            Ok(record) => record,
            // The member is writing this one.
            Err(error) if error.is_repairable() => break,
            Err(error) => return Err(unreadable(error)),
        };
        let malformed = |what: &str| ArchiveError::Damaged {
            path: record.segment.to_path_buf(),
            offset: record.offset,
            what: what.to_owned(),
        };
        let committed = match record.kind {
            RecordKind::Entry => {
                let entry = Entry::decode(record.data.clone());
                let entry = entry.map_err(|_| malformed("failed to decode a WAL entry"))?;
                if entry.index < next {
                    continue;
                }
                // It replaces what an older leader had left there.
                while pending
                    .back()
                    .is_some_and(|old: &Entry| old.index >= entry.index)
                {
                    pending.pop_back();
                }
                let is_applied = (entry.index, entry.term) == (applied.index, applied.term);
                pending.push_back(entry);
                if is_applied { applied.index } else { 0 }
            }
            RecordKind::State => {
                let state = HardState::decode(record.data.clone());
                let state = state.map_err(|_| malformed("failed to decode a WAL hard state"))?;
                state.commit
            }
            _ => continue,
        };
        while let Some(entry) = pending.front() {
            if entry.index > committed || next == applied.index {
                break;
            }
            if entry.index != next {
                return Ok(false);
            }
            bytes += entry.encoded_len();
            next += 1;
            final_ones.extend(pending.pop_front());
        }
        if next == applied.index || bytes > PIECE_BYTES {
            take(&final_ones)?;
            final_ones.clear();
            bytes = 0;
        }
        if next == applied.index {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests;
