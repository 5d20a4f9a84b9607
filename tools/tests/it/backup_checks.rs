//! Every checking command agrees with a restore, and every tool accepts the paths that people pass.
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::Value as Json;
use sha2::{Digest as _, Sha256};
use varve_backend::{Batch, Engine as _};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::schema;
use varve_proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};
use varve_snap::Snapshotter;
use varve_vfs::RealFs;

use crate::member_fixture::{KINDS, Kind, Member, flip, salvage};
use crate::tool::{Run, run_in};
use crate::undo::Operator;

const CHECKS: [&str; 7] = [
    "varveutl snapshot status",
    "varveutl hashkv",
    "etcd-dump-snap --verify",
    "etcd-dump-db check",
    "etcd-dump-db info",
    "etcd-dump-db hash",
    "etcd-dump-db hash-kv",
];
const PAGE_BYTES: usize = 4096;

fn run(dir: &Path, command: &str, path: &str) -> Run {
    let words: Vec<_> = command.split(' ').chain([path]).collect();
    run_in(dir, words[0], &words[1..])
}

/// The member `data`, and its snapshot `backup`.
fn member(kind: Kind) -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    let mut member = Member::create(&scratch.path().join("data"), kind);
    for n in 0..12 {
        member.put(
            format!("key{n}"),
            format!("{:>900}", format!("balance={n};")),
        );
    }
    member.save(&scratch.path().join("backup"));
    member.close();
    scratch
}

/// Requires the same result from a restore with `flags` and from every check, and returns it.
#[track_caller]
fn is_good(dir: &Path, path: &str, flags: &str, case: &str) -> bool {
    let restore = format!("varveutl snapshot restore --data-dir=new{flags}");
    let restored = run(dir, &restore, path);
    assert_eq!(dir.join("new/member").exists(), restored.code == Some(0));
    drop(fs::remove_dir_all(dir.join("new")));
    for check in CHECKS {
        let checked = run(dir, check, path);
        assert_eq!(
            checked.code, restored.code,
            "{case}: {check}: {checked:?} {restored:?}"
        );
        assert!(checked.code == Some(0) || !checked.err.is_empty());
    }
    restored.code == Some(0)
}

fn offset_of(bytes: &[u8], needle: &[u8]) -> usize {
    let mut windows = bytes.windows(needle.len());
    windows.position(|window| window == needle).unwrap()
}

fn flipped(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[at] ^= 4;
    bytes
}

fn with_digest(database: &[u8]) -> Vec<u8> {
    [database, &Sha256::digest(database)[..]].concat()
}

#[test]
fn checks_and_restore_reject_the_same_snapshots() {
    let scratch = member(Kind::Lsm);
    let dir = scratch.path();
    let intact = fs::read(dir.join("backup")).unwrap();
    assert!(is_good(dir, "backup", "", "intact"));

    let (len, database) = (intact.len(), &intact[..intact.len() - 32]);
    let value = offset_of(&intact, b"balance=5;");
    let mut variants = Vec::new();
    for kept in [
        0,
        32,
        100,
        PAGE_BYTES,
        len - PAGE_BYTES - 32,
        len - PAGE_BYTES,
        len - 33,
        len - 1,
    ] {
        variants.push((format!("{kept} bytes"), intact[..kept].to_vec()));
    }
    for at in [16, 40, PAGE_BYTES + 40, 3000, value, len - 33, len - 1] {
        variants.push((format!("flip at {at}"), flipped(&intact, at)));
    }
    variants.push(("a newline".into(), [&intact[..], b"\n"].concat()));
    variants.push(("zeros".into(), vec![0; len]));
    // A member computes the digest of whatever its disk returns.
    let page_type = value / PAGE_BYTES * PAGE_BYTES + 8;
    let record_tag = offset_of(&intact, b"\n\x04key5");
    for at in [page_type, record_tag] {
        variants.push((
            format!("saved flip at {at}"),
            with_digest(&flipped(database, at)),
        ));
    }
    for (case, bytes) in variants {
        fs::write(dir.join("backup"), bytes).unwrap();
        assert!(!is_good(dir, "backup", "", &case), "{case}");
    }
}

#[test]
fn record_that_prevents_a_start_is_rejected_and_salvaged() {
    for (bucket, kind) in [
        (schema::LEASE, Kind::Btree),
        (schema::AUTH_USERS, Kind::Lsm),
        (schema::AUTH_ROLES, Kind::Btree),
        (schema::ALARM, Kind::Lsm),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let mut member = Member::create(&dir.join("data"), kind);
        member.put("key", "value");
        // Protobuf has no wire type 7.
        member.apply(|txn| txn.put_raw(bucket, vec![0x0f; 8].into(), vec![0x0f].into()));
        member.save(&dir.join("backup"));
        member.close();
        assert!(!is_good(dir, "backup", "", bucket.name()), "{bucket}");
        assert_eq!(run(dir, CHECKS[3], "data").code, Some(1), "{bucket}");
        assert_eq!(salvage(dir, "backup", &[]).0, 2, "{bucket}");
        assert_eq!(run(dir, CHECKS[3], "out.db").code, Some(0), "{bucket}");
    }
}

/// The snapshot `backup`, with a record whose value is invalid as protobuf, as JSON, as a number and as a revision.
fn backup_with(bucket: varve_backend::Bucket, key: &'static str) -> tempfile::TempDir {
    let scratch = member(Kind::Lsm);
    let path = scratch.path().join("backup");
    let saved = fs::read(&path).unwrap();
    fs::write(&path, &saved[..saved.len() - 32]).unwrap();
    let engine =
        BtreeEngine::open_unverified(RealFs::shared(), &path, BtreeOptions::default()).unwrap();
    let mut batch = Batch::new();
    batch.put(schema::CLUSTER, "clusterVersion".into(), "3.5.0".into());
    batch.put(bucket, key.into(), vec![0x0f].into());
    engine.commit(&batch).unwrap();
    engine.close().unwrap();
    drop(fs::remove_file(scratch.path().join("backup.sums")));
    fs::write(&path, with_digest(&fs::read(&path).unwrap())).unwrap();
    scratch
}

/// Restores `path`, and returns the restore's messages and whether a member starts on the result.
#[track_caller]
fn restore_and_start(dir: &Path, path: &str, flags: &str) -> (String, bool) {
    let restore = format!("varveutl snapshot restore --data-dir=new{flags}");
    let restored = run(dir, &restore, path);
    assert_eq!(restored.code, Some(0), "{restored:?}");
    let server = varve_server::Server::builder().data_dir(dir.join("new"));
    let started = server.start().map(|server| server.shutdown().unwrap());
    fs::remove_dir_all(dir.join("new")).unwrap();
    (restored.err, started.is_ok())
}

#[test]
fn record_that_etcd_may_tolerate_is_restored_only_on_request() {
    for (bucket, key) in [
        (schema::AUTH_ROLES, "role"),
        (schema::AUTH, "authRevision"),
        (schema::CLUSTER, "downgrade"),
        (schema::META, schema::META_SCHEDULED_COMPACT),
        (schema::META, schema::META_FINISHED_COMPACT),
    ] {
        let scratch = backup_with(bucket, key);
        let dir = scratch.path();
        assert!(!is_good(dir, "backup", "", key), "{key}");
        // A bump would replace the scheduled compaction.
        let flags = " --skip-hash-check --bump-revision=0";
        let (messages, starts) = restore_and_start(dir, "backup", flags);
        assert!(
            messages.contains("Varve does not") && !starts,
            "{key}: {messages}"
        );
        assert_eq!(salvage(dir, "backup", &[]).0, 2, "{key}");
        assert!(restore_and_start(dir, "out.db", "").1, "{key}");
    }
}

#[test]
fn record_that_a_restore_replaces_is_only_reported() {
    for (bucket, key) in [
        (schema::MEMBERS, "1f"),
        (schema::MEMBERS_REMOVED, "not hex"),
        (schema::META, schema::META_CONSISTENT_INDEX),
        (schema::META, schema::META_TERM),
    ] {
        let scratch = backup_with(bucket, key);
        let dir = scratch.path();
        assert_eq!(run(dir, CHECKS[0], "backup").code, Some(0), "{key}");
        assert_eq!(run(dir, CHECKS[3], "backup").code, Some(1), "{key}");
        let (messages, starts) = restore_and_start(dir, "backup", "");
        assert!(
            messages.contains("failed to decode") && starts,
            "{key}: {messages}"
        );
    }
}

#[test]
fn diff_compares_the_wals_of_flat_directories() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    for name in ["a", "b"] {
        let data = dir.join("data").join(name);
        let server = varve_server::Server::builder().data_dir(&data);
        let server = server.start().unwrap();
        Operator::of(&server).put(varve_client::put("key", name));
        server.shutdown().unwrap();
        fs::rename(data.join("member/wal"), dir.join(name)).unwrap();
        for file in fs::read_dir(data.join("member/snap")).unwrap() {
            let file = file.unwrap();
            fs::rename(file.path(), dir.join(name).join(file.file_name())).unwrap();
        }
    }
    let compared = run(dir, "etcd-dump-db diff a", "b");
    assert!(compared.out.contains("! the WALs fork"), "{compared:?}");
}

#[test]
fn role_name_that_is_not_utf8_is_valid() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("data"), Kind::Btree);
    member.put("key", "value");
    let user = b"\x0a\x03bob\x1a\x02r\xff".to_vec();
    member.apply(|txn| txn.put_raw(schema::AUTH_USERS, "bob".into(), user.into()));
    member.save(&dir.join("backup"));
    member.close();
    assert!(is_good(dir, "backup", "", "role name"));
    let compared = run(dir, "etcd-dump-db diff backup", "data");
    assert_eq!(compared.code, Some(0), "{compared:?}");
    assert_eq!(salvage(dir, "data", &[]).1["users"], 1);
}

#[test]
fn symbolic_link_and_unrelated_manifest_do_not_hide_a_member() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    std::os::unix::fs::symlink("data/member", dir.join("current")).unwrap();
    let salvaged = run(dir, "varveutl salvage -o data/out.db", "current");
    assert!(salvaged.err.contains("inside the input"), "{salvaged:?}");

    fs::create_dir(dir.join("nightly")).unwrap();
    fs::copy(dir.join("backup"), dir.join("nightly/db")).unwrap();
    fs::write(dir.join("nightly/manifest"), "files: db").unwrap();
    assert!(is_good(dir, "nightly", "", "manifest"));
}

/// Root can list any directory, so only other users exercise the permission.
#[test]
fn data_directory_need_not_be_listable() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    let set_mode = |mode| fs::set_permissions(dir.join("data"), fs::Permissions::from_mode(mode));
    set_mode(0o111).unwrap();
    let checked = run(dir, CHECKS[3], "data");
    set_mode(0o700).unwrap();
    assert_eq!(checked.code, Some(0), "{checked:?}");
}

#[test]
fn database_without_digest_is_checked_as_with_skip_hash_check() {
    let scratch = member(Kind::Lsm);
    let dir = scratch.path();
    let mut database = fs::read(dir.join("backup")).unwrap();
    database.truncate(database.len() - 32);
    for name in ["backup", "db"] {
        fs::write(dir.join(name), &database).unwrap();
        assert!(is_good(dir, name, " --skip-hash-check", name));
    }
    for check in [CHECKS[0], CHECKS[2], CHECKS[3]] {
        assert!(
            run(dir, check, "backup")
                .err
                .contains("requires --skip-hash-check")
        );
        assert_eq!(run(dir, check, "db").err, "");
    }
    fs::write(
        dir.join("db"),
        flipped(&database, offset_of(&database, b"\n\x04key5")),
    )
    .unwrap();
    assert!(!is_good(dir, "db", " --skip-hash-check", "invalid row"));
}

#[test]
fn checks_and_restore_agree_on_directories() {
    let scratch = member(Kind::Lsm);
    let dir = scratch.path();
    assert!(is_good(dir, "data", "", "intact"));
    flip(&dir.join("data"), b"balance=5;", 0);
    assert!(!is_good(dir, "data", "", "flipped"));
    fs::remove_dir_all(dir.join("data/member/snap/lsm")).unwrap();
    assert!(!is_good(dir, "data", "", "no database"));
    fs::create_dir(dir.join("empty")).unwrap();
    assert!(!is_good(dir, "empty", "", "empty"));
}

#[test]
fn unchecked_backups_in_a_directory_are_reported() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    fs::copy(dir.join("backup"), dir.join("monday.snap")).unwrap();
    fs::write(dir.join("empty.db"), "").unwrap();
    std::os::unix::fs::symlink("nowhere", dir.join("db")).unwrap();
    let Run { out, err, .. } = run(dir, CHECKS[2], ".");
    assert_eq!(out, "OK: ./monday.snap\n");
    for name in ["backup", "empty.db", "data", "db"] {
        let warning = format!("warning: ./{name} was not checked; pass it by name\n");
        assert!(err.contains(&warning), "{err}");
    }
    assert!(!run(dir, CHECKS[2], "data").err.contains("warning"));

    fs::write(dir.join("data/beside.snap"), "").unwrap();
    let err = run(dir, CHECKS[2], "data").err;
    assert!(err.contains("data/beside.snap was not checked"), "{err}");

    fs::write(dir.join("data/member/inside.snap"), "").unwrap();
    fs::write(dir.join("data/member/log-check"), "").unwrap();
    for path in ["data", "data/member"] {
        let err = run(dir, CHECKS[2], path).err;
        assert!(err.contains("member/inside.snap was not checked"), "{err}");
        assert!(!err.contains("log-check was not checked"), "{err}");
    }

    fs::create_dir(dir.join("copies")).unwrap();
    fs::rename(dir.join("data/member/snap"), dir.join("copies/snap")).unwrap();
    fs::write(dir.join("copies/beside.snap"), "").unwrap();
    let err = run(dir, CHECKS[2], "copies").err;
    assert!(err.contains("copies/beside.snap was not checked"), "{err}");
}

/// APFS rejects such a name.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_backup_whose_name_is_not_utf8_is_reported() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    fs::copy(dir.join("backup"), dir.join("monday.snap")).unwrap();
    let name = <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(b"\xff.snap");
    fs::write(dir.join(name), "").unwrap();
    let Run { out, err, .. } = run(dir, CHECKS[2], ".");
    assert!((out + &err).contains("\u{fffd}.snap"), "{err}");
}

#[test]
fn no_name_or_directory_hides_a_backup() {
    for kind in KINDS {
        let scratch = member(kind);
        let dir = scratch.path();
        let err = run(dir, CHECKS[2], "data").err;
        assert!(
            err.contains("side files: ") && !err.contains("warning"),
            "{err}"
        );

        let wal = dir.join("data/member/wal");
        fs::rename(&wal, dir.join("moved")).unwrap();
        for name in [
            "wal",
            "wal/backup",
            "times",
            "corrupt/backup",
            "snap/db.hint",
            "snap/lsm/backup",
            "snap/lsm/0000000000000001/backup",
        ] {
            let path = dir.join("data/member").join(name);
            if kind == Kind::Btree && name.ends_with("1/backup") {
                continue;
            }
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::copy(dir.join("backup"), &path).unwrap();
            for given in path.ancestors().skip(1).take_while(|it| *it != dir) {
                let err = run(dir, CHECKS[2], given.to_str().unwrap()).err;
                let is_reported =
                    |it: &Path| err.contains(&format!("warning: {} was not checked", it.display()));
                assert!(
                    path.ancestors().any(is_reported),
                    "{name} in {}: {err}",
                    given.display()
                );
            }
            fs::remove_file(&path).unwrap();
            if name.starts_with("wal/") || name.starts_with("corrupt/") {
                fs::remove_dir(path.parent().unwrap()).unwrap();
            }
        }
    }
}

#[test]
fn unusable_second_input_is_reported() {
    let scratch = member(Kind::Lsm);
    let dir = scratch.path();
    let err = run(dir, "etcd-dump-snap --wal-dir=nowhere", "data").err;
    assert!(err.contains("not compared with the WAL"), "{err}");

    fs::copy(dir.join("backup"), dir.join("data/member/snap/db")).unwrap();
    let err = run(dir, "etcd-dump-wal --outcomes", "data").err;
    assert!(err.contains("continuing without the database"), "{err}");
    let err = run(dir, "etcd-dump-db diff data/member/wal", "data").err;
    assert!(err.contains("applied index of data is unknown"), "{err}");
}

#[test]
fn stale_record_of_a_join_names_its_remedy() {
    let scratch = tempfile::tempdir().unwrap();
    let journal = scratch.path().join("member/repair");
    fs::create_dir(scratch.path().join("member")).unwrap();
    fs::write(&journal, r#"{"has_joined":true}"#).unwrap();
    let start = || {
        varve_server::Server::builder()
            .data_dir(scratch.path())
            .start()
    };
    let error = start().unwrap_err();
    assert!(
        error.to_string().contains(journal.to_str().unwrap()),
        "{error}"
    );
    let advice = varve_server::StartAdvice::advice(&error);
    assert!(advice.unwrap().contains("delete that file"));
    fs::remove_file(journal).unwrap();
    start().unwrap().shutdown().unwrap();
}

#[test]
fn member_started_on_a_copied_snapshot_has_a_status() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    let snapshot = fs::read(dir.join("backup")).unwrap();
    fs::write(
        dir.join("data/member/snap/db"),
        flipped(&snapshot, snapshot.len() - 1),
    )
    .unwrap();
    let Run { code, err, .. } = run(dir, CHECKS[0], "data/member/snap/db");
    assert_eq!(code, Some(0), "{err}");
    assert!(
        err.contains("warning: ") && err.contains("SHA-256"),
        "{err}"
    );
}

fn save_raft_snapshot(dir: &Path) -> std::path::PathBuf {
    let metadata = SnapshotMetadata {
        conf_state: ConfState {
            voters: vec![u64::MAX - 1],
            ..ConfState::default()
        },
        index: 7,
        term: 1,
    };
    let snapshotter = Snapshotter::new(RealFs::shared(), dir.join("data/member/snap"));
    let snapshot = Snapshot {
        data: None,
        metadata,
    };
    snapshotter.save(&snapshot).unwrap()
}

#[test]
fn every_directory_of_a_member_is_accepted() {
    for kind in KINDS {
        let scratch = member(kind);
        let dir = scratch.path();
        fs::write(save_raft_snapshot(dir), b"corrupt").unwrap();
        let hash = run(dir, "varveutl hashkv", "backup").out;
        let accepts = |path: &str| {
            assert_eq!(run(dir, "varveutl hashkv", path).out, hash, "{path}");
            assert_eq!(run(dir, "varveutl defrag --data-dir", path).code, Some(0));
            let Run { code, out, .. } = run(dir, "etcd-dump-snap --verify", path);
            assert_eq!(code, Some(1), "{path}");
            assert!(
                out.starts_with("DAMAGED: ") && out.contains("\nOK: "),
                "{out}"
            );
        };
        for path in [
            "data",
            "data/member",
            "data/member/wal",
            "data/member/snap/",
        ] {
            accepts(path);
        }
        fs::rename(dir.join("data/member"), dir.join("copy")).unwrap();
        accepts("copy");
        assert!(
            run(dir, "varveutl defrag --data-dir", "backup")
                .err
                .contains("restore a snapshot")
        );
    }
}

#[test]
fn files_are_identified_by_content() {
    let scratch = member(Kind::Btree);
    let dir = scratch.path();
    let backup = fs::read(dir.join("backup")).unwrap();
    fs::write(dir.join("backup.snap"), &backup).unwrap();
    assert!(is_good(dir, "backup.snap", "", "named .snap"));

    fs::rename(save_raft_snapshot(dir), dir.join("raft.db")).unwrap();
    let shown = run(dir, "etcd-dump-snap --json", "raft.db").out;
    let shown: Json = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["conf_state"]["voters_hex"][0], "fffffffffffffffe");
    assert!(
        run(dir, CHECKS[0], "raft.db")
            .err
            .contains("Run: etcd-dump-snap raft.db")
    );

    let segment = dir.join("data/member/wal/0000000000000000-0000000000000000.wal");
    fs::copy(segment, dir.join("log.db")).unwrap();
    fs::write(
        dir.join("it's.db"),
        zstd::encode_all(&b"no database"[..], 1).unwrap(),
    )
    .unwrap();
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_path_with_name(dir.join("backup"), "db").unwrap();
    fs::write(dir.join("tar.db"), tar.into_inner().unwrap()).unwrap();
    for (path, advice) in [
        ("log.db", "run: etcd-dump-wal log.db"),
        ("it's.db", r"zstd -dc < 'it'\''s.db' > 'it'\''s'"),
        ("tar.db", "mkdir tar && tar -xf tar.db -C tar"),
    ] {
        let others = ["varveutl snapshot restore", "varveutl salvage -o out"];
        for command in [CHECKS[0], CHECKS[2], CHECKS[3]].into_iter().chain(others) {
            let Run { code, out, err } = run(dir, command, path);
            assert_eq!((code, &*out), (Some(1), ""), "{command} {path}");
            assert!(err.contains(advice), "{command}: {err}");
        }
    }
}

#[test]
fn salvage_is_not_confirmed_by_a_clones_wal() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    for name in ["data", "clone"] {
        let server = varve_server::Server::builder().data_dir(dir.join(name));
        let server = server.start().unwrap();
        Operator::of(&server).put(varve_client::put("key", name));
        server.shutdown().unwrap();
    }
    let (code, report) = salvage(dir, "data", &["--wal-dir=clone/member/wal"]);
    assert_eq!(code, 3, "{report}");
    assert!(report.to_string().contains("does not belong"), "{report}");
}
