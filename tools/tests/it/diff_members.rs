//! `etcd-dump-db diff` on the state outside the keyspace, and on WALs.
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use serde_json::{Value as Json, json};
use varve_backend::Bucket;
use varve_mvcc::schema;
use varve_proto::authpb::User;
use varve_proto::etcdserverpb::AlarmMember;
use varve_proto::leasepb::Lease;
use varve_proto::raftpb::{ConfState, HardState};
use varve_proto::walpb;
use varve_wal::Appender;

use crate::member_fixture::{Kind, Member, append, create_wal, files, put_entry};
use crate::tool::{Run, run_in};

const BIG_ID: u64 = 0x8e9e_05c5_2164_694d;

type Record = (Bucket, Bytes, Vec<u8>);

fn diff(dir: &Path, args: &str) -> Run {
    let args: Vec<_> = ["diff"].into_iter().chain(args.split(' ')).collect();
    run_in(dir, "etcd-dump-db", &args)
}

/// The members `a` and `b`, with the same key and WAL and with these records.
fn members(records: [Vec<Record>; 2]) -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    for ((name, kind), records) in [("a", Kind::Btree), ("b", Kind::Lsm)]
        .into_iter()
        .zip(records)
    {
        let mut member = Member::create(&scratch.path().join(name), kind);
        member.put("key", "value");
        member.apply(|txn| {
            for (bucket, key, value) in records {
                txn.put_raw(bucket, key, value.into());
            }
        });
        member.close();
    }
    scratch
}

fn user(password: &'static str, role: &str) -> Record {
    let user = User {
        name: "alice".into(),
        password: password.into(),
        roles: vec![role.to_owned()],
        options: None,
    };
    (schema::AUTH_USERS, "alice".into(), user.encode_to_vec())
}

fn lease(id: i64, remaining_ttl: i64) -> Record {
    let lease = Lease {
        id,
        ttl: 60,
        remaining_ttl,
    };
    (
        schema::LEASE,
        id.to_be_bytes().to_vec().into(),
        lease.encode_to_vec(),
    )
}

fn member(json: &str) -> Record {
    let json = format!(r#"{{"id":{BIG_ID},"peerURLs":["http://a:2380"]{json}}}"#);
    (schema::MEMBERS, format!("{BIG_ID:x}").into(), json.into())
}

#[test]
fn auth_leases_membership_and_alarms_are_compared() {
    let alarm = AlarmMember {
        member_id: BIG_ID,
        alarm: 1,
    };
    let scratch = members([
        vec![
            user("hash-one", "reader"),
            lease(0x1f, 0),
            member(r#","isLearner":true"#),
        ],
        vec![
            user("hash-two", "root"),
            member(""),
            (
                schema::AUTH,
                "authRevision".into(),
                5_u64.to_be_bytes().into(),
            ),
            (schema::MEMBERS_REMOVED, "ab".into(), "removed".into()),
            (schema::ALARM, alarm.encode_to_vec().into(), Vec::new()),
        ],
    ]);
    let dir = scratch.path();
    let Run { code, out, err } = diff(dir, "a b");
    let expected = r#"+ alarm NOSPACE 8e9e05c52164694d
~ auth: revision 1 -> 5
- lease 1f
~ member 8e9e05c52164694d: is_learner true -> false
+ removed_member ab
~ user "alice": roles ["reader"] -> ["root"], password
"#;
    assert_eq!((code, &*out), (Some(1), expected), "{err}");
    assert!(err.contains("entries 1 to 2 are identical"), "{err}");
    assert!(err.contains("pass --keys-only"), "{err}");

    let Run { out, err, .. } = diff(dir, "--json a b");
    assert!(!out.contains("hash-") && !err.contains("hash-"));
    let first: Json = serde_json::from_str(out.lines().next().unwrap()).unwrap();
    let alarm = json!({"alarm": "NOSPACE", "member_id": "8e9e05c52164694d"});
    assert_eq!(
        (&first["change"], &first["second"]),
        (&json!("added"), &alarm)
    );
    for flag in ["--keys-only", "--prefix=k", "--values-only", "--rev=2"] {
        assert_eq!(diff(dir, &format!("{flag} a b")).code, Some(0), "{flag}");
    }
}

#[test]
fn expected_differences_are_notes() {
    let scratch = members([
        vec![user("salt-one", "root"), lease(1, 0), member("")],
        vec![
            user("salt-two", "root"),
            lease(1, 30),
            member(r#","name":"a","clientURLs":["http://a:2379"]"#),
        ],
    ]);
    let Run { code, out, err } = diff(scratch.path(), "a b");
    assert_eq!((code, &*out), (Some(0), ""), "{err}");
    assert!(
        err.contains("own salt") && err.contains("checkpoints"),
        "{err}"
    );

    let scratch = members([vec![user("", "root")], vec![user("hash", "root")]]);
    assert_eq!(
        diff(scratch.path(), "a b").out,
        "~ user \"alice\": password\n"
    );
}

#[test]
fn a_restore_equals_its_backup() {
    let removed = (schema::MEMBERS_REMOVED, "ab".into(), "removed".into());
    let scratch = members([vec![member(""), removed], Vec::new()]);
    let dir = scratch.path();
    let restore = "snapshot restore a/member/snap/db --skip-hash-check --data-dir restored --initial-cluster-token new --bump-revision=0";
    let restored = run_in(dir, "varveutl", &restore.split(' ').collect::<Vec<_>>());
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let Run { code, out, err } = diff(dir, "a/member/snap/db restored");
    assert_eq!((code, &*out), (Some(0), ""), "{err}");
    assert!(err.contains("not the membership"), "{err}");
}

/// One step of writing a WAL.
#[derive(Clone, Copy)]
enum Step {
    /// The term, the first and last index, and the length of each value.
    Committed(u64, u64, u64, usize),
    /// The term, and the first and last index.
    Uncommitted(u64, u64, u64),
    /// The term and index of the leader's snapshot.
    Snapshot(u64, u64),
}

use Step::{Committed, Snapshot, Uncommitted};

fn write(wal: &mut Appender, step: Step) {
    match step {
        Committed(term, first, last, bytes) => {
            (first..=last).for_each(|index| append(wal, put_entry(term, index, bytes)));
        }
        Uncommitted(term, first, last) => {
            let entries: Vec<_> = (first..=last)
                .map(|index| put_entry(term, index, 1))
                .collect();
            wal.save(None, &entries, false).unwrap();
        }
        Snapshot(term, index) => {
            let snapshot = walpb::Snapshot {
                index,
                term,
                conf_state: Some(ConfState::default()),
            };
            wal.save_snapshot(&snapshot).unwrap();
            let state = HardState {
                term,
                vote: 1,
                commit: index,
            };
            wal.save(Some(&state), &[], false).unwrap();
        }
    }
}

fn wals(first: &[Step], second: &[Step]) -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    for (name, steps) in [("a", first), ("b", second)] {
        let mut wal = create_wal(&scratch.path().join(name));
        for step in steps {
            write(&mut wal, *step);
        }
        wal.close().unwrap();
    }
    scratch
}

const WALS: &str = "a/member/wal b/member/wal";

#[test]
fn wals_are_compared_by_their_surviving_entries() {
    type Case<'a> = (&'a [Step], &'a [Step], i32, &'a str, &'a str);
    let common = Committed(2, 1, 40, 100);
    let cases: [Case<'_>; 9] = [
        (
            &[common],
            &[common, Committed(2, 41, 50, 1)],
            0,
            "",
            "entries 1 to 40 are identical",
        ),
        // Two clones elect leaders of the same term.
        (
            &[common, Committed(3, 41, 45, 1)],
            &[common, Committed(3, 41, 45, 2)],
            1,
            "fork at index 41",
            "--start-index 41",
        ),
        (
            &[common, Committed(3, 41, 45, 1)],
            &[common, Committed(4, 41, 45, 1)],
            1,
            "fork at index 41",
            "",
        ),
        (
            &[common, Uncommitted(3, 41, 45)],
            &[common, Committed(3, 41, 45, 2)],
            1,
            "fork at index 41",
            "",
        ),
        (
            &[common, Uncommitted(2, 41, 45)],
            &[common, Committed(3, 41, 45, 1)],
            0,
            "",
            "entry 41 differs",
        ),
        (
            &[common, Uncommitted(2, 41, 60), Committed(3, 41, 45, 1)],
            &[common, Committed(3, 41, 70, 1)],
            0,
            "",
            "entries 1 to 45 are identical",
        ),
        (
            &[
                common,
                Uncommitted(2, 41, 60),
                Snapshot(3, 50),
                Committed(3, 51, 70, 1),
            ],
            &[common, Committed(3, 41, 70, 1)],
            0,
            "",
            "entries 1 to 40 and 51 to 70 are identical",
        ),
        (
            &[common],
            &[Snapshot(2, 30), Committed(2, 31, 40, 1)],
            1,
            "fork at or before index 31",
            "",
        ),
        (
            &[common],
            &[Snapshot(2, 50), Committed(2, 51, 60, 1)],
            1,
            "",
            "unknown whether they fork",
        ),
    ];
    for (first, second, expected, finding, note) in cases {
        let scratch = wals(first, second);
        let Run { code, out, err } = diff(scratch.path(), WALS);
        assert_eq!(code, Some(expected), "{finding} {note}: {out} {err}");
        assert!(
            out.contains(finding) && out.is_empty() == finding.is_empty(),
            "{out}"
        );
        assert!(err.contains(note), "{note}: {err}");
    }
}

#[test]
fn fork_is_found_without_databases_and_in_single_segments() {
    let common = Committed(2, 1, 5, 10);
    let scratch = wals(
        &[common, Committed(2, 6, 6, 1)],
        &[common, Committed(2, 6, 6, 2)],
    );
    let dir = scratch.path();
    std::fs::copy(&files(&dir.join("b"))[0], dir.join("segment")).unwrap();
    for inputs in ["a b", "a/member segment"] {
        let Run { code, out, err } = diff(dir, &format!("--json {inputs}"));
        assert_eq!(code, Some(1));
        let fork: Json = serde_json::from_str(&out).expect(&err);
        assert_eq!(
            (&fork["index"], &fork["identical"]),
            (&json!(6), &json!([[1, 5]]))
        );
    }
}

#[test]
fn database_shows_that_the_last_entry_is_a_fork() {
    let common = Committed(1, 1, 1, 10);
    let scratch = wals(
        &[common, Uncommitted(1, 2, 2)],
        &[common, Committed(2, 2, 2, 1)],
    );
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("applied"), Kind::Btree);
    member.put("k1", "v");
    member.put("k2", "v");
    member.close();
    std::fs::rename(dir.join("applied/member/snap"), dir.join("a/member/snap")).unwrap();
    let Run { code, err, .. } = diff(dir, WALS);
    assert!(code == Some(0) && err.contains("do not show why"), "{err}");
    for inputs in ["a b", "a b/member/wal"] {
        let Run { code, out, err } = diff(dir, inputs);
        assert!(code == Some(1) && out.contains("fork at index 2"), "{err}");
    }
}

#[test]
fn corrupt_wal_is_not_agreement() {
    let steps = [Committed(2, 1, 80, 100)];
    let scratch = wals(&steps, &steps);
    let segment = &files(&scratch.path().join("b"))[0];
    let mut bytes = std::fs::read(segment).unwrap();
    bytes[2000] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    let Run { code, err, .. } = diff(scratch.path(), WALS);
    assert_eq!(code, Some(1));
    assert!(err.contains("later entries are not compared"), "{err}");
}
