//! The library behind `varve recover` on a simulated disk. `server/tests/it/cluster/recover.rs` tests the command.
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use prost::Message as _;
use varve_archive::Target;
use varve_backend::{Direction, KeyRange};
use varve_machine::EngineKind;
use varve_mvcc::schema;
use varve_proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use varve_proto::raftpb::{Entry, HardState};
use varve_raftnode::membership::cluster_id;
use varve_state::database::{Database, EngineOptions};
use varve_state::layout::DataDir;
use varve_state::recover::{Built, Bump, ClusterId, NewCluster, Provenance, Request, Survey};
use varve_state::replay::Scratch;
use varve_state::{Identity, InitialCluster, MemberPlace, Rebuild};
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, SimFs, durable};
use varve_wal::{Wal, WalOptions};

const ENGINES: [EngineKind; 2] = [EngineKind::Btree, EngineKind::Lsm];
const SNAP: &str = "/old/member/snap";
const WAL: &str = "/old/wal";
const MEMBERS: &str = "a=http://127.0.0.1:1";
const CLUSTER_ID: u64 = 7;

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

fn put(key: String, value: String) -> InternalRaftRequest {
    InternalRaftRequest {
        put: Some(varve_client::put(key, value)),
        ..Default::default()
    }
}

/// A member whose entry N creates revision N. Its WAL has 10 entries, of which 7 are known to be committed.
fn standby(engine: EngineKind, applied: u64) -> SimFs {
    let value = |index| format!("value{index:02}{}", "x".repeat(40));
    let puts = (2..=20).map(|index| put(format!("key{index}"), value(index)));
    member(engine, puts, (applied, 10))
}

/// A member with these requests from index 2 on. Its database and its WAL end at the given indexes.
fn member(
    engine: EngineKind,
    requests: impl Iterator<Item = InternalRaftRequest>,
    (applied, logged): (u64, usize),
) -> SimFs {
    let disk = SimFs::new();
    let (fs, wal, snap) = (disk.shared(), Path::new(WAL), Path::new(SNAP));
    fs.create_dir_all(snap, 0o700).unwrap();
    let members = InitialCluster::parse(MEMBERS)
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
    entries.extend((2..).zip(requests).map(|(index, request)| Entry {
        term: 2,
        index,
        data: Some(request.encode_to_vec().into()),
        ..Entry::default()
    }));
    let state = HardState {
        term: 2,
        vote: 0,
        commit: 7,
    };
    appender.save(Some(&state), &entries[1..7], true).unwrap();
    appender.save(None, &entries[7..logged], true).unwrap();
    appender.close().unwrap();
    let rebuild = Rebuild {
        fs: &fs,
        dir: snap,
        entries: &entries,
        index: applied,
        members: None,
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

fn request(disk: &SimFs) -> Request {
    Request {
        scratch: Scratch::new(disk.shared(), "/".as_ref()),
        ..Request::new(
            disk.shared(),
            DataDir::new("/old".as_ref(), Some(WAL.as_ref())),
        )
    }
}

/// The same with `--use`.
fn deliberate(disk: &SimFs) -> Request {
    Request {
        only: vec!["/old".to_owned()],
        ..request(disk)
    }
}

/// Recovers into `/new` with `--bump-revision=0`. Also returns the plan's notes.
fn recover(request: &Request) -> Result<(Built, String), String> {
    let survey = Survey::read(request);
    let chosen = survey.choose()?;
    let identity = Identity::new("a", &InitialCluster::parse(MEMBERS)?, "token")?;
    let new = NewCluster {
        bump: Bump::Off,
        engine: chosen.engine().unwrap_or(EngineKind::Btree),
        ..NewCluster::new(
            identity,
            ClusterId::Random(CLUSTER_ID),
            SystemTime::UNIX_EPOCH,
        )
    };
    let built = chosen.build(&MemberPlace::new("/new".into(), None), &new, &mut |_| ());
    Ok((
        built.map_err(|it| it.to_string())?,
        chosen.notes().join("\n"),
    ))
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

/// The number of versions in the result.
fn rows(disk: &SimFs) -> usize {
    let engine = database(disk, "/new/member/snap")
        .inspect()
        .unwrap()
        .unwrap();
    let snapshot = engine.snapshot().unwrap();
    let mut rows = snapshot
        .scan(schema::KEY, &KeyRange::all(), Direction::Forward)
        .unwrap();
    std::iter::from_fn(|| rows.next().unwrap()).count()
}

/// Checks the result of a recovery of a [`standby`].
#[track_caller]
fn assert_complete(disk: &SimFs, engine: EngineKind, revision: i64) {
    let (fs, dir) = (disk.shared(), DataDir::new("/new".as_ref(), None));
    let (log, _) = varve_wal::outline::Outline::read(&fs, &dir.wal).unwrap();
    assert_eq!(log.metadata.cluster_id, CLUSTER_ID);
    let provenance = Provenance::read(&fs, &dir, CLUSTER_ID).unwrap();
    assert_eq!(provenance.source_end, (2, revision.cast_unsigned()));
    assert_eq!(database(disk, "/new/member/snap").kind, engine);
    // Revision 1 has no row.
    assert_eq!(
        (provenance.revision, (rows(disk) + 1).try_into()),
        (revision, Ok(revision))
    );
}

#[test]
fn a_failure_at_any_operation_leaves_the_source_unchanged_and_a_whole_member_or_none() {
    for engine in ENGINES {
        let original = standby(engine, 4);
        let source = files(&original, "/old".as_ref());
        let copy = || original.crash_image(CrashRule::KeepAll, 0);
        let healthy = copy();
        let before = healthy.op_count();
        recover(&request(&healthy)).unwrap();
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
                let first = recover(&request(&disk));
                let disk = disk.crash_image(rule, op);
                if disk.exists("/new/member".as_ref()).unwrap() {
                    completed += usize::from(first.is_err());
                } else {
                    assert!(first.is_err());
                    recover(&request(&disk)).unwrap();
                }
                assert_complete(&disk, engine, 10);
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
        for (applied, committed_only, last, note) in [
            (4, false, 10, "after index 7 are not known to be committed"),
            (4, true, 7, "left out 3 entries"),
            (9, true, 9, "left out 1 entries"),
            (15, false, 15, "older than the database"),
        ] {
            let disk = standby(engine, applied);
            let (_, notes) = recover(&Request {
                committed_only,
                ..request(&disk)
            })
            .unwrap();
            assert!(notes.contains(note), "{notes}");
            assert_complete(&disk, engine, last);
        }
    }
}

#[test]
fn a_database_is_rolled_forward_to_a_target_or_not_at_all() {
    for (target, committed_only, expected) in [
        (Target::Index(4), false, Some(4)),
        (Target::Index(9), false, Some(9)),
        (Target::Revision(6), true, Some(6)),
        (Target::Index(3), false, None),
        (Target::Index(9), true, None),
        (Target::Revision(3), false, None),
        (Target::Revision(11), false, None),
    ] {
        let disk = standby(EngineKind::Lsm, 4);
        match (
            recover(&Request {
                target,
                committed_only,
                ..deliberate(&disk)
            }),
            expected,
        ) {
            (Ok(_), Some(revision)) => assert_complete(&disk, EngineKind::Lsm, revision),
            (Err(error), None) => assert!(error.contains("can reach the target"), "{error}"),
            (found, _) => panic!("{target:?}: {found:?}"),
        }
    }
}

#[test]
fn a_replay_finishes_its_compactions() {
    let requests = || {
        let compaction = InternalRaftRequest {
            compaction: Some(CompactionRequest {
                revision: 51,
                physical: false,
            }),
            ..Default::default()
        };
        (0..50)
            .map(|n| put("key".into(), n.to_string()))
            .chain([compaction])
    };
    for (engine, has_database) in [(ENGINES[0], true), (ENGINES[1], true), (ENGINES[0], false)] {
        let disk = member(engine, requests(), (4, 52));
        if !has_database {
            disk.remove_dir_all(SNAP.as_ref()).unwrap();
        }
        let (built, _) = recover(&deliberate(&disk)).unwrap();
        assert_eq!(
            (built.revision, rows(&disk)),
            (51, 1),
            "{engine} {has_database}"
        );
    }
}

#[test]
fn a_truncated_segment_is_reported_and_not_repaired() {
    let first = Path::new(WAL).join("0000000000000000-0000000000000000.wal");
    let next = Path::new(WAL).join("0000000000000001-000000000000000b.wal");
    // The length that a new segment has, or else the entry at which the first one is cut, and how far into its record.
    for (new_length, cut, revision) in [
        (Some(0), 0, 10),
        (Some(4096), 0, 10),
        (None, 0, 9),
        (None, 30, 9),
    ] {
        let disk = standby(EngineKind::Btree, 4);
        let records = Wal::open_segment_read_only(&disk.shared(), &first)
            .unwrap()
            .records();
        let last = records.unwrap().flatten().last().unwrap().offset;
        let file = match new_length {
            Some(_) => disk.open(&next, OpenOptions::create_new()),
            None => disk.open(&first, OpenOptions::read_write()),
        };
        file.unwrap()
            .set_len(new_length.unwrap_or(last + cut))
            .unwrap();
        let before = files(&disk, "/old".as_ref());
        let (_, notes) = recover(&request(&disk)).unwrap();
        assert!(
            notes.contains("seems truncated"),
            "{new_length:?} {cut}: {notes}"
        );
        assert_complete(&disk, EngineKind::Btree, revision);
        assert!(files(&disk, "/old".as_ref()) == before);
    }
}

#[test]
fn files_that_the_member_distrusts_need_the_operators_choice() {
    for (journal, reason) in [
        (
            r#"{"installing":{"index":9,"snapshot":null}}"#,
            "repair was interrupted",
        ),
        (r#"{"abandoning":true}"#, "rejoin"),
        (
            r#"{"pending":"database","is_outvoted":true}"#,
            "quorum had different data",
        ),
    ] {
        let disk = standby(EngineKind::Btree, 4);
        durable::write_file(
            &disk,
            "/old/member/repair".as_ref(),
            journal.as_bytes(),
            0o600,
        )
        .unwrap();
        let error = recover(&request(&disk)).unwrap_err();
        assert!(error.contains(reason) && error.contains("--use"), "{error}");
    }
}
