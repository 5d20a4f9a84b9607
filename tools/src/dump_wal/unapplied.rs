//! Finds the writes in a WAL that a database has not applied.
use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_wal::RecordKind;

use super::request::Request;
use super::tolerant::{self, Item};

/// Requests that change nothing that a restored snapshot keeps.
const IGNORED: [&str; 4] = [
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
    matches!(request, Request::Internal(_) | Request::Unknown)
        && !IGNORED.contains(&request.type_name())
}
