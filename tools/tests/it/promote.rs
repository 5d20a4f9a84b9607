//! `varveutl promote` on damaged, unusual and foreign directories. `server/tests/it/cluster/standby.rs` has the live tests.
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message as _;
use serde_json::Value;
use varve_backend::{Direction, KeyRange};
use varve_machine::{EngineKind, StartError};
use varve_mvcc::schema;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::raftpb::{ConfState, Entry, HardState};
use varve_raftnode::membership::cluster_id;
use varve_server::Server;
use varve_state::database::{Database, EngineOptions};
use varve_state::{InitialCluster, PromoteOptions, Promoted, Rebuild, Standby};
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, SimFs, durable};
use varve_wal::{Wal, WalOptions};

use crate::member_fixture::put_entry;
use crate::tool::{run_in, state_of};
use crate::undo::Operator;

const ENGINES: [EngineKind; 2] = [EngineKind::Btree, EngineKind::Lsm];
const SNAP: &str = "/old/member/snap";
const WAL: &str = "/old/wal";

fn wal_options() -> WalOptions {
    WalOptions {
        segment_size_bytes: 64 << 10,
        inline_pipeline: true,
        prefill: false,
        ..WalOptions::default()
    }
}

fn database(disk: &SimFs, dir: &str) -> Database {
    Database::find(&disk.shared(), dir.as_ref(), None, EngineOptions::default()).unwrap()
}

/// A member whose entry N creates revision N. Its WAL has 10 entries, of which 7 are known to be committed.
fn standby(engine: EngineKind, applied: u64) -> SimFs {
    let disk = SimFs::new();
    let (fs, wal, snap) = (disk.shared(), Path::new(WAL), Path::new(SNAP));
    fs.create_dir_all(snap, 0o700).unwrap();
    let members = InitialCluster::parse("a=http://127.0.0.1:1")
        .unwrap()
        .members("token")
        .unwrap();
    let id = members[0].id;
    varve_raftnode::create(
        &fs,
        wal,
        snap,
        &members,
        id,
        cluster_id([id]),
        wal_options(),
    )
    .unwrap();
    let log = Wal::open(
        &fs,
        wal,
        &varve_proto::walpb::Snapshot::default(),
        wal_options(),
    );
    let (replay, mut appender) = log.unwrap().read_all().unwrap();
    let mut entries = replay.entries;
    entries.extend((2..=20).map(|index| {
        let put = varve_client::put(
            format!("key{index}"),
            format!("value{index:02}{}", "x".repeat(40)),
        );
        let request = InternalRaftRequest {
            put: Some(put),
            ..Default::default()
        };
        Entry {
            term: 2,
            index,
            data: Some(request.encode_to_vec().into()),
            ..Entry::default()
        }
    }));
    let state = HardState {
        term: 2,
        vote: 0,
        commit: 7,
    };
    appender.save(Some(&state), &entries[1..7], true).unwrap();
    appender.save(None, &entries[7..10], true).unwrap();
    appender.close().unwrap();
    let rebuild = Rebuild {
        fs: &fs,
        dir: snap,
        entries: &entries,
        index: applied,
        max_learners: 1,
        lease_min_ttl_seconds: 2,
    };
    rebuild.run(None).unwrap();
    if engine == EngineKind::Lsm {
        database(&disk, SNAP).convert(engine, &mut |_| ()).unwrap();
        // Damage to the last commit looks like a torn write, which the WAL makes up for.
        let mut batch = varve_backend::Batch::new();
        batch.put(schema::META, "later".into(), "commit".into());
        database(&disk, SNAP)
            .open()
            .unwrap()
            .commit(&batch)
            .unwrap();
    }
    disk.sync_everything();
    disk
}

fn open(disk: &SimFs) -> Result<Standby, StartError> {
    Standby::open(
        &disk.shared(),
        "/old".as_ref(),
        Some(WAL.as_ref()),
        Duration::ZERO,
    )
}

fn promote(disk: &SimFs) -> Result<Promoted, StartError> {
    let mut options = PromoteOptions::default();
    options.name = Some("promoted".into());
    open(disk)?.promote("/new".as_ref(), &options, 1, &mut |_| ())
}

fn files(disk: &SimFs, path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    match disk.read_dir(path) {
        Ok(names) => names
            .iter()
            .flat_map(|name| files(disk, &path.join(name)))
            .collect(),
        Err(_) => vec![(path.to_owned(), disk.read(path).unwrap())],
    }
}

fn write(disk: &SimFs, path: &str, bytes: &[u8]) {
    durable::write_file(disk, path.as_ref(), bytes, 0o600).unwrap();
}

/// Replaces the bytes at every occurrence of `text` under `dir`.
fn overwrite(disk: &SimFs, dir: &str, text: &str, new: &[u8]) {
    for (path, bytes) in files(disk, dir.as_ref()) {
        let file = disk.open(&path, OpenOptions::read_write()).unwrap();
        for (offset, window) in (0..).zip(bytes.windows(text.len())) {
            if window == text.as_bytes() {
                file.write_all_at(new, offset).unwrap();
            }
        }
    }
}

#[track_caller]
fn assert_complete(disk: &SimFs, promoted: &Promoted, engine: EngineKind, revision: usize) {
    let (wal, snap) = ("/new/member/wal", "/new/member/snap");
    let log = Wal::open_read_only(
        &disk.shared(),
        wal.as_ref(),
        &varve_proto::walpb::Snapshot::default(),
    );
    let ids =
        varve_proto::etcdserverpb::Metadata::decode(log.unwrap().read_all().unwrap().metadata)
            .unwrap();
    assert_eq!(
        (ids.cluster_id, ids.node_id),
        (promoted.cluster_id, promoted.member_id)
    );
    let database = database(disk, snap);
    let opened = database.inspect().unwrap().unwrap();
    let snapshot = opened.snapshot().unwrap();
    let mut rows = snapshot
        .scan(schema::KEY, &KeyRange::all(), Direction::Forward)
        .unwrap();
    // Revision 1 has no row, and the bump has one.
    assert_eq!(
        std::iter::from_fn(|| rows.next().unwrap()).count(),
        revision
    );
    assert_eq!(
        (database.kind, promoted.source.revision.try_into()),
        (engine, Ok(revision))
    );
}

#[test]
fn a_failure_at_any_operation_leaves_the_source_unchanged_and_a_rerun_succeeds() {
    for engine in ENGINES {
        let original = standby(engine, 4);
        let source = files(&original, "/old".as_ref());
        let copy = || original.crash_image(CrashRule::KeepAll, 0);
        let healthy = copy();
        let before = healthy.op_count();
        promote(&healthy).unwrap();
        let mut completed = 0;
        for op in 0..=healthy.op_count() - before {
            for (fault, rule) in [
                (Fault::Crash, CrashRule::Subset),
                (Fault::Crash, CrashRule::KeepAll),
                (Fault::Eio, CrashRule::Subset),
            ] {
                println!("{engine}: {fault:?} at operation {op}, {rule:?}");
                let disk = copy();
                disk.fail_at(disk.op_count() + op, fault);
                let first = promote(&disk);
                let disk = disk.crash_image(rule, op);
                let second = promote(&disk).unwrap();
                assert!(first.is_err() || second.already_existed);
                completed += usize::from(first.is_err() && second.already_existed);
                assert_complete(&disk, &second, engine, 10);
                assert!(files(&disk, "/old".as_ref()) == source);
            }
        }
        assert!(completed > 0);
    }
}

#[test]
fn the_uncommitted_tail_is_reported_and_can_be_left_out() {
    for engine in ENGINES {
        // The database can prove more than the WAL's commit index, and can be ahead of the whole WAL.
        for (applied, committed_only, committed, last) in [
            (4, false, 7, 10),
            (4, true, 7, 7),
            (9, true, 9, 9),
            (15, false, 15, 15),
        ] {
            let disk = standby(engine, applied);
            let mut options = PromoteOptions::default();
            options.committed_only = committed_only;
            let before = disk.counts().writes;
            let recency = open(&disk).unwrap().inspect(&options).unwrap();
            assert_eq!(disk.counts().writes, before);
            assert_eq!((recency.term, recency.committed_revision), (2, committed));
            assert_eq!(recency.warnings.is_empty(), last == 10);
            let promoted = open(&disk)
                .unwrap()
                .promote("/new".as_ref(), &options, 1, &mut |_| ())
                .unwrap();
            assert_eq!(promoted.source, recency);
            assert_complete(&disk, &promoted, engine, last);
        }
    }
}

#[test]
fn a_torn_tail_is_skipped_with_a_warning_and_not_repaired() {
    let disk = standby(EngineKind::Btree, 4);
    let (path, bytes) = files(&disk, WAL.as_ref())
        .into_iter()
        .find(|(path, _)| path.extension().unwrap() == "wal")
        .unwrap();
    let end = bytes
        .windows(7)
        .position(|text| text == b"value10")
        .unwrap();
    write(&disk, path.to_str().unwrap(), &bytes[..end]);
    let before = files(&disk, "/old".as_ref());
    let promoted = promote(&disk).unwrap();
    assert!(promoted.source.warnings[0].contains("is torn"));
    assert_complete(&disk, &promoted, EngineKind::Btree, 9);
    assert!(files(&disk, "/old".as_ref()) == before);
}

#[test]
fn a_received_database_that_was_not_installed_is_used() {
    for engine in ENGINES {
        let disk = standby(engine, 4);
        let mut log =
            varve_raftnode::open(&disk.shared(), WAL.as_ref(), SNAP.as_ref(), wal_options())
                .unwrap();
        log.continue_behind(
            16,
            2,
            ConfState::default(),
            varve_v2store::Store::new().to_json().into(),
        )
        .unwrap();
        drop(log);
        assert!(
            promote(&disk)
                .unwrap_err()
                .to_string()
                .contains("continues a snapshot at 16")
        );
        let received = standby(EngineKind::Btree, 16)
            .read(&Path::new(SNAP).join("db"))
            .unwrap();
        write(
            &disk,
            &format!("{SNAP}/0000000000000010.snap.db"),
            &received,
        );
        assert_complete(&disk, &promote(&disk).unwrap(), engine, 16);
    }
}

/// Replaces the requests in the WAL with others of the same terms and indexes.
fn continue_as_a_clone(disk: &SimFs) {
    let start = varve_proto::walpb::Snapshot::default();
    let log = Wal::open(&disk.shared(), WAL.as_ref(), &start, wal_options());
    let (_, mut appender) = log.unwrap().read_all().unwrap();
    let entries: Vec<_> = (2..=10).map(|index| put_entry(2, index, 1)).collect();
    appender.save(None, &entries, true).unwrap();
    appender.close().unwrap();
}

#[test]
fn files_that_cannot_be_trusted_are_refused() {
    let journal =
        |json: &'static str| move |disk: &SimFs| write(disk, "/old/member/repair", json.as_bytes());
    let refused = |damage: &dyn Fn(&SimFs), text: &str| {
        for engine in ENGINES {
            let disk = standby(engine, 4);
            let before = files(&disk, "/old".as_ref());
            damage(&disk);
            assert!(files(&disk, "/old".as_ref()) != before);
            let inspected =
                open(&disk).and_then(|standby| standby.inspect(&PromoteOptions::default()));
            for error in [inspected.unwrap_err(), promote(&disk).unwrap_err()] {
                assert!(
                    error.to_string().to_lowercase().contains(text),
                    "{engine}: {error}"
                );
            }
            assert!(!disk.exists("/new/member".as_ref()).unwrap());
        }
    };
    refused(&|disk| overwrite(disk, SNAP, "value", b"V"), "checksum");
    refused(
        &|disk| overwrite(disk, WAL, "value06", b"V"),
        "checksum mismatch in the record",
    );
    refused(
        &|disk| disk.remove_dir_all(WAL.as_ref()).unwrap(),
        "--source-wal-dir",
    );
    refused(
        &|disk| {
            disk.rename(&database(disk, SNAP).path(), "/gone".as_ref())
                .unwrap();
        },
        "database is missing",
    );
    refused(
        &journal(r#"{"installing":{"index":9,"snapshot":null}}"#),
        "repair was interrupted",
    );
    refused(&continue_as_a_clone, "does not belong to the database");
    refused(&journal(r#"{"abandoning":true}"#), "rejoin");
    refused(
        &journal(r#"{"pending":"database","is_outvoted":true}"#),
        "quorum had different data",
    );
}

fn report(dir: &Path, line: &str) -> Value {
    let args: Vec<_> = ["promote", "-w=json"]
        .into_iter()
        .chain(line.split(' '))
        .collect();
    let run = run_in(dir, "varveutl", &args);
    assert_eq!(run.code, Some(0), "{line}: {run:?}");
    serde_json::from_str(&run.out).unwrap()
}

#[test]
fn the_command_protects_its_source_and_never_reuses_an_id() {
    for engine in ENGINES {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let fails = |line: &str, text: &str| {
            let args: Vec<_> = ["promote", "--timeout=10ms"]
                .into_iter()
                .chain(line.split(' '))
                .collect();
            let run = run_in(dir, "varveutl", &args);
            assert!(
                run.code == Some(1) && run.err.contains(text),
                "{line}: {run:?}"
            );
        };
        let builder = Server::builder()
            .engine(engine)
            .flag("compat-version", "3.6");
        let server = builder.data_dir(dir.join("old")).start().unwrap();
        let operator = Operator::of(&server);
        varve_testkit::wait_for("the storage version", || {
            operator
                .ok("ctl endpoint status -w json")
                .contains("storageVersion")
                .then_some(())
        });
        operator.ok("ctl put key value");
        fails("old --data-dir new", "stop the member first");
        fails("old --dry-run", "stop the member first");
        server.shutdown().unwrap();

        let before = state_of(&dir.join("old"));
        symlink("old/member", dir.join("link")).unwrap();
        for output in ["old", "old/a/b", "link/new", "."] {
            fails(&format!("old --data-dir {output}"), "overlaps the source");
        }
        fails("missing --dry-run", "failed to access missing");
        fails(
            "old --data-dir new --bump-revision 0",
            "invalid revision bump",
        );
        fails(
            "old --dry-run --bump-revision 9223372036854775807",
            "invalid revision bump",
        );
        fails(
            "old --data-dir new --initial-advertise-peer-urls nonsense",
            "invalid peer URLs",
        );

        let [first, again, second] =
            ["new", "new", "other"].map(|to| report(dir, &format!("old --data-dir {to}")));
        assert_eq!(first["promoted"]["revision"], 1_000_000_002);
        assert_eq!(report(dir, "old --dry-run")["source"], first["source"]);
        for id in ["cluster_id", "member_id"] {
            assert_eq!(first["promoted"][id], again["promoted"][id]);
            assert_ne!(first["promoted"][id], second["promoted"][id]);
            assert_ne!(first["promoted"][id], first["source"][id]);
        }
        fails("old --data-dir new --name b", "not empty");
        fails("other --data-dir new", "not empty");
        fails(
            "new --source-wal-dir old/member/wal --dry-run",
            "does not belong",
        );
        fails(
            "old --source-wal-dir new/member/wal --dry-run",
            "does not belong",
        );
        assert_eq!(state_of(&dir.join("old")), before);
    }
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn a_promoted_etcd_directory_has_the_keys_that_a_start_recovers() {
    for prefix in [
        "kill9-3.4",
        "kill9-3.6",
        "compact-3.5.1",
        "promote-3.5",
        "snapxfer-3.6",
        "torn-G",
    ] {
        crate::archive::members(prefix, |name, dir| {
            let scratch = tempfile::tempdir().unwrap();
            report(scratch.path(), &format!("{} --data-dir new", dir.display()));
            let contents = |dir: &Path, is_forced: bool| {
                let builder = Server::builder()
                    .data_dir(dir)
                    .flag("force-new-cluster", is_forced);
                let server = builder
                    .flag(
                        "compat-version",
                        if name.contains("3.6") { "3.6" } else { "3.5" },
                    )
                    .start()
                    .unwrap();
                let json = Operator::of(&server).ok("ctl get '' --prefix -w json");
                serde_json::from_str::<Value>(&json).unwrap()["kvs"].take()
            };
            assert!(
                contents(&scratch.path().join("new"), false) == contents(dir, true),
                "{name}"
            );
        });
    }
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn data_of_an_unsupported_etcd_release_is_refused() {
    crate::archive::members("snap10-3.8", |_, dir| {
        let run = run_in(dir, "varveutl", &["promote", ".", "--dry-run"]);
        assert!(
            run.code == Some(1) && run.err.contains("unsupported"),
            "{run:?}"
        );
    });
}

#[test]
fn a_learner_that_never_caught_up_is_refused() {
    let disk = standby(EngineKind::Btree, 0);
    disk.remove_dir_all(WAL.as_ref()).unwrap();
    varve_raftnode::create(
        &disk.shared(),
        WAL.as_ref(),
        SNAP.as_ref(),
        &[],
        1,
        2,
        wal_options(),
    )
    .unwrap();
    assert!(
        promote(&disk)
            .unwrap_err()
            .to_string()
            .contains("never caught up")
    );
}
