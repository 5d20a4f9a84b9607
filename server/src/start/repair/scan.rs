//! Reads what it can from a WAL and snapshots that may be damaged.
use std::collections::BTreeSet;

use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, Entry, EntryType};
use varve_proto::walpb;
use varve_raftnode::membership::{Cluster, Member};
use varve_snap::{SnapName, Snapshotter};
use varve_state::data_dir::DataDir;
use varve_vfs::DynFs;
use varve_wal::{Record, RecordKind, Wal};

#[derive(Debug, Default)]
pub(super) struct LogScan {
    pub(super) metadata: Option<Metadata>,
    /// The last consecutive run of entries that agrees with the snapshot records.
    pub(super) entries: Vec<Entry>,
    /// Whether the cluster began with a restored database, which its WAL does not contain.
    pub(super) is_restored: bool,
    /// The peer URLs of current and former members.
    pub(super) peer_urls: BTreeSet<String>,
}

impl LogScan {
    pub(super) fn read(fs: &DynFs, dir: &DataDir) -> Self {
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
        scan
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

fn added_member(entry: &Entry) -> Option<Member> {
    let data = entry
        .data
        .clone()
        .filter(|_| entry.r#type == EntryType::EntryConfChange as i32)?;
    serde_json::from_slice(&ConfChange::decode(data).ok()?.context?).ok()
}
