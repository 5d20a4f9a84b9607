//! `etcd-dump-wal --outcomes` and `--deleted`, `varvectl import`, and `varveutl restore --snapshot`.
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use serde_json::Value as Json;
use varve_client::proto::etcdserverpb as pb;
use varve_client::{Client, Config};
use varve_proto::raftpb::{Entry, HardState};
use varve_vfs::RealFs;
use varve_wal::{Wal, WalOptions};

use crate::against_etcd::Etcd;
use crate::member_fixture::{Kind, Member, append, create_wal, files, put_entry};
use crate::tool::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Run, run_in};

mod against_etcd;
mod crashes;
mod workload;

fn lines_of(dir: &Path, args: &[&str]) -> Vec<Json> {
    let Run { code, out, err } = run_in(dir, "etcd-dump-wal", &[&["--json"], args].concat());
    assert_eq!(code, Some(0), "{args:?}: {err}");
    let lines = out.lines().map(|line| serde_json::from_str(line).unwrap());
    lines.collect()
}

/// The listed entries by index.
fn entries_of(dir: &Path, args: &[&str]) -> BTreeMap<u64, Json> {
    let lines = lines_of(dir, args).into_iter();
    (lines.filter_map(|line| Some((line["index"].as_u64()?, line)))).collect()
}

fn options() -> WalOptions {
    WalOptions {
        segment_size_bytes: 4 << 20,
        unsafe_no_fsync: true,
        inline_pipeline: true,
        prefill: false,
    }
}

/// Removes the entries before `first` from a stopped member's WAL.
fn purge(data_dir: &Path, first: u64) {
    let (fs, dir) = (RealFs::shared(), data_dir.join("member/wal"));
    let old = Wal::open_all_read_only(&fs, &dir)
        .unwrap()
        .read_all()
        .unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    let mut wal = Wal::create(&fs, &dir, &old.metadata, options()).unwrap();
    let kept = old.entries.iter().filter(|entry| entry.index >= first);
    wal.save(old.hard_state.as_ref(), kept, true).unwrap();
    wal.close().unwrap();
}

#[test]
fn deleted_keys_are_put_back() {
    let (server, scratch) = (Etcd::varve(), tempfile::tempdir().unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::new(&Config::new([server.endpoint()])).unwrap();
    let (binary, long) = (&b"k/\xff\x00\n"[..], format!("k/{}", "l".repeat(40_000)));
    let put = |key: &[u8], value: &[u8], lease| {
        let put = pb::PutRequest {
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            lease,
            ..Default::default()
        };
        runtime
            .block_on(client.put_with(put))
            .unwrap()
            .header
            .unwrap()
            .revision
    };
    let get = |key: &[u8]| {
        let mut found = runtime.block_on(client.get(key.to_vec())).unwrap();
        found.kvs.pop().map(|kv| (kv.value.to_vec(), kv.lease))
    };
    for id in [-1, 2] {
        runtime
            .block_on(client.lease_grant(pb::LeaseGrantRequest { id, ttl: 9999 }))
            .unwrap();
    }
    put(binary, b"older", 0);
    for (key, lease) in [
        (binary, 0),
        (long.as_bytes(), 0),
        (b"k/again", 0),
        (b"k/held", -1),
        (b"k/gone", 2),
        (b"other", 0),
    ] {
        put(key, binary, lease);
    }
    runtime
        .block_on(client.lease_revoke(pb::LeaseRevokeRequest { id: 2 }))
        .unwrap();
    let everything = pb::DeleteRangeRequest {
        key: "a".into(),
        range_end: "z".into(),
        prev_kv: false,
    };
    runtime.block_on(client.delete_range(everything)).unwrap();
    let compaction = pb::CompactionRequest {
        revision: put(b"k/again", b"new", 0),
        physical: true,
    };
    runtime.block_on(client.compact(compaction)).unwrap();

    let mut lines = lines_of(
        &server.data_dir(),
        &["--deleted", "--key-prefix", "k/", "."],
    );
    assert_eq!(lines.len(), 5);
    assert!(lines.iter().all(|line| line["confirmed"] == true));
    lines[3]["confirmed"] = false.into();
    let file = scratch.path().join("deleted.jsonl");
    let import = |lines: &[Json], flags: &[&str]| {
        let lines: Vec<_> = lines.iter().map(Json::to_string).collect();
        std::fs::write(&file, lines.join("\n")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_varvectl"));
        command.args(["--endpoints", &server.endpoint(), "import"]);
        command.args([DIAL_TIMEOUT, COMMAND_TIMEOUT]);
        let output = command.args(flags).arg(&file).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_complete = text.ends_with("Restored 5 of 5 keys\n");
        assert_eq!(output.status.success(), is_complete, "{text}");
        text
    };
    let invalid = import(&[lines[4].clone(), "text".into()], &[]);
    assert!(
        invalid.contains("record 2 is not JSON") && get(binary).is_none(),
        "{invalid}"
    );

    let old = |lease| Some((binary.to_vec(), lease));
    assert!(import(&[], &[]).contains("lists no keys"));
    let text = import(&lines, &[]);
    assert!(text.contains("restored \"k/held\"\n"), "{text}");
    assert!(text.contains("Restored 2 of 5 keys\n"), "{text}");
    assert_eq!([get(binary), get(b"k/held")], [old(0), old(-1)]);
    assert_eq!(get(b"k/again"), Some((b"new".to_vec(), 0)));
    let all = ["--overwrite", "--unconfirmed", "--detach-expired-leases"];
    assert!(import(&lines, &all).ends_with("Restored 5 of 5 keys\n"));
    for key in [&b"k/again"[..], b"k/gone", long.as_bytes()] {
        assert_eq!(get(key), old(0));
    }
    assert_eq!(get(b"other"), None);
}

#[test]
fn the_key_filter_searches_before_the_snapshot() {
    let scratch = tempfile::tempdir().unwrap();
    let mut wal = create_wal(scratch.path());
    (3..=9).for_each(|index| append(&mut wal, put_entry(2, index, 1)));
    let snapshot = varve_proto::walpb::Snapshot {
        index: 8,
        term: 2,
        conf_state: Some(varve_proto::raftpb::ConfState::default()),
    };
    wal.save_snapshot(&snapshot).unwrap();
    let Run { out, err, .. } = run_in(scratch.path(), "etcd-dump-wal", &["--key-prefix=k4", "."]);
    assert!(out.contains(r#"key:"k4""#), "{out}");
    assert_eq!(
        err,
        "note: searched entries 3 to 9; the WAL lacks the earlier ones\n"
    );
}

#[test]
fn a_wal_can_be_passed_in_any_form() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("data"), Kind::Btree);
    for index in 1..=200 {
        // What the fixture logs.
        member.put(format!("k{index}"), "v".repeat(10));
        if index == 20 {
            member.save(&dir.join("backup.db"));
        }
    }
    member.close();
    let mut segments = files(&dir.join("data/member/wal"));
    segments.retain(|path| path.extension().unwrap() == "wal");
    let mut renamed = Vec::new();
    for (segment, name) in segments.iter().zip(('a'..='z').rev()) {
        std::fs::copy(segment, dir.join(name.to_string())).unwrap();
        renamed.insert(0, name.to_string());
    }
    let segments: Vec<_> = segments.iter().map(|it| it.to_str().unwrap()).collect();
    let renamed: Vec<_> = renamed.iter().map(String::as_str).collect();
    assert!(segments.len() > 2);
    let forms = [
        &["data"][..],
        &["data/member"],
        &["data/member/wal"],
        &segments,
        &renamed,
    ];
    for (form, to) in forms.into_iter().zip(["1", "2", "3", "4", "5"]) {
        let entries = entries_of(dir, &[&["--outcomes"], form].concat());
        assert_eq!(entries[&200]["outcome"]["revision"], 201, "{form:?}");
        let restore = [
            "restore",
            "--snapshot=backup.db",
            "--to-revision=150",
            "--data-dir",
            to,
        ];
        let Run { code, err, .. } = run_in(dir, "varveutl", &[&restore, form].concat());
        assert!(
            code == Some(0) && err.contains("restored revision 150 "),
            "{form:?}: {err}"
        );
    }

    std::fs::create_dir(dir.join("other")).unwrap();
    for segment in segments.iter().map(Path::new) {
        std::fs::copy(
            segment,
            dir.join("other").join(segment.file_name().unwrap()),
        )
        .unwrap();
    }
    let run_line = |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        run_in(dir, words[0], &words[1..])
    };
    for line in [
        "etcd-dump-wal data/member/wal --wal-dir",
        "etcd-dump-snap data/member/wal --wal-dir",
        "etcd-dump-db info data/member/wal --wal-dir",
        "varveutl verify data/member/wal --wal-dir",
        "varveutl repair --data-dir data/member/wal --wal-dir",
        "varveutl salvage data/member/wal --output salvaged.db --wal-dir",
    ] {
        let conflict = "a flag also names one";
        let Run { code, err, .. } = run_line(&format!("{line}=other"));
        assert!(code == Some(1) && err.contains(conflict), "{line}: {err}");
        let Run { err, .. } = run_line(&format!("{line}=./data/member/wal"));
        assert!(!err.contains(conflict), "{line}: {err}");
    }
    for line in [
        "etcd-dump-wal typo --wal-dir=other",
        "varveutl restore --snapshot=backup.db typo --source-wal-dir=other --data-dir=6",
    ] {
        let Run { code, err, .. } = run_line(line);
        assert!(
            code == Some(0) && err.contains("failed to access typo"),
            "{line}: {err}"
        );
    }

    // A copy does not stand for the member beside it, whose own files would be checked instead.
    for (file, suffix) in [(segments[0], "broken"), ("data/member/snap/db", "bak")] {
        let copy = format!("{file}.{suffix}");
        std::fs::copy(dir.join(file), dir.join(&copy)).unwrap();
        for command in ["verify --data-dir", "repair --data-dir"] {
            let Run { code, err, .. } = run_line(&format!("varveutl {command} {copy}"));
            assert!(
                code == Some(1) && err.contains("not the member's current"),
                "{command}: {err}"
            );
        }
        std::fs::remove_file(dir.join(copy)).unwrap();
    }

    let with_gap = [segments[0], segments[2]];
    let Run { code, err, .. } = run_in(dir, "etcd-dump-wal", &with_gap);
    assert!(
        code == Some(1) && err.contains("segments are missing"),
        "{err}"
    );
    let restore = ["restore", "--snapshot=backup.db", "--data-dir=none"];
    for (sources, cause) in [
        (&with_gap[..], "pass --to-index"),
        (&["backup.db"], "is a database"),
        (&[], "<SOURCE>"),
        (
            &[segments[0], "--source-wal-dir=data/member/wal"],
            "a data directory",
        ),
        (&["data", "--to-time=-1m"], "cannot be used with"),
    ] {
        let Run { code, err, .. } = run_in(dir, "varveutl", &[&restore, sources].concat());
        assert!(code == Some(1) && err.contains(cause), "{sources:?}: {err}");
    }
    for extra in ["backup.db", "--skip-hash-check", "--allow-unproven"] {
        let args = ["restore", "--from=file:///none", "--data-dir=none", extra];
        let Run { code, err, .. } = run_in(dir, "varveutl", &args);
        assert!(
            code == Some(1) && err.contains("cannot be used with"),
            "{extra}: {err}"
        );
    }
    assert!(!dir.join("none/member").exists());
}

#[test]
fn a_zeroed_record_is_not_taken_for_the_end() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("data"), Kind::Btree);
    for index in 1..=12 {
        member.put(format!("k{index}"), "v".repeat(10));
        if index == 3 {
            member.save(&dir.join("backup.db"));
        }
    }
    member.close();
    let entries = entries_of(dir, &["--start-index=1", "data"]);
    assert_eq!(entries[&9]["segment"], entries[&12]["segment"]);
    let segment = (dir.join("data/member/wal")).join(entries[&9]["segment"].as_str().unwrap());
    let offset = |index| usize::try_from(entries[&index]["offset"].as_u64().unwrap()).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[offset(9)..offset(10)].fill(0);
    std::fs::write(&segment, bytes).unwrap();

    let restore = [
        "restore",
        "--snapshot=backup.db",
        "--ignore-database",
        "--data-dir=restored",
        "data",
    ];
    for (tool, args) in [
        ("etcd-dump-wal", &["--key-prefix=k11", "data"][..]),
        ("etcd-dump-wal", &["--deleted", "data"]),
        ("etcd-dump-wal", &["data"]),
        ("etcd-dump-wal", &["--verify", "data"]),
        ("etcd-dump-wal", &["--stat", "data"]),
        ("etcd-dump-wal", &["--raw", "data"]),
        ("etcd-dump-db", &["diff", "data", "data"]),
        ("varveutl", &restore),
    ] {
        let Run { code, err, .. } = run_in(dir, tool, args);
        assert!(
            code == Some(1) && err.contains("committed entries follow"),
            "{args:?}: {err}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn memory_does_not_grow_with_the_wal() {
    use std::io::{BufRead as _, BufReader};
    use std::process::Stdio;

    let peak_bytes = |count: u64| {
        let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let dir = scratch.path().join("member/wal");
        let mut wal = Wal::create(&RealFs::shared(), &dir, &[], options()).unwrap();
        for first in (1..=count).step_by(1000) {
            let entries = (first..first + 1000).map(|index| Entry {
                index,
                ..put_entry(1, index % 100, 1000)
            });
            let state = HardState {
                term: 1,
                vote: 1,
                commit: first + 999,
            };
            wal.save(Some(&state), &entries.collect::<Vec<_>>(), false)
                .unwrap();
        }
        wal.close().unwrap();
        let mut command = crate::tool::command("etcd-dump-wal");
        command.args(["--outcomes", "--temp-dir=.", "--start-index"]);
        command.arg((count - 2000).to_string()).arg(".");
        let command = command.current_dir(&scratch).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::null()).spawn().unwrap();
        // The rest of the output does not fit into the pipe, so the process is still running.
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(
            lines
                .nth(100)
                .unwrap()
                .unwrap()
                .contains("\tapplied revision=")
        );
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(
            scratch.path().read_dir().unwrap().count(),
            1,
            "no temporary file remains"
        );
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak.unwrap()
            .trim_end_matches("kB")
            .trim()
            .parse::<u64>()
            .unwrap()
            << 10
    };
    let (short, long) = (peak_bytes(20_000), peak_bytes(100_000));
    assert!(
        long < short + (20 << 20),
        "{short} and {long} bytes, for 80 MB more"
    );
}
