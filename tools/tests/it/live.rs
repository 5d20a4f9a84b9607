//! The tools beside a member at work: they never fail, never keep it from working, and see what it did.
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use serde_json::Value as Json;
use varve_mvcc::{Db, EngineKind};
use varve_proto::raftpb::{Entry, HardState};
use varve_vfs::RealFs;
use varve_wal::{Wal, WalOptions};

use crate::against_etcd::Etcd;
use crate::tool::{Run, run, run_in};
use crate::undo::Operator;

/// Everything the tools can be asked about a data directory.
const COMMANDS: [(&str, &[&str]); 12] = [
    ("etcd-dump-wal", &["--verify", "."]),
    ("etcd-dump-wal", &["--stat", "."]),
    ("etcd-dump-wal", &["--raw", "."]),
    ("etcd-dump-wal", &["--json", "--start-index", "1", "."]),
    ("etcd-dump-wal", &["."]),
    ("etcd-dump-snap", &["--verify", "."]),
    ("etcd-dump-db", &["--timeout", "60s", "check", "."]),
    ("etcd-dump-db", &["--timeout", "60s", "info", "."]),
    ("etcd-dump-db", &["--timeout", "60s", "hash-kv", "."]),
    ("etcd-dump-db", &["--timeout", "60s", "tree", "."]),
    ("etcd-dump-db", &["scan-keys", ".", "0"]),
    ("etcd-dump-db", &["iterate-bucket", "--decode", ".", "key"]),
];

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn an_etcd_under_writes_is_looked_at_and_does_not_notice() {
    inspect_under_load(&Etcd::start(&varve_testkit::etcd35("etcd")));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn dump_tools_read_a_varve_member_under_load() {
    inspect_under_load(&Etcd::varve());
}

#[test]
fn a_new_member_has_committed_its_buckets_before_its_first_write() {
    // Its peer never responds, so it applies nothing that would force a commit.
    let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [own, peer] = listeners
        .each_ref()
        .map(|listener| listener.local_addr().unwrap());
    let server = varve_server::Server::builder()
        .temporary()
        .name("a")
        .flag("backend-batch-interval", "1h")
        .flag("initial-advertise-peer-urls", format!("http://{own}"))
        .flag("initial-cluster", format!("a=http://{own},b=http://{peer}"))
        .start()
        .unwrap();
    let found = run("etcd-dump-db", &["list-bucket"], server.data_dir());
    assert!(found.out.lines().any(|name| name == "key"), "{found:?}");
}

#[test]
fn the_index_of_a_busy_lsm_member_is_verified() {
    let dir = tempfile::tempdir().unwrap();
    // The first run has no index file, and leaves one for the second.
    for expected in ["MISSING", "OK"] {
        let server = varve_server::Server::builder()
            .data_dir(dir.path().join("data"))
            .flag("backend", "lsm")
            .flag("backend-batch-limit", "1")
            .flag("unsafe-no-fsync", true)
            .start()
            .unwrap();
        let operator = Operator::of(&server);
        let write = |n: u32| operator.put(varve_client::put(n.to_string(), "x"));
        (0..1100).for_each(write);
        verify_index_beside(server.data_dir(), write, expected);
    }
}

#[test]
fn an_index_that_is_being_rewritten_is_verified() {
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let dir = tempfile::tempdir().unwrap();
        let options = Db::options().engine(engine).index_memory(1 << 20);
        let write = |db: &Db, n: u32| {
            let key = |i: u32| format!("{:0200}", (n * 50 + i * 7919) % 5000);
            db.transaction(|tx| (0..50).try_for_each(|i| tx.put(key(i), "")))
                .unwrap();
        };
        let db = options.clone().open(dir.path()).unwrap();
        (0..100).for_each(|n| write(&db, n));
        // Closing completes the first checkpoint, which a busy disk could otherwise delay.
        db.close().unwrap();
        let db = options.open(dir.path()).unwrap();
        verify_index_beside(dir.path(), |n| write(&db, n), "OK");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_compacting_db_is_read_in_place_with_every_durable_commit() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::options().retain_revisions(0).open(dir.path()).unwrap();
    let churn = |n: u32| {
        let key = |i: u32| format!("{}", (n * 200 + i * 7919) % 10_000);
        let written = db.transaction(|tx| (0..200).try_for_each(|i| tx.put(key(i), [7; 900])));
        written.and_then(|()| db.compact(db.revision())).unwrap();
    };
    (0..50).for_each(churn);
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let numbers = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
        scope.spawn(|| numbers.for_each(churn));
        let commands: [&[&str]; 4] = [
            &["get", "--raw", ".", "newest"],
            &["check", "."],
            &["hash-kv", "."],
            &["index", "."],
        ];
        for (round, args) in commands.iter().cycle().take(8).enumerate() {
            db.put("newest", round.to_string()).unwrap();
            let mut dump = crate::tool::command("etcd-dump-db");
            // A copy would fail.
            let dump = dump.env("TMPDIR", "missing").current_dir(dir.path());
            let output = dump.args(*args).output().unwrap();
            assert!(output.status.success(), "{args:?}: {output:?}");
            assert!(args[0] != "get" || output.stdout == round.to_string().as_bytes());
        }
    });
}

#[test]
fn keyspaces_are_shown_and_selected_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path().join("new")).unwrap();
    db.put("ada", "plain").unwrap();
    db.backup(dir.path().join("old")).unwrap();
    for (keyspace, key) in [("a/b\n", "ada"), ("users", "ada"), ("users", "eu/bob")] {
        db.keyspace(keyspace).put(key, keyspace).unwrap();
    }
    let dump = |line: &str| {
        let args: Vec<_> = line.split(' ').collect();
        let found = run_in(dir.path(), "etcd-dump-db", &args);
        found.out + &found.err
    };
    assert_eq!(dump("get --raw --keyspace users new ada"), "users");
    let ada = r#"keyspace="users" key="ada" revision=4 created=4 version=1 value="users""#;
    assert_eq!(dump("history --keyspace users new ada").trim(), ada);
    assert_eq!(
        dump("get --prefix --keyspace users new ").lines().count(),
        2
    );
    for (command, expected) in [
        (
            "get --keyspace user new ada",
            r#"find keyspace="user" key "ada""#,
        ),
        ("diff --keys-only old new", r#"+ keyspace="a/b\n" "ada""#),
        ("size new", "37  keyspace=\"users\" \"\"\n"),
        ("size new", r#"keyspace="a/b\n" """#),
        ("size --depth 2 new", r#"keyspace="users" "eu/""#),
        ("size --keyspace users new", r#"keyspace="users" "eu/""#),
        ("size --json new", r#""keyspace":"users""#),
    ] {
        let output = dump(command);
        assert!(output.contains(expected), "{command}: {output}");
    }
}

fn verify_index_beside(path: &Path, write: impl Fn(u32) + Sync, verdict: &str) {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let numbers = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
        scope.spawn(|| numbers.for_each(&write));
        for _ in 0..5 {
            let found = run("etcd-dump-db", &["--timeout", "60s", "index"], path);
            let is_expected = found.out.starts_with(verdict);
            assert!(found.code == Some(0) && is_expected, "{found:?}");
        }
    });
}

fn inspect_under_load(etcd: &Etcd) {
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let load = ["put", "--total", "1500", "--rate", "500", "--clients", "4"];
            let shape = [
                "--val-size",
                "300",
                "--key-space-size",
                "400",
                "--check-hashkv",
            ];
            let answer = etcd.bench(&[&load[..], &shape].concat());
            done.store(true, Ordering::Relaxed);
            answer
        });
        let mut rounds = 0;
        while rounds < 1 || (!done.load(Ordering::Relaxed) && rounds < 20) {
            for (tool, args) in COMMANDS {
                let Run { code, err, .. } = run_in(&etcd.data_dir(), tool, args);
                assert_eq!(code, Some(0), "{tool} {args:?}: {err}");
                assert!(!err.contains("error:"), "{tool} {args:?}: {err}");
            }
            rounds += 1;
        }
        let (code, report) = load.join().unwrap();
        assert_eq!((code, &report["errors"]), (Some(0), &0.into()), "{report}");
        let (revision, hash) = (&report["hash_kv"]["revision"], &report["hash_kv"]["hash"]);
        // etcd commits what it applied within its batch interval.
        let revision = revision.as_i64().unwrap();
        let give_up = Instant::now() + varve_testkit::TIMEOUT;
        let args = ["hash-kv", "--rev", &revision.to_string()];
        let found = loop {
            let found = run("etcd-dump-db", &args, &etcd.data_dir());
            if found.code == Some(0) || Instant::now() > give_up {
                break found;
            }
        };
        let expected = format!("Hash: {hash}\nhash revision: {revision}\n");
        assert!(found.out.contains(&expected), "{found:?} {report}");
    });
}

/// Sets the flag when it goes, also when the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_log_that_grows_and_is_cut_is_never_called_damaged() {
    (0..4).for_each(dump_a_growing_log);
}

/// The writer is much faster than the tool, so only the `first` command is sure to race with it.
fn dump_a_growing_log(first: usize) {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("member/wal");
    let options = WalOptions {
        segment_size_bytes: 256 << 10,
        ..WalOptions::default()
    };
    let fs = RealFs::shared();
    let mut log = Wal::create(&fs, &dir, &[8, 1, 16, 2], options).unwrap();
    let batch = |first: u64| -> Vec<Entry> {
        let entry = |index| Entry {
            r#type: 0,
            term: 1,
            index,
            // Longer than a page, so that a record may be seen in part. This byte is not a valid protobuf tag,
            // which saves decoding thousands of fields.
            data: Some(vec![b'w'; 40 + usize::try_from(index % 7).unwrap() * 1000].into()),
        };
        (first..first + 5).map(entry).collect()
    };
    let state = |commit| HardState {
        term: 1,
        vote: 1,
        commit,
    };
    log.save(Some(&state(5)), &batch(1), false).unwrap();
    let (stop, mut next) = (AtomicBool::new(false), 6);
    let (grew, has_grown) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let stopped = StopOnDrop(&stop);
        let stop = &stop;
        let writer = scope.spawn(move || {
            while !stop.load(Ordering::Relaxed) && next < 1500 {
                log.save(Some(&state(next + 4)), &batch(next), false)
                    .unwrap();
                // The WAL keeps every segment open and locked until it is released.
                log.release_to(next).unwrap();
                next += 5;
                let _unheard = grew.send(());
            }
            log.close().unwrap();
            next - 1
        });
        has_grown.recv().unwrap();
        let mut last = 0;
        for (_, args) in COMMANDS[..4].repeat(2).into_iter().skip(first).take(4) {
            let Run { code, out, err } = run_in(scratch.path(), "etcd-dump-wal", args);
            assert_eq!(code, Some(0), "{args:?}: {err}");
            assert!(!err.contains("error:"), "{args:?}: {err}");
            if args[0] == "--json" {
                let lines = out
                    .lines()
                    .map(|line| serde_json::from_str::<Json>(line).unwrap());
                let indexes: Vec<_> = lines.filter_map(|line| line["index"].as_u64()).collect();
                assert!(indexes.windows(2).all(|pair| pair[1] == pair[0] + 1));
                let newest = *indexes.last().unwrap();
                assert!(newest >= last, "{newest} after {last}");
                last = newest;
            }
        }
        drop(stopped);
        let written = writer.join().unwrap();
        assert!(written >= last && last > 5, "{written} {last}");
    });
}
