//! `varveutl salvage`: what it recovers, what it reports, and what it leaves alone.
use std::path::Path;
use std::process::Stdio;

use serde_json::{Value as Json, json};
use varve_mvcc::schema;

use crate::member_fixture::{
    KINDS, Kind, LEASE, Member, files, flip, live_keys, salvage, snapshot_content,
};
use crate::tool::{Run, command, run_in, state_of};

fn member(kind: Kind) -> (tempfile::TempDir, Member) {
    let scratch = tempfile::tempdir().unwrap();
    let member = Member::create(&scratch.path().join("data"), kind);
    (scratch, member)
}

fn mentions(list: &Json, text: &str) -> bool {
    list.to_string().contains(text)
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn only_checksummed_data_is_reported_as_complete() {
    for (kind, expected) in [
        (Kind::Btree, (3, "unverified")),
        (Kind::Lsm, (0, "complete")),
    ] {
        let (scratch, mut member) = member(kind);
        let dir = scratch.path();
        member.enable_auth();
        member.fill();
        member.save(&dir.join("saved.db"));
        let content = member.close();
        for (input, expected) in [("data", expected), ("saved.db", (0, "complete"))] {
            let before = state_of(&dir.join("data"));
            let (code, report) = salvage(dir, input, &[]);
            assert_eq!(
                (code, report["result"].as_str().unwrap()),
                expected,
                "{report}"
            );
            assert_eq!(
                (&report["losses"], &report["warnings"]),
                (&json!([]), &json!([]))
            );
            assert_eq!(snapshot_content(&dir.join("out.db")), content);
            assert_eq!(state_of(&dir.join("data")), before);
            std::fs::remove_file(dir.join("out.db")).unwrap();
        }
        edit(&dir.join("saved.db"), |bytes| {
            *bytes.last_mut().unwrap() ^= 1;
        });
        let (code, report) = salvage(dir, "saved.db", &[]);
        assert_eq!(
            (code, &report["losses"][0]["kind"]),
            (2, &json!("checksum"))
        );
    }
}

#[test]
fn keys_before_a_lost_overwrite_or_tombstone_are_uncertain() {
    for kind in KINDS {
        let (scratch, mut member) = member(kind);
        member.put("deleted", "value");
        member.put("stale", "old");
        member.put("stale", "newer");
        member.delete("deleted"); // revision 5
        member.put("certain", "value");
        member.close();
        flip(&scratch.path().join("data"), b"newer", -1);
        flip(&scratch.path().join("data"), b"t\x0a\x07deleted", 0);
        let (code, report) = salvage(scratch.path(), "data", &[]);
        assert_eq!(
            (code, &report["uncertain_keys"]),
            (2, &json!(["deleted", "stale"])),
            "{report}"
        );
        let missing = report["losses"].as_array().unwrap().last().unwrap();
        assert_eq!(
            (&missing["first"], &missing["last"]),
            (&json!(4), &json!(5)),
            "{report}"
        );
        let Run { out, .. } = run_in(
            scratch.path(),
            "varveutl",
            &["salvage", "data", "-o", "text.db"],
        );
        assert!(
            out.contains("may be stale or deleted (2):\n  \"deleted\"\n  \"stale\"\n"),
            "{out}"
        );
        assert!(out.contains("\nINCOMPLETE: "), "{out}");
    }
}

#[test]
fn a_lost_lease_is_reported_with_its_keys() {
    for kind in KINDS {
        let (scratch, mut member) = member(kind);
        member.apply(|txn| assert!(txn.lease_grant(LEASE, 60).is_ok()));
        member.apply(|txn| assert!(txn.put("lock".into(), "holder".into(), LEASE).is_ok()));
        member.close();
        flip(&scratch.path().join("data"), &LEASE.to_be_bytes(), 7);
        let (code, report) = salvage(scratch.path(), "data", &[]);
        assert_eq!(
            (code, &report["keys_without_lease"]),
            (2, &json!(["lock"])),
            "{report}"
        );
        assert!(mentions(
            &report["losses"],
            &format!("lease {LEASE:x} is missing")
        ));
    }
}

#[test]
fn lost_auth_records_leave_authentication_enabled() {
    for kind in KINDS {
        for (needle, shift, warning) in [
            (&b"authEnabled"[..], 0, "its setting may be lost"),
            (b"authEnabled", 11, "its setting may be lost"),
            (
                b"root-password-hash",
                -3,
                "the root user or its root role is lost",
            ),
        ] {
            let (scratch, mut member) = member(kind);
            let dir = scratch.path();
            member.enable_auth();
            member.put("key", "value");
            member.close();
            flip(&dir.join("data"), needle, shift);
            let (code, report) = salvage(dir, "data", &[]);
            assert!(code >= 2 && report["auth_enabled"] == true, "{report}");
            assert!(mentions(&report["warnings"], warning), "{report}");
            assert_eq!(auth_flag(dir), Some(1));
            std::fs::remove_file(dir.join("out.db")).unwrap();
            salvage(dir, "data", &["--disable-auth"]);
            assert_eq!(auth_flag(dir), Some(0));
        }
    }
}

/// The stored setting in the salvaged snapshot.
fn auth_flag(dir: &Path) -> Option<u8> {
    let auth = &snapshot_content(&dir.join("out.db"))[schema::AUTH.as_bytes()];
    auth.get(&b"authEnabled"[..]).map(|flag| flag[0])
}

#[test]
fn authentication_stays_off_only_if_a_record_shows_that_no_user_ever_existed() {
    for (revision, expected) in [(None, Some(1)), (Some(1_u64), None), (Some(2), Some(1))] {
        let (scratch, mut member) = member(Kind::Btree);
        let dir = scratch.path();
        if let Some(revision) = revision {
            let value = revision.to_be_bytes().to_vec();
            member.apply(|txn| txn.put_raw(schema::AUTH, "authRevision".into(), value.into()));
        }
        member.put("key", "value");
        member.close();
        edit(&dir.join("data/member/snap/db"), |bytes| {
            bytes[..8192].fill(0);
        });
        let (_, report) = salvage(dir, "data", &[]);
        assert_eq!(auth_flag(dir), expected, "{report}");
    }
}

#[test]
fn writes_that_only_the_wal_has_are_reported() {
    let (scratch, mut member) = member(Kind::Lsm);
    let dir = scratch.path();
    member.put("key", "value");
    member.log();
    member.log();
    member.close();
    std::fs::rename(dir.join("data/member/wal"), dir.join("wal")).unwrap();
    let (code, report) = salvage(dir, "data", &[]);
    assert!(
        code == 3 && mentions(&report["not_verified"], "--wal-dir"),
        "{report}"
    );
    std::fs::remove_file(dir.join("out.db")).unwrap();
    let (code, report) = salvage(dir, "data", &["--wal-dir=wal"]);
    let loss = &report["losses"][0];
    assert_eq!(
        (code, &loss["first"], &loss["last"]),
        (2, &json!(2), &json!(3)),
        "{report}"
    );
    assert_eq!(report["uncertain_keys"], json!(["key"]));
}

#[test]
fn keys_and_users_survive_the_loss_of_the_meta_pages_or_manifest() {
    for kind in KINDS {
        let (scratch, mut member) = member(kind);
        let dir = scratch.path();
        member.enable_auth();
        member.fill();
        let keys = live_keys(&member.close());
        match kind {
            Kind::Btree => edit(&dir.join("data/member/snap/db"), |bytes| {
                bytes[..8192].fill(0);
            }),
            Kind::Lsm => edit(
                &dir.join("data/member/snap/lsm/0000000000000001/manifest"),
                |bytes| {
                    // Keep the memtable, but destroy every record of the store's structure.
                    for at in 0..bytes.len() {
                        if bytes[at..].starts_with(b"members_removed") {
                            bytes[at] = 0;
                        }
                    }
                },
            ),
        }
        let (code, report) = salvage(dir, "data", &[]);
        assert_eq!(
            (code, &report["auth_enabled"]),
            (2, &json!(true)),
            "{report}"
        );
        let found = live_keys(&snapshot_content(&dir.join("out.db")));
        assert!(
            keys.iter().all(|(key, kv)| found.get(key) == Some(kv)),
            "{kind:?}"
        );
        assert_eq!(
            report["uncertain_keys"].as_array().unwrap().len(),
            found.len()
        );
    }
}

#[test]
fn operator_mistakes_change_nothing() {
    for kind in KINDS {
        let (scratch, mut member) = member(kind);
        let dir = scratch.path();
        member.put("key", "value");
        std::fs::write(dir.join("taken.db"), "not a database").unwrap();
        std::os::unix::fs::symlink("data/member", dir.join("link")).unwrap();
        std::os::unix::fs::symlink("taken.db", dir.join("alias.db")).unwrap();
        let fails = |input, output, cause| {
            let before = files(dir);
            let args = ["salvage", input, "--output", output, "--timeout=100ms"];
            let Run { code, out, err } = run_in(dir, "varveutl", &args);
            assert_eq!((code, &*out), (Some(1), ""), "{args:?}: {err}");
            assert!(err.contains(cause), "{args:?}: {err}");
            assert_eq!(files(dir), before);
        };
        fails("data", "out.db", "stop the member");
        member.close();
        let before = state_of(&dir.join("data"));
        fails("absent", "out.db", "failed to access absent");
        fails(".", "out.db", "no database found");
        fails("taken.db", "out.db", "expected a bbolt database");
        fails("data", "taken.db", "already exists");
        fails("data", "alias.db", "already exists");
        fails("data", ".", "is a directory");
        fails("data", "absent/out.db", "failed to create absent/out.db");
        fails("data", "data/out.db", "inside the input");
        fails("data", "link/snap/out.db", "inside the input");
        fails(
            "data/member/snap",
            "data/member/wal/out.db",
            "inside the input",
        );
        assert_eq!(state_of(&dir.join("data")), before);
        assert_eq!(
            std::fs::read(dir.join("taken.db")).unwrap(),
            b"not a database"
        );
    }
}

#[test]
fn a_killed_salvage_leaves_no_snapshot_and_can_be_repeated() {
    let (scratch, mut member) = member(Kind::Lsm);
    let dir = scratch.path();
    // The report on these keys overflows the pipe, so the process blocks before it can finish.
    member.apply(|txn| {
        for n in 0..400 {
            txn.put(format!("{n:01000}").into(), "value".into(), 0)
                .unwrap();
        }
    });
    member.log();
    member.close();
    let mut salvage_command = command("varveutl");
    salvage_command.args(["salvage", "data", "-o", "out.db", "-w", "json"]);
    let mut child = salvage_command
        .current_dir(dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!dir.join("out.db").exists());
    assert_eq!(salvage(dir, "data", &[]).1["keys"], 400);
}

#[test]
fn snapshot_can_still_be_abbreviated_to_one_letter() {
    let Run { code, out, .. } = run_in(Path::new("/"), "varveutl", &["s", "status", "--help"]);
    assert!(code == Some(0) && out.contains("snapshot status"), "{out}");
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn databases_written_by_etcd_are_copied_without_loss() {
    crate::archive::members("", |name, data_dir| {
        let scratch = tempfile::tempdir().unwrap();
        let (_, report) = salvage(scratch.path(), data_dir.to_str().unwrap(), &[]);
        let losses = report["losses"].as_array().unwrap();
        assert!(
            losses.iter().all(|loss| loss["kind"] == "wal_entries"),
            "{name}: {report}"
        );
        let original = snapshot_content(&data_dir.join("member/snap/db"));
        assert_eq!(
            snapshot_content(&scratch.path().join("out.db")),
            original,
            "{name}"
        );
    });
}
