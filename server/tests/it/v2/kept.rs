//! What is stored stays: over stops, kills and snapshots, and from etcd 3.4.
use std::collections::BTreeSet;
use std::process::Command;

use super::http::keys;
use super::member;
use crate::cluster::group::{Group, wait_for};
use crate::golden;
use crate::harness::{is_varve, scratch};

#[test]
fn keys_and_ttls_survive_every_end() {
    let dir = scratch();
    let mut member = member(dir.path());
    // A snapshot every few writes.
    member.flags.push("--snapshot-count=20".to_owned());
    let at = member.address;
    let mut server = member.start();
    keys(at, "PUT", "/short", "value=gone&ttl=1");
    keys(at, "PUT", "/long", "value=kept&ttl=1000");
    for round in 0..4 {
        let before = keys(at, "GET", "/?recursive=true", "").1;
        for n in 0..15 {
            keys(at, "POST", "/queue", &format!("value={round}.{n}"));
        }
        let (_, index, queue) = keys(at, "GET", "/queue", "");
        assert!(index >= before + 15);
        if round % 2 == 0 {
            server.kill();
        } else {
            server.stop();
        }
        server = member.start();
        let (status, later, again) = keys(at, "GET", "/queue", "");
        assert_eq!((status, &again), (200, &queue));
        assert!(later >= index);
    }
    let (_, _, long) = keys(at, "GET", "/long", "");
    assert!(
        long.contains(r#""value":"kept""#) && long.contains(r#""ttl":"#),
        "{long}"
    );
    // It is gone at the latest when the leader has looked once more.
    wait_for("the expiry of a key", || {
        (keys(at, "GET", "/short", "").0 == 404).then_some(())
    });
    server.stop();
}

#[test]
fn an_upgrade_is_judged_after_the_replay() {
    crate::harness::require_varve();
    // The key is in the WAL, or in a snapshot.
    for snapshots in ["--snapshot-count=1000", "--snapshot-count=1"] {
        let dir = scratch();
        let mut member = member(dir.path());
        let old = ["--enable-v2", "--compat-version=3.5", snapshots].map(str::to_owned);
        let new = vec!["--compat-version=3.6".to_owned()];
        member.flags = old.to_vec();
        let server = member.start();
        for _ in 0..5 {
            assert_eq!(keys(member.address, "PUT", "/key", "value=1").0 / 100, 2);
        }
        server.stop();
        member.flags.clone_from(&new);
        assert!(
            member
                .start_refused()
                .output
                .contains("contains v2 API keys")
        );

        member.flags = old[..2].to_vec();
        let server = member.start();
        assert_eq!(keys(member.address, "DELETE", "/key", "").0, 200);
        server.stop();
        member.flags = new;
        member.start().stop();
    }
}

#[test]
fn the_upgrade_check_can_be_skipped() {
    crate::harness::require_varve();
    let dir = scratch();
    let mut member = member(dir.path());
    let server = member.start();
    assert_eq!(keys(member.address, "PUT", "/key", "value=1").0, 201);
    server.stop();
    member.flags = [
        "--compat-version=3.6",
        "--v2-deprecation=write-only-skip-check",
    ]
    .map(str::to_owned)
    .to_vec();
    member.start().stop();
}

#[test]
fn verify_rejects_the_v2_keys_that_a_start_rejects() {
    crate::harness::require_varve();
    let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
    group.flags = vec!["--enable-v2".into(), "--compat-version=3.5".into()];
    group.start_all();
    group.wait_version("3.5");
    let at = group.seats[0].address;
    assert_eq!(keys(at, "PUT", "/key", "value=1").0, 201);
    group.seats[0].stop();
    let data_dir = group.seats[0].data_dir.clone();
    let verify = || {
        let mut command = Command::new(varve_testkit::program("varveutl"));
        let output = command.args(["verify", "--data-dir"]).arg(&data_dir);
        output.output().unwrap()
    };
    assert!(verify().status.success());

    // The upgrade is in the WAL, but the database is from before it.
    let (snap, copy) = (data_dir.join("member/snap"), group.dir.path().join("snap"));
    let copied = Command::new("cp").arg("-a").args([&snap, &copy]).status();
    assert!(copied.unwrap().success());
    group.flags = vec![
        "--compat-version=3.6".into(),
        "--v2-deprecation=write-only-skip-check".into(),
    ];
    group.restart(0);
    group.wait_version("3.6");
    group.seats[0].stop();
    std::fs::remove_dir_all(&snap).unwrap();
    std::fs::rename(copy, snap).unwrap();

    let report = String::from_utf8(verify().stderr).unwrap();
    group.flags.pop();
    group.start(0, &[0], "new");
    group.seats[0].wait_end();
    for output in [report, group.seats[0].output()] {
        assert!(output.contains("contains v2 API keys"), "{output}");
    }
}

/// `v2store-3.4.23` has a key of every kind.
#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn a_directory_of_etcd_3_4_opens_with_its_v2_keys() {
    let dir = scratch();
    let mut member = member(dir.path());
    member.data_dir = golden::unpack("v2store-3.4.23", dir.path()).unwrap();
    for _ in 0..2 {
        let server = member.start();
        let at = member.address;
        let (status, index, listing) = keys(at, "GET", "/?recursive=true", "");
        assert_eq!(status, 200);
        assert!(index >= 12, "{index}");
        let paths = listing.split(r#""key":""#).skip(1);
        let paths: BTreeSet<&str> = paths.filter_map(|rest| rest.split('"').next()).collect();
        let expected = [
            "/aftersnap",
            "/dir1",
            "/plain",
            "/queue/00000000000000000011",
        ];
        for path in expected {
            assert!(paths.contains(path), "{path} is not in {listing}");
        }
        assert_eq!(keys(at, "GET", "/_hidden", "").0, 200);
        assert_eq!(keys(at, "PUT", "/new", "value=1").0 / 100, 2);
        server.stop();
    }
    if is_varve() {
        // etcd 3.6 has no place for them.
        member.flags.retain(|flag| flag != "--enable-v2");
        member.flags.push("--compat-version=3.6".to_owned());
        let refused = member.start_refused();
        assert!(
            refused.output.contains("contains v2 API keys"),
            "{}",
            refused.output
        );
    }
}
