//! Reads what it can from a WAL and snapshots that may be damaged.
use std::collections::BTreeSet;

use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use varve_proto::walpb;
use varve_raftnode::membership::{Cluster, Member};
use varve_snap::{SnapName, Snapshotter};
use varve_state::data_dir::DataDir;
use varve_vfs::DynFs;
use varve_wal::{Record, RecordKind, Wal};

#[derive(Debug, Default)]
pub(crate) struct LogScan {
    pub(super) metadata: Option<Metadata>,
    /// The last consecutive run of entries that agrees with the snapshot records.
    pub(super) entries: Vec<Entry>,
    /// Whether the cluster began with a restored database, which its WAL does not contain.
    pub(crate) is_restored: bool,
    /// The peer URLs of current and former members.
    pub(super) peer_urls: BTreeSet<String>,
    /// The membership in the newest readable snapshot.
    cluster: Option<Cluster>,
}

impl LogScan {
    pub(crate) fn read(fs: &DynFs, dir: &DataDir) -> Self {
        let mut scan = Self::default();
        if let Ok(records) = Wal::open_all_read_only(fs, &dir.wal).and_then(|wal| wal.records()) {
            for record in records.map_while(Result::ok) {
                scan.add(record);
            }
        }
        let snapshotter = Snapshotter::new(fs.clone(), &dir.snap);
        let mut names = fs.read_dir(&dir.snap).unwrap_or_default();
        names.sort_unstable();
        let newest = names
            .iter()
            .rev()
            .filter(|name| SnapName::parse(name).is_some())
            .find_map(|name| {
                let data = snapshotter.read(&dir.snap.join(name)).ok()?.data?;
                Cluster::from_v2(&varve_v2store::Store::from_json(&data).ok()?, 0, 0).ok()
            });
        scan.peer_urls.extend(
            newest
                .iter()
                .flat_map(Cluster::members)
                .flat_map(|member| member.peer_urls.clone()),
        );
        scan.cluster = newest;
        scan
    }

    pub(super) fn contains(&self, index: u64, term: u64) -> bool {
        let mut entries = self.entries.iter();
        entries.any(|entry| (entry.index, entry.term) == (index, term))
    }

    /// Whether it has all entries after index `from`, up to index `to`.
    pub(crate) fn covers(&self, from: u64, to: u64) -> bool {
        let ends = self.entries.first().zip(self.entries.last());
        from >= to || ends.is_some_and(|(first, last)| first.index <= from + 1 && to <= last.index)
    }

    pub(super) fn was_removed(&self, id: u64, commit: u64) -> bool {
        let mut changes = self
            .entries
            .iter()
            .filter(|entry| entry.index <= commit)
            .filter_map(conf_change);
        self.cluster
            .as_ref()
            .is_some_and(|cluster| cluster.is_removed(id))
            || changes.any(|change| {
                change.node_id == id && change.r#type() == ConfChangeType::ConfChangeRemoveNode
            })
    }

    fn add(&mut self, record: Record) -> Option<()> {
        match record.kind {
            RecordKind::Metadata => self.metadata = Metadata::decode(record.data).ok(),
            RecordKind::Entry => {
                let entry = Entry::decode(record.data).ok()?;
                self.peer_urls.extend(
                    added_member(&entry)
                        .into_iter()
                        .flat_map(|member| member.peer_urls),
                );
                self.entries.truncate(
                    self.entries
                        .partition_point(|kept| kept.index < entry.index),
                );
                if self
                    .entries
                    .last()
                    .is_some_and(|last| last.index + 1 != entry.index)
                {
                    self.entries.clear();
                }
                self.entries.push(entry);
            }
            RecordKind::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data).ok()?;
                self.is_restored |= snapshot.term == 1;
                // A snapshot from the leader supersedes entries that were never committed.
                let covered = self
                    .entries
                    .partition_point(|entry| entry.index <= snapshot.index);
                if self.entries[..covered].last().is_some_and(|entry| {
                    (entry.index, entry.term) != (snapshot.index, snapshot.term)
                }) {
                    self.entries.clear();
                }
            }
            _ => {}
        }
        Some(())
    }
}

fn conf_change(entry: &Entry) -> Option<ConfChange> {
    let data = entry
        .data
        .clone()
        .filter(|_| entry.r#type() == EntryType::EntryConfChange)?;
    ConfChange::decode(data).ok()
}

fn added_member(entry: &Entry) -> Option<Member> {
    serde_json::from_slice(&conf_change(entry)?.context?).ok()
}
