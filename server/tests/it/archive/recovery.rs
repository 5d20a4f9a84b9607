//! Disaster recovery with real processes, as the guide describes it.
use std::process::Command;

use serde_json::Value;

use super::*;
use crate::cluster::group::{Group, etcd_37, varve};

/// Runs varveutl. Returns its standard output, or its standard error if it fails.
pub(crate) fn utl(environment: &[String], args: &[&str]) -> Result<String, String> {
    let mut command = Command::new("/usr/bin/env");
    let output = command
        .args(environment)
        .arg(varve_testkit::program("varveutl"))
        .args(args)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stderr))
    }
}

pub(super) fn json(environment: &[String], args: &[&str]) -> Value {
    serde_json::from_str(&utl(environment, &[args, &["-w", "json"]].concat()).unwrap()).unwrap()
}

/// Puts a key and waits until the member reports it as restorable.
pub(crate) fn put_verified(server: &Server, key: &str) -> i64 {
    let revision = block_on(async { Client::connect(server).await.put(key, "classified").await });
    wait_for("a verified point", || {
        (metric(server, "varve_archive_restorable_revision") == revision.cast_unsigned())
            .then_some(())
    });
    revision
}

pub(super) fn wait_verified(group: &Group, seat: usize, revision: u64) {
    let line = format!("\nvarve_archive_restorable_revision {revision}\n");
    wait_for("a verified point", || {
        group.seats[seat].metrics()?.contains(&line).then_some(())
    });
}

pub(super) fn url_of(dir: &tempfile::TempDir) -> String {
    format!("file://{}", dir.path().display())
}

#[test]
fn members_restored_in_turn_form_a_cluster_only_from_one_point() {
    require_varve();
    let (archive, all) = (scratch(), [0, 1, 2]);
    let url = url_of(&archive);
    let mut group = Group::new(vec![varve("3.6"); 3]).unwrap();
    group
        .flags
        .extend([format!("--archive={url}"), "--archive-lag=200ms".to_owned()]);
    group.start_all();
    group.ctl_at_last(&[0], &["put", "before", "1"]);
    for seat in &all {
        wait_verified(&group, *seat, 2);
    }
    let lose = |group: &mut Group, seat: usize| {
        group.seats[seat].kill();
        std::fs::remove_dir_all(&group.seats[seat].data_dir).unwrap();
    };
    for seat in &all {
        lose(&mut group, *seat);
    }
    group.start(0, &all, "new");
    assert!(!group.seats[0].wait_end().success());
    assert!(
        group.seats[0]
            .output()
            .contains("may hold this member's data")
    );

    let restore = |group: &Group, seat: usize, target: &[&str]| {
        let (member, cluster) = (&group.seats[seat], group.initial_cluster(&all));
        let (dir, peer) = (member.data_dir.to_str().unwrap(), member.peer_url());
        let flags = [
            "restore",
            "--from",
            &url,
            "--data-dir",
            dir,
            "--name",
            &member.name,
            "--initial-cluster",
            &cluster,
            "--initial-advertise-peer-urls",
            &peer,
            "--bump-revision=0",
        ];
        utl(&[], &[&flags, target].concat())
    };
    for seat in [0, 1] {
        restore(&group, seat, &[]).unwrap();
        group.start(seat, &all, "new");
    }
    group.wait_healthy(0);
    group.ctl_at_last(&[0], &["put", "after", "2"]);
    wait_verified(&group, 0, 3);
    let error = restore(&group, 2, &[]).unwrap_err();
    let options: Vec<Vec<_>> = error
        .match_indices("--timeline")
        .map(|(at, _)| error[at..].split(' ').collect())
        .collect();

    restore(&group, 2, &options[1][..2]).unwrap();
    group.start(2, &all, "new");
    wait_for("the rejection", || {
        group.seats[2]
            .output()
            .contains("cluster ID mismatch")
            .then_some(())
    });
    lose(&mut group, 2);

    restore(&group, 2, &options[0][..4]).unwrap();
    group.restart(2);
    assert_eq!(
        group.ctl_at_last(&[2], &["get", "", "--prefix"]),
        "after\n2\nbefore\n1\n"
    );
    group.equal_hashes();

    // Seats 1 and 2 keep the logs of the first attempt.
    lose(&mut group, 0);
    let same_point = &options[0][..4];
    let error = restore(&group, 0, same_point).unwrap_err();
    assert!(error.contains("new --initial-cluster-token"), "{error}");
    restore(
        &group,
        0,
        &[same_point, &["--initial-cluster-token=second"]].concat(),
    )
    .unwrap();
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_member_archives_in_a_cluster_with_etcd() {
    require_varve();
    let archive = scratch();
    let mut group = Group::new(vec![etcd_37().unwrap(), etcd_37().unwrap(), varve("3.7")]).unwrap();
    group.seats[2].flags.extend([
        format!("--archive={}", url_of(&archive)),
        "--archive-lag=200ms".to_owned(),
    ]);
    group.start_all();
    group.ctl_at_last(&[0], &["put", "a", "1"]);
    wait_verified(&group, 2, 2);
    group.seats[2].stop();
    group.ctl_at_last(&[0], &["put", "b", "2"]);
    group.restart(2);
    wait_verified(&group, 2, 3);
    // The new base can be verified before the segment that leads up to it is uploaded.
    let verify = [
        "archive",
        "verify",
        "--full",
        "--from",
        &url_of(&archive),
        "-w",
        "json",
    ];
    let report = wait_for("a log without gaps", || utl(&[], &verify).ok());
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["restored"]["hash"], group.equal_hashes());
}

#[test]
fn v2_keys_are_restored_from_bases_and_entries() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let mut member = archived(dir.path(), &url_of(&archive), &[]);
    member
        .flags
        .extend(["--compat-version=3.5".to_owned(), "--enable-v2".to_owned()]);
    let mut expected = None;
    for key in ["first", "second", "third"] {
        let server = member.start();
        let read = || server.get("/v2/keys?sorted=true").unwrap();
        assert!(expected.is_none_or(|expected| expected == read()));
        put_verified(&server, key);
        let mut stream =
            std::net::TcpStream::connect((member.address, crate::harness::CLIENT_PORT)).unwrap();
        std::io::Write::write_all(
            &mut stream,
            format!("PUT /v2/keys/{key}?value=1 HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes(),
        )
        .unwrap();
        expected = Some(wait_for("the v2 key", || {
            Some(read()).filter(|keys| keys.contains(key))
        }));
        drop(stream);
        server.stop();
        std::fs::remove_dir_all(&member.data_dir).unwrap();
    }
}

#[test]
fn the_suggested_recovery_point_includes_changes_without_a_revision() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let url = url_of(&archive);
    let server = archived(dir.path(), &url, &[]).start();
    put_verified(&server, "a");
    let expected = block_on(async {
        let mut client = Client::connect(&server).await;
        client.grant(10_000, 0).await;
        State::of(&mut client).await
    });
    server.stop();

    let restored = dir.path().join("restored");
    let data_dir = restored.to_str().unwrap();
    let restore = [
        "restore",
        "--from",
        &url,
        "--data-dir",
        data_dir,
        "--bump-revision=0",
    ];
    let error = utl(&[], &[&restore[..], &["--to-revision=1000"]].concat()).unwrap_err();
    let (_, flags) = error.split_once("To restore that point, use ").unwrap();
    let flags: Vec<_> = restore
        .into_iter()
        .chain(flags.split_whitespace())
        .collect();
    utl(&[], &flags).unwrap();
    assert_eq!(content(&restored), expected);
}

#[test]
fn a_member_with_a_new_address_does_not_start_empty() {
    require_varve();
    let (old, new, archive) = (scratch(), scratch(), scratch());
    let server = archived(old.path(), &url_of(&archive), &[]).start();
    put_verified(&server, "k");
    server.kill();
    let moved = archived(new.path(), &url_of(&archive), &[]);
    let output = moved.start_refused().output;
    assert!(output.contains("&& varve recover --"), "{output}");
    assert!(!moved.data_dir.join("member").exists());
}

#[test]
fn an_encrypted_archive_is_listed_verified_and_restored() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let url = url_of(&archive);
    let [key, wrong] = ["key", "wrong"].map(|name| {
        let path = dir.path().join(name).display().to_string();
        utl(&[], &["archive", "keygen", &path]).unwrap();
        assert!(
            utl(&[], &["archive", "keygen", &path])
                .unwrap_err()
                .contains("exists")
        );
        format!("--archive-key-file={path}")
    });
    let mut member = archived(dir.path(), &url, &[]);
    member
        .flags
        .extend(["--archive-keep=7d".to_owned(), key.clone()]);
    let server = member.start();
    put_verified(&server, "a");
    let revision = put_verified(&server, "b");
    server.stop();

    let history = &json(&[], &["archive", "list", "--from", &url])["histories"][0];
    assert_eq!(history["ranges"][0]["to"]["revision"], revision);
    assert_eq!(history["timelines"][0]["encrypted"], true);
    let verify = |key: &str| utl(&[], &["archive", "verify", "--from", &url, key]);
    assert!(verify(&key).unwrap().contains("matches the member's"));
    assert!(verify(&wrong).unwrap_err().contains("wrong key"));

    std::fs::remove_dir_all(&member.data_dir).unwrap();
    member.flags.pop();
    assert!(
        member
            .start_refused()
            .output
            .contains("the archive is encrypted")
    );
    member.flags.push(key);
    let server = member.start();
    assert_eq!(
        block_on(async { Client::connect(&server).await.all(0).await }).count,
        2
    );
}

#[test]
fn verify_fails_if_the_hash_differs_from_the_members() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let server = archived(dir.path(), &url_of(&archive), &[]).start();
    put_verified(&server, "a");
    server.stop();
    let files = archive
        .path()
        .read_dir()
        .unwrap()
        .flat_map(|timeline| timeline.unwrap().path().read_dir().unwrap());
    for path in files
        .map(|file| file.unwrap().path())
        .filter(|path| path.to_str().unwrap().contains("/state-"))
    {
        let mut state: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        state["body"]["checkpoint"]["hash"] = 1.into();
        state["crc32c"] = crc32c::crc32c(state["body"].to_string().as_bytes()).into();
        std::fs::write(path, state.to_string()).unwrap();
    }
    let error = utl(&[], &["archive", "verify", "--from", &url_of(&archive)]).unwrap_err();
    assert!(error.contains("but the member's was 1"), "{error}");
    let (url, target) = (url_of(&archive), scratch());
    let data_dir = format!("--data-dir={}/data", target.path().display());
    let error = utl(&[], &["restore", "--from", &url, &data_dir]).unwrap_err();
    assert!(error.contains("but the member's was 1"), "{error}");
    let error = outvoted::recover(&url, &[]).unwrap_err();
    assert!(error.contains("but the member's was 1"), "{error}");
}
