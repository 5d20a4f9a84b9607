//! A database repair from each source survives a crash at any disk operation.
use std::io::Read as _;
use std::path::Path;
use std::sync::mpsc;

use varve_machine::fingerprint::Fingerprint;
use varve_proto::etcdserverpb::{CompactionRequest, PutRequest};
use varve_proto::raftpb::Snapshot;
use varve_snap::Snapshotter;
use varve_state::directory::repair::{Remedy, Source};
use varve_state::evidence::{Depth, Files, Journal, Repaired};
use varve_vfs::{CrashRule, Fault, Fs as _, SimFs, durable};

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

impl Stopped {
    fn files(&self, fs: &SimFs) -> Files {
        let config = open::config(&self.settings).unwrap();
        open::repair(&fs.shared(), &self.settings, &config).files
    }
}

#[test]
fn an_explicit_repair_is_completed_after_any_crash() {
    for (engine, is_missing) in [
        (EngineKind::Btree, true),
        (EngineKind::Btree, false),
        (EngineKind::Lsm, true),
    ] {
        let member = Stopped::new(engine);
        let repair = |fs: &SimFs| {
            let files = member.files(fs);
            files.carry_out(files.plan(Some(Source::Wal), None)?)
        };
        for op in 0.. {
            let mut fs = member.disk_with(None);
            let dir = member.files(&fs).dir;
            if is_missing {
                fs.remove_dir_all(&dir.snap).unwrap();
            } else {
                durable::write_file(&fs, &dir.db(), &[0xa5; 8192], 0o600).unwrap();
            }
            fs.sync_everything();
            let plan = member.files(&fs).plan(None, None).unwrap();
            assert_eq!(plan.remedy, Remedy::From(Source::Wal));
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let result = member.files(&fs).carry_out(plan);
            let has_crashed = fs.is_crashed();
            if has_crashed {
                let rule = CrashRule::ALL[usize::try_from(op).unwrap() % CrashRule::ALL.len()];
                fs = fs.crash_image(rule, op);
                repair(&fs).unwrap();
            } else {
                result.unwrap();
                fs.heal();
            }
            assert_eq!(
                member.files(&fs).plan(None, None).unwrap().remedy,
                Remedy::Nothing,
                "operation {op}"
            );
            let sets = fs.read_dir(&dir.quarantine()).unwrap_or_default();
            let is_kept = |set: &String| {
                fs.exists(&dir.quarantine().join(set).join("db"))
                    .unwrap_or(false)
            };
            assert!(is_missing || sets.iter().any(is_kept), "operation {op}");
            assert_eq!(
                look(&open(&fs, &member.settings)),
                member.state,
                "operation {op}"
            );
            if !has_crashed {
                assert!(op > 10, "{op}");
                break;
            }
        }
    }
}

/// The last entry is a request, or the empty entry of a new leader.
#[test]
fn every_commit_records_the_last_applied_entry() {
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let member = Stopped::new(engine);
        let fs = member.disk_with(None);
        for puts in [0, 0, 3, 0] {
            let mut running = open(&fs, &member.settings);
            write(&mut running, 1..1 + puts);
            let (cluster_id, applied) = (running.ids().0, running.node().status().applied);
            running.close().unwrap();
            let files = member.files(&fs);
            let engine = files.database().unwrap().inspect().unwrap().unwrap();
            let expected = Fingerprint {
                position: files
                    .scan(Depth::Fingerprints)
                    .unwrap()
                    .at(applied)
                    .unwrap(),
                cluster_id,
                is_from_empty: true,
            };
            assert!(expected.position.has_fingerprint());
            assert_eq!(
                Fingerprint::of(&*engine.snapshot().unwrap()),
                Some(expected)
            );
        }
    }
}

#[test]
fn the_journal_of_varve_0_2_is_read() {
    let member = Stopped::new(EngineKind::Btree);
    let fs = member.disk_with(None);
    let dir = member.files(&fs).dir;
    let json = br#"{"pending":"database","cause":"x","owner":{"member_id":1,"cluster_id":2,"last_index":3},
        "installing":{"index":7,"snapshot":null},"completed":"repair_from_wal","attempts":2,"peer_urls":[],"token":null}"#;
    durable::write_file(&fs, &dir.repair_journal(), json, 0o600).unwrap();
    let journal = Journal::read(&fs.shared(), &dir).unwrap();
    assert_eq!(
        (journal.completed, journal.attempts),
        (Some(Repaired::Wal), 2)
    );
    assert_eq!(journal.installing.unwrap().index, 7);
}
