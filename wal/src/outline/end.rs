//! Tells a torn tail from a zeroed sector in the middle of a WAL, which also reads as its end.
//!
//! A crash can leave records after a hole: one write has entries and the hard state that commits them, and its sectors
//! reach the disk in any order. A Raft member syncs entries before its next write, so only a later write proves
//! corruption. Other users of an [`Appender`](crate::Appender) need not sync, so [`Wal::open`](crate::Wal::open) cannot
//! apply this rule.
use std::fmt;
use std::path::{Path, PathBuf};

use prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::{DynFs, File, OpenOptions};

use crate::error::{Error, Result};
use crate::format::RecordKind;
use crate::name::SegmentName;
use crate::records::Record;
use crate::repair::set_aside;
use crate::salvage::SegmentSalvage;

const READ_BYTES: usize = 256 << 10;

/// What follows the last readable record.
#[derive(Debug)]
pub enum End {
    /// Only zeros.
    Clean,
    /// An incomplete write, as a crash can leave it.
    Torn(Tail),
    /// Committed entries, and a later write. The WAL is corrupt, unless its writer never synced.
    Hole(Tail),
    /// A record that no crash explains, or a missing segment.
    Corrupt(Error),
}

/// The rest of the newest segment, from an unreadable record on.
#[derive(Clone, Debug)]
pub struct Tail {
    segment: PathBuf,
    offset: u64,
    records: usize,
    /// Whether it has a commit index that covers an entry which replay cannot reach.
    pub has_commit: bool,
}

impl Tail {
    /// Copies the segment to `<segment>.broken`.
    pub fn save(&self, fs: &DynFs) -> Result<()> {
        let file = fs.open(&self.segment, OpenOptions::read_only());
        set_aside(
            fs,
            &*file.map_err(Error::io("open", &self.segment))?,
            &self.segment,
        )
    }

    /// The error for a tail that has a commit index.
    pub fn error(&self) -> Error {
        Error::Malformed {
            file: self.segment.clone(),
            offset: self.offset,
            what: "it is unreadable, but committed entries follow; etcd-dump-wal --skip-corrupt reads them",
        }
    }
}

impl fmt::Display for Tail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} is torn at offset {}, as after a power failure; that record and {} readable ones after it are left out",
            self.segment.display(),
            self.offset,
            self.records
        )
    }
}

impl End {
    /// Examines the newest segment, whose records are readable up to `offset`.
    pub fn after(fs: &DynFs, segment: &Path, offset: u64) -> Result<Self> {
        let file = fs.open(segment, OpenOptions::read_only());
        if is_zero_from(&*file.map_err(Error::io("open", segment))?, offset) {
            return Ok(Self::Clean);
        }
        match Self::search(fs, segment, offset)? {
            // A running member has filled the hole by the second read.
            Self::Torn(tail) | Self::Hole(tail) if tail.has_commit => {
                Self::search(fs, segment, offset)
            }
            end => Ok(end),
        }
    }

    fn search(fs: &DynFs, segment: &Path, offset: u64) -> Result<Self> {
        let name = segment
            .file_name()
            .and_then(|name| SegmentName::parse(name.to_str()?));
        let mut last_index = name.map_or(0, |name| name.index.saturating_sub(1));
        // A leader's snapshot raises the commit index without entries.
        let mut covered = 0;
        let mut items = SegmentSalvage::open(fs, segment)?;
        loop {
            match items.next() {
                Some(Err(gap)) if gap.bytes.contains(&offset) => break,
                Some(Err(_)) => {}
                Some(Ok(record)) if record.offset < offset => match record.kind {
                    RecordKind::Entry => last_index = index_of(&record),
                    _ => covered = covered.max(index_of(&record)),
                },
                // A running member has appended since.
                _ => return Ok(Self::Clean),
            }
        }
        last_index = last_index.max(covered);

        let mut tail = Tail {
            segment: segment.to_owned(),
            offset,
            records: 0,
            has_commit: false,
        };
        // A hard state is the last record of its write. A write without entries need not be synced.
        let (mut follows_state, mut has_entry) = (false, false);
        let (mut has_written_entries, mut is_synced) = (false, false);
        for item in items {
            let Ok(record) = item else {
                follows_state = false;
                continue;
            };
            let index = index_of(&record);
            // Varve writes a snapshot record without syncing the entries before it.
            is_synced |= has_written_entries && record.kind != RecordKind::Snapshot;
            if record.kind == RecordKind::Entry {
                let previous = index.saturating_sub(1);
                is_synced |= follows_state && previous > last_index;
                // It replaces the readable entries from its index on.
                (last_index, has_entry) = (last_index.min(previous), true);
            } else if record.kind == RecordKind::State {
                tail.has_commit |= index > last_index;
                is_synced |= follows_state && tail.has_commit;
                has_written_entries = has_entry || tail.has_commit;
            }
            follows_state = record.kind == RecordKind::State;
            tail.records += 1;
        }
        Ok(if tail.has_commit && is_synced {
            Self::Hole(tail)
        } else {
            Self::Torn(tail)
        })
    }
}

/// The index of an entry or a snapshot, or the commit index of a hard state. Salvage returns only records that decode.
fn index_of(record: &Record) -> u64 {
    let data = record.data.clone();
    match record.kind {
        RecordKind::Entry => Entry::decode(data).unwrap_or_default().index,
        RecordKind::State => HardState::decode(data).unwrap_or_default().commit,
        RecordKind::Snapshot => Snapshot::decode(data).unwrap_or_default().index,
        RecordKind::Crc | RecordKind::Metadata => 0,
    }
}

/// Saves loading the segment in the common case. A read error leaves the decision to the search, which skips bad sectors.
fn is_zero_from(file: &dyn File, mut offset: u64) -> bool {
    let (mut buffer, zeros) = (vec![0; READ_BYTES], vec![0; READ_BYTES]);
    loop {
        match file.read_at(&mut buffer, offset) {
            Ok(0) => return true,
            Ok(len) if buffer[..len] == zeros[..len] => offset += len as u64,
            _ => return false,
        }
    }
}
