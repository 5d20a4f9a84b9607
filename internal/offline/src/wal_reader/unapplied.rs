//! Finds the writes in a WAL that a database has not applied.
use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use varve_proto::raftpb::Entry;
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::OpenOptions;
use varve_wal::Wal;
use varve_wal::outline::{Added, Outline};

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
    /// Whether one of them, or an entry that was overwritten, enables authentication.
    pub(crate) enables_auth: bool,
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
        let (mut this, mut outline, mut end) = (Self::default(), Outline::default(), 0);
        for record in Wal::open_segment_read_only(&fs, segment)?.records()? {
            let record = record?;
            end = record.offset + record.frame_bytes;
            this.add(&outline.add(&record)?, applied);
        }
        let mut tail = vec![0; TAIL_BYTES];
        fs.open(segment, OpenOptions::read_only())?
            .read_exact_at(&mut tail, end)?;
        Ok(outline.term_at(applied).is_some()
            && this.requests.is_empty()
            && outline.snapshot_index() <= applied
            && tail.iter().all(|byte| *byte == 0))
    }

    fn add(&mut self, added: &Added, applied: u64) {
        while self
            .requests
            .last()
            .is_some_and(|old| added.overwrites(*old))
        {
            self.requests.pop_last();
        }
        let write = added
            .entry
            .iter()
            .filter(|entry| entry.index > applied && is_write(entry));
        for entry in write {
            self.requests.insert(entry.index);
            self.enables_auth |= Request::of(entry).type_name() == "auth_enable";
        }
    }

    pub(crate) fn read(dir: &Path, applied: u64) -> Result<Self> {
        let mut this = Self::default();
        let mut outline = Outline::default();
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
            this.add(&outline.add(&record)?, applied);
            Ok(())
        })?;
        let purged = outline.spans().first().map_or(0, |span| span.first - 1);
        this.compacted = outline.snapshot_index().max(purged);
        this.last = outline.last_index().max(this.compacted);
        let commit = outline.state.commit;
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
