//! `varveutl` on what real etcds saved and restored.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use varve_backend::{Batch, Direction, Engine as _, KeyRange};
use varve_backend_btree::BtreeEngine;
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_state::recover::Provenance;
use varve_vfs::RealFs;
use varve_wal::{RecordKind, Wal};

use crate::archive;
use crate::tool::{Run, run_in};

type Pairs = BTreeMap<(Vec<u8>, Vec<u8>), Vec<u8>>;

fn varveutl(dir: &Path, args: &[&str]) -> Run {
    run_in(dir, "varveutl", args)
}

/// Everything in the database of a data directory, by bucket and key.
fn content(dir: &Path) -> Pairs {
    let engine = BtreeEngine::open_file(dir.join("member/snap/db")).unwrap();
    let snapshot = engine.snapshot().unwrap();
    let mut content = Pairs::new();
    for bucket in snapshot.buckets().unwrap() {
        let all = KeyRange::all();
        let mut pairs = snapshot
            .scan_bucket_name(&bucket, &all, Direction::Forward)
            .unwrap();
        while let Some((key, value)) = pairs.next().unwrap() {
            content.insert((bucket.to_vec(), key.to_vec()), value.to_vec());
        }
    }
    content
}

/// Entries and the recorded snapshot of a log: what a cluster begins with.
fn log(dir: &Path) -> Vec<(RecordKind, Vec<u8>)> {
    let wal = dir.join("member/wal");
    let log = Wal::open_all_read_only(&RealFs::shared(), &wal).unwrap();
    let records = log.records().unwrap().map(Result::unwrap);
    let kept = |kind| {
        matches!(
            kind,
            RecordKind::Metadata | RecordKind::Entry | RecordKind::Snapshot
        )
    };
    let records = records.filter(|record| kept(record.kind));
    records.map(|r| (r.kind, r.data.to_vec())).collect()
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn a_restored_directory_is_what_etcdutl_makes() {
    archive::members("snapsave-", |name, theirs| {
        let kind = theirs.file_name().unwrap().to_str().unwrap();
        let scratch = tempfile::tempdir().unwrap();
        let snapshot = theirs.with_file_name("snapshot.db");
        let mut args = vec![
            "snapshot",
            "restore",
            snapshot.to_str().unwrap(),
            "--data-dir=new",
        ];
        args.extend(["--name=r1", "--initial-cluster-token=rtoken"]);
        args.push("--initial-advertise-peer-urls=http://127.0.0.1:23801");
        args.push(match kind {
            "restored2" => "--initial-cluster=r1=http://127.0.0.1:23801,r2=http://127.0.0.1:23802",
            _ => "--initial-cluster=r1=http://127.0.0.1:23801",
        });
        if kind == "restored-bump" {
            args.extend(["--bump-revision=1000", "--mark-compacted"]);
        } else {
            args.push("--bump-revision=0");
        }
        let Run { code, err, .. } = varveutl(scratch.path(), &args);
        assert_eq!(code, Some(0), "{name}: {err}");
        let warns = err.contains("warning: etcd 3.8.0 data is unsupported");
        assert_eq!(warns, name.contains("3.8"), "{name}: {err}");
        let ours = scratch.path().join("new");

        let (mut found, mut expected) = (content(&ours), content(theirs));
        let meta = |key: &str| (b"meta".to_vec(), key.as_bytes().to_vec());
        // etcdutl leaves the voters of the old cluster there.
        let voters = found.remove(&meta("confState")).unwrap();
        assert!(voters.starts_with(b"{\"voters\":[1107363785163482719"));
        expected.remove(&meta("confState"));
        if name.contains("3.4") {
            // That etcdctl knew neither terms nor members in the database.
            found.remove(&meta("term"));
            for content in [&mut found, &mut expected] {
                content.retain(|(bucket, _), _| bucket != b"members");
            }
        }
        assert_eq!(found, expected, "{name} {kind}");
        if name.contains("3.5") || name.contains("3.6") {
            // A bump gives another cluster ID, which is in the first record.
            let first = usize::from(kind == "restored-bump");
            assert_eq!(log(&ours)[first..], log(theirs)[first..], "{name} {kind}");
        }
        let sound = varveutl(scratch.path(), &["verify", "--data-dir=new"]);
        // No supported release starts from a 3.8 database.
        let code = i32::from(name.contains("3.8"));
        assert_eq!(sound.code, Some(code), "{name} {kind}: {sound:?}");
    });
}

/// Snapshots that etcds saved.
fn snapshots(mut each: impl FnMut(&str, &Path)) {
    archive::members("snapsave-", |name, dir| {
        if dir.ends_with("restored") {
            each(name, &dir.with_file_name("snapshot.db"));
        }
    });
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn status_and_hash_are_printed_as_by_etcdutl() {
    let scratch = tempfile::tempdir().unwrap();
    snapshots(|name, file| {
        let file = file.to_str().unwrap();
        let shown = |args: &[&str]| {
            let Run { code, out, err } = varveutl(scratch.path(), args);
            assert_eq!(code, Some(0), "{name} {args:?}: {err}");
            out
        };
        let hash = shown(&["hashkv", file]);
        let expected = match name {
            "snapsave-3.4.23" => "981103978, 21, 6\n",
            "snapsave-3.5.1" => "3473475296, 21, 6\n",
            "snapsave-3.5.30" => "973477170, 21, 6\n",
            "snapsave-3.8.0-alpha.0" => "1437303105, 21, 6\n",
            _ => "503840971, 21, 6\n",
        };
        assert_eq!(hash, expected, "{name}");
        if name != "snapsave-3.6.14" {
            return;
        }
        for (format, expected) in [
            ("simple", "fbf6f121, 21, 9, 70 kB, 3.6.0\n"),
            (
                "fields",
                "\"Hash\" : 4227264801\n\"Revision\" : 21\n\"Keys\" : 9\n\"Size\" : 69632\n\"Version\" : 3.6.0\n",
            ),
            (
                "json",
                "{\"hash\":4227264801,\"revision\":21,\"totalKey\":9,\"totalSize\":69632,\"version\":\"3.6.0\"}\n",
            ),
            (
                "table",
                "\
+----------+----------+------------+------------+---------+
|   HASH   | REVISION | TOTAL KEYS | TOTAL SIZE | VERSION |
+----------+----------+------------+------------+---------+
| fbf6f121 |       21 |          9 |      70 kB |   3.6.0 |
+----------+----------+------------+------------+---------+
",
            ),
        ] {
            assert_eq!(shown(&["snapshot", "status", file, "-w", format]), expected);
        }
    });
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_snapshot_without_its_checksum_is_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let file = varve_testkit::EtcdSample::generate(scratch.path())
        .unwrap()
        .snapshot;
    let restore = |more: &[&str]| {
        let args = [&["snapshot", "restore", "copy", "--data-dir=new"], more].concat();
        varveutl(scratch.path(), &args)
    };
    let copy = scratch.path().join("copy");
    let mut bytes = std::fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&copy, &bytes).unwrap();
    let Run { code, err, .. } = restore(&[]);
    assert_eq!(code, Some(1));
    assert!(err.contains("copy is corrupt: expected sha256 "), "{err}");
    bytes[middle] ^= 1;
    bytes.truncate(bytes.len() - 32);
    std::fs::write(&copy, &bytes).unwrap();
    let Run { code, err, .. } = restore(&[]);
    assert_eq!(code, Some(1));
    let why = "Error: snapshot missing hash but --skip-hash-check=false\n";
    assert_eq!(err, why);
    assert!(!scratch.path().join("new/member").exists());
    assert_eq!(restore(&["--skip-hash-check"]).code, Some(0));
}

/// A small data directory.
fn data_dir(dir: &Path) -> PathBuf {
    let engine = BtreeEngine::open_file(dir.join("empty")).unwrap();
    engine.close().unwrap();
    let args = ["snapshot", "restore", "empty", "--skip-hash-check"];
    assert_eq!(varveutl(dir, &args).code, Some(0));
    dir.join("default.etcd")
}

#[test]
fn a_restore_continues_above_what_it_replaces_and_tells_the_others_how() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    // The old directory is only trusted in a parent that others cannot write to.
    std::fs::set_permissions(dir, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    data_dir(dir);
    let restore = |to: &str, flags: &str| {
        let members = "default=http://localhost:2380,b=http://localhost:2381";
        let line = format!(
            "restore empty --skip-hash-check --initial-cluster={members} --data-dir={to} {flags}"
        );
        let Run { code, err, .. } = varveutl(dir, &line.split_whitespace().collect::<Vec<_>>());
        assert_eq!(code, Some(0), "{err}");
        let record = std::fs::read(dir.join(to).join("member/recovered")).unwrap();
        (serde_json::from_slice::<Provenance>(&record).unwrap(), err)
    };
    let (first, notes) = restore("first", "");
    assert!(
        (1 << 40..100_000_000_000_000).contains(&first.revision),
        "{notes}"
    );
    let (_, flags) = notes.split_once("restore the other members with ").unwrap();
    assert_eq!(restore("same", flags.lines().next().unwrap()).0, first);

    let (kept, _) = restore("kept", "--bump-revision=0");
    let (ahead, _) = restore("data.old", "--bump-revision=50000000000000");
    assert_eq!([kept.revision, ahead.revision], [1, 50_000_000_000_001]);
    let (later, _) = restore("data", "");
    assert!(later.revision > ahead.revision);
    for other in [kept, ahead, later] {
        assert_ne!(other.cluster_id, first.cluster_id);
        assert_eq!(other.restore_id, Some(first.restore_id.unwrap()));
    }
    let (exact, notes) = restore("data.restored", "--bump-revision=5");
    assert_eq!(exact.revision, 6);
    assert!(
        notes.contains(&format!("has reached {}", later.revision)),
        "{notes}"
    );
}

#[test]
fn restored_members_share_their_ids_only_if_their_contents_are_equal() {
    let scratch = tempfile::tempdir().unwrap();
    let row = |revision| RowKey::put(Revision::new(revision, 0)).encode();
    // Each value overwrites `key` in a commit of its own. The newest row is always the same.
    let ids = |name: &str, bucket, key: &[u8], values: &[&'static str]| {
        let engine = BtreeEngine::open_file(scratch.path().join(name)).unwrap();
        for &value in values {
            let mut batch = Batch::new();
            for bucket in schema::ALL_BUCKETS {
                batch.create_bucket(bucket);
            }
            batch.put(bucket, key.to_vec().into(), value.into());
            batch.put(schema::KEY, row(3), "\n\x01b".into());
            engine.commit(&batch).unwrap();
        }
        engine.close().unwrap();
        let members = "default=http://localhost:2380,b=http://localhost:2381";
        let line = format!(
            "snapshot restore {name} --skip-hash-check --initial-cluster={members} --data-dir={name}-dir --bump-revision=9"
        );
        let Run { code, err, .. } = varveutl(scratch.path(), &line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, Some(0), "{err}");
        let record = std::fs::read(scratch.path().join(format!("{name}-dir/member/recovered")));
        let record: Provenance = serde_json::from_slice(&record.unwrap()).unwrap();
        [record.cluster_id, record.restore_id.unwrap()]
    };
    let (older, x, y) = (row(2), "\n\x01x", "\n\x01y");
    let lease = 1_u64.to_be_bytes();
    let cases: [(_, &[u8], _); 3] = [
        (schema::KEY, &older, [x, y]),
        (
            schema::LEASE,
            &lease,
            ["\x08\x01\x10\x05", "\x08\x01\x10\x06"],
        ),
        (
            schema::AUTH_USERS,
            b"u",
            ["\n\x01u\x12\x01x", "\n\x01u\x12\x01y"],
        ),
    ];
    let mut seen = std::collections::BTreeSet::new();
    for (n, (bucket, key, [first, second])) in cases.into_iter().enumerate() {
        seen.extend(ids(&format!("x{n}"), bucket, key, &[first]));
        seen.extend(ids(&format!("y{n}"), bucket, key, &[second]));
    }
    assert_eq!(seen.len(), 4 * cases.len());
    assert_eq!(
        ids("fresh", schema::KEY, &older, &[x]),
        ids("rewritten", schema::KEY, &older, &[y, x])
    );
}

#[test]
fn a_database_that_somebody_has_is_not_touched() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = data_dir(scratch.path());
    let member = BtreeEngine::open_file(dir.join("member/snap/db")).unwrap();
    for args in [
        &["defrag", "--data-dir=default.etcd", "--timeout=1ms"][..],
        &[
            "migrate",
            "--data-dir=default.etcd",
            "--target-version=3.6",
            "--timeout=1ms",
        ],
    ] {
        let Run { code, out, err } = varveutl(scratch.path(), args);
        assert_eq!((code, out.as_str()), (Some(1), ""), "{args:?}");
        assert!(
            err.starts_with("Error: ") && err.contains("member/snap/db"),
            "{err}"
        );
    }
    drop(member);
    for args in [
        &["defrag", "--data-dir=default.etcd"][..],
        &["migrate", "--data-dir=default.etcd", "--target-version=3.6"],
        &["verify", "--data-dir=default.etcd"],
    ] {
        let run = varveutl(scratch.path(), args);
        assert_eq!(run.code, Some(0), "{args:?} {run:?}");
    }
}

#[test]
fn misuse_ends_with_etcdutls_codes() {
    let scratch = tempfile::tempdir().unwrap();
    data_dir(scratch.path());
    for (args, code) in [
        (&["snapshot", "status"][..], 128),
        (
            &["restore", "empty", "--bump-revision=0", "--mark-compacted"],
            128,
        ),
        (
            &["migrate", "--data-dir=default.etcd", "--target-version=3"],
            128,
        ),
        (&["snapshot", "status", "default.etcd", "-w=protobuf"], 4),
        (&["hashkv", "default.etcd", "-w=xml"], 4),
        (&["snapshot", "status", "missing"], 1),
        (&["defrag", "--data-dir=missing"], 1),
        (&["defrag"], 1),
        (&["nonsense"], 1),
        (&["--help"], 0),
    ] {
        let run = varveutl(scratch.path(), args);
        assert_eq!(run.code, Some(code), "{args:?} {run:?}");
    }
    let script = varveutl(scratch.path(), &["completion", "bash"]);
    assert!(script.out.contains("--bump-revision"), "{script:?}");
}
