//! Finds the writes in a WAL that a database has not applied.
use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_state::directory::read_only::ReadOnlyFs;
use varve_vfs::OpenOptions;
use varve_wal::{RecordKind, Wal};

use super::request::Request;
use super::tolerant::{self, Item};
use super::tree::Value;

/// The zeros that distinguish the end of a WAL from a few zeroed sectors.
const TAIL_BYTES: usize = 256 << 10;

/// Requests that change nothing that a restored snapshot keeps.
const IGNORED: [&str; 9] = [
    "auth_role_get",
    "auth_role_list",
    "auth_status",
    "auth_user_get",
    "auth_user_list",
    "authenticate",
    "cluster_member_attr_set",
    "cluster_version_set",
    "range",
];

/// What a WAL holds after a database's consistent index.
#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// Entries with a v3 request. They may be uncommitted, because the commit index is not synced.
    pub(crate) requests: BTreeSet<u64>,
    /// The highest index up to which a snapshot or a purge has replaced the entries.
    pub(crate) compacted: u64,
    /// The highest index that the WAL mentions.
    pub(crate) last: u64,
    /// A gap that may hide later entries.
    pub(crate) gap: Option<String>,
}

impl Unapplied {
    /// Whether the WAL is intact and has no write after `applied`. This common case does not need [`Self::read`],
    /// which loads a whole preallocated segment.
    pub(crate) fn is_empty(dir: &Path, applied: u64) -> Result<bool> {
        let (fs, segments) = (ReadOnlyFs::real(), tolerant::segments(dir, applied)?);
        let [segment] = &segments[..] else {
            return Ok(false);
        };
        let (mut end, mut has_applied, mut is_ahead) = (0, false, false);
        for record in Wal::open_segment_read_only(&fs, segment)?.records()? {
            let record = record?;
            end = record.offset + record.frame_bytes;
            if record.kind == RecordKind::Entry {
                let entry = Entry::decode(record.data)?;
                has_applied |= entry.index == applied;
                is_ahead |= entry.index > applied && is_write(&entry);
            } else if record.kind == RecordKind::Snapshot {
                is_ahead |= Snapshot::decode(record.data)?.index > applied;
            }
        }
        let mut tail = vec![0; TAIL_BYTES];
        fs.open(segment, OpenOptions::read_only())?
            .read_exact_at(&mut tail, end)?;
        Ok(has_applied && !is_ahead && tail.iter().all(|byte| *byte == 0))
    }

    pub(crate) fn read(dir: &Path, applied: u64) -> Result<Self> {
        let mut this = Self::default();
        let (mut commit, mut last_entry) = (0, 0);
        tolerant::read_dir(dir, applied.saturating_sub(1), &mut |item| {
            let record = match item {
                Item::Record(record) => record,
                Item::Gap(gap) => {
                    if gap.next_index().is_none_or(|next| next - 1 > applied) {
                        this.gap.get_or_insert_with(|| gap.to_string());
                    }
                    return Ok(());
                }
            };
            match record.kind {
                RecordKind::Entry => {
                    let entry = Entry::decode(record.data)?;
                    if last_entry == 0 {
                        this.compacted = this.compacted.max(entry.index - 1);
                    }
                    last_entry = entry.index;
                    // An entry replaces all entries from its index on.
                    drop(this.requests.split_off(&entry.index));
                    if entry.index > applied && is_write(&entry) {
                        this.requests.insert(entry.index);
                    }
                }
                RecordKind::Snapshot => {
                    this.compacted = this.compacted.max(Snapshot::decode(record.data)?.index);
                }
                RecordKind::State => commit = HardState::decode(record.data)?.commit,
                RecordKind::Crc | RecordKind::Metadata => {}
            }
            Ok(())
        })?;
        this.last = last_entry.max(this.compacted);
        if commit > this.last.max(applied) {
            let last = this.last;
            this.gap = Some(format!(
                "it ends at index {last}, but the commit index is {commit}"
            ));
        }
        Ok(this)
    }
}

fn is_write(entry: &Entry) -> bool {
    let request = Request::of(entry);
    // Listing the alarms is action 0.
    if let Request::Internal(tree) = &request
        && let Some(Value::Message(alarm)) = tree.get("alarm")
    {
        return matches!(alarm.get("action"), Some(Value::Enum(1.., _)));
    }
    matches!(request, Request::Internal(_) | Request::Unknown)
        && !IGNORED.contains(&request.type_name())
}
