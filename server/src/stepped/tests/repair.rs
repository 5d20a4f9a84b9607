//! A database repair from each source survives a crash at any disk operation.
use std::io::Read as _;
use std::path::Path;
use std::sync::mpsc;

use varve_proto::etcdserverpb::{CompactionRequest, PutRequest};
use varve_proto::raftpb::Snapshot;
use varve_snap::Snapshotter;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::{look, open, settle};
use crate::config::EngineKind;
use crate::stepped::{Member, RepairProgress, Settings};

type Export = (Snapshot, Vec<u8>);

/// A stopped member with several Raft snapshots, and the exports that its peers could send.
struct Stopped {
    fs: SimFs,
    settings: Settings,
    state: (i64, i64, u32, Vec<i64>),
    older: Export,
    current: Export,
}

impl Stopped {
    fn new(engine: EngineKind) -> Self {
        let (fs, mut settings) = (SimFs::new(), super::settings());
        settings.numbers.engine = engine;
        settings.numbers.snapshot_count = 5;
        // The WAL keeps the whole history.
        settings.numbers.segment_bytes = 64 << 10;
        let mut member = open(&fs, &settings);
        write(&mut member, 1..8);
        let older = export(&mut member);
        write(&mut member, 8..25);
        let (current, state) = (export(&mut member), look(&member));
        assert!(member.told().snapshots_saved >= 3);
        member.close().unwrap();
        fs.sync_everything();
        Self {
            fs,
            settings,
            state,
            older,
            current,
        }
    }

    /// A copy of the disk that has received `export`.
    fn disk_with(&self, export: Option<&Export>) -> SimFs {
        let fs = self.fs.crash_image(CrashRule::LoseUnsynced, 0);
        if let Some((snapshot, bytes)) = export {
            let snapshotter = Snapshotter::new(fs.shared(), Path::new("/data/member/snap"));
            let mut file = snapshotter.receive_db(snapshot.metadata.index).unwrap();
            file.write(bytes).unwrap();
            file.commit().unwrap();
        }
        fs
    }

    /// Crashes the repair at each operation in turn. The peer is gone afterwards.
    fn check_crashes(&self, export: Option<&Export>, lacks_history: bool) {
        for op in 0.. {
            let mut fs = self.disk_with(export);
            let mut progress = RepairProgress::default();
            progress.lacks_history = lacks_history;
            let mut repair = |fs: &SimFs, snapshot| {
                Member::repair_database(&fs.shared(), &self.settings, &mut progress, snapshot)
            };
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let result = repair(&fs, export.map(|(snapshot, _)| snapshot.clone()));
            let has_crashed = fs.is_crashed();
            if has_crashed {
                let rule = CrashRule::ALL[usize::try_from(op).unwrap() % CrashRule::ALL.len()];
                fs = fs.crash_image(rule, op);
                assert!(repair(&fs, None).unwrap(), "operation {op}");
            } else {
                assert!(result.unwrap());
                fs.heal();
            }
            let member = open(&fs, &self.settings);
            assert_eq!(look(&member), self.state, "operation {op}");
            if !has_crashed {
                assert!(op > 10, "{op}");
                return;
            }
        }
    }
}

/// Proposes puts, and a compaction for every tenth request ID.
fn write(member: &mut Member, ids: std::ops::Range<u64>) {
    for id in ids {
        if id % 10 == 0 {
            let request = CompactionRequest {
                revision: member.store().revision() - 1,
                physical: false,
            };
            super::propose(member, &request);
        } else {
            let request = PutRequest {
                key: format!("k{}", id % 3).into(),
                value: id.to_string().into(),
                ..PutRequest::default()
            };
            super::propose(member, &request);
        }
        while member.store().step_compaction().unwrap() {}
    }
}

fn export(member: &mut Member) -> Export {
    let (done, exported) = mpsc::channel();
    let done = Box::new(move |export| drop(done.send(export)));
    member.node().export(done).unwrap();
    settle(member);
    let (snapshot, mut state) = exported.try_recv().unwrap().unwrap();
    let mut bytes = Vec::new();
    state.reader.read_to_end(&mut bytes).unwrap();
    (snapshot, bytes)
}

#[test]
fn a_repair_from_each_source_is_completed_after_any_crash() {
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let member = Stopped::new(engine);
        member.check_crashes(Some(&member.current), false);
        member.check_crashes(Some(&member.older), true);
        member.check_crashes(None, false);
    }
}

#[test]
fn an_older_database_is_the_last_resort_and_must_match_the_wal() {
    let member = Stopped::new(EngineKind::Btree);
    let mut other_history = member.older.clone();
    other_history.0.metadata.term += 1;
    for (export, lacks_history) in [(&member.older, false), (&other_history, true)] {
        let fs = member.disk_with(Some(export)).shared();
        let mut progress = RepairProgress::default();
        progress.lacks_history = lacks_history;
        let snapshot = Some(export.0.clone());
        let result = Member::repair_database(&fs, &member.settings, &mut progress, snapshot);
        assert!(!result.unwrap() && !progress.is_installing());
    }
}
