//! While another program fills the disk, a member serves for as long as its WAL has space, as etcd does.
use std::fs::{self, File};

use super::group::{Group, varve, wait_for};
use super::processes::SmallDisk;
use crate::archive::archived;
use crate::archive::guards::expect_pause;
use crate::archive::recovery::{put_verified, utl};
use crate::client::{Client, block_on};
use crate::harness::{require_varve, scratch};

fn wait_for_deferral(group: &Group, value: u8) {
    let line = format!("varve_backend_commits_deferred {value}");
    wait_for(&line, || {
        group.seats[0].metrics()?.contains(&line).then_some(())
    });
}

fn serves_from_the_wal(engine: &str) {
    let disk = SmallDisk::mount(150).unwrap();
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    group.seats[0].flags = vec![format!("--backend={engine}"), "--snapshot-count=15".into()];
    disk.start(&mut group);
    let mut filler = File::create(disk.0.path().join("filler")).unwrap();
    let mut fill = || drop(std::io::copy(&mut std::io::repeat(0), &mut filler).unwrap_err());
    let large = "x".repeat(100_000);
    group.ctl(&[0], &["put", "key", "first"]);
    fill();
    group.ctl(&[0], &["put", "key", &large]);
    wait_for_deferral(&group, 1);
    for _ in 0..20 {
        fill();
        group.ctl(&[0], &["put", "key", &large]);
    }
    group.ctl(&[0], &["put", "last", "only-in-memory"]);
    group.ctl(&[0], &["compaction", "--physical", "10"]);
    let error = group.ctl_fails(&[0], &["defrag"]);
    assert!(error.contains("No space left on device"), "{error}");

    let backups = scratch();
    let backup = backups.path().join("backup.db");
    group.ctl(&[0], &["snapshot", "save", backup.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&fs::read(&backup).unwrap()).contains("only-in-memory"));

    let hash = group.equal_hashes();
    group.seats[0].kill();
    fill();
    group.restart(0);
    assert_eq!(group.equal_hashes(), hash);
    filler.set_len(0).unwrap();
    wait_for_deferral(&group, 0);
    wait_for("the postponed snapshot", || {
        // This entry leaves the hash as it is.
        group.ctl(&[0], &["del", "absent"]);
        let mut files = fs::read_dir(group.seats[0].data_dir.join("member/snap")).unwrap();
        files
            .find(|it| {
                it.as_ref()
                    .unwrap()
                    .path()
                    .extension()
                    .is_some_and(|it| it == "snap")
            })
            .map(drop)
    });
    assert!(group.seats[0].stop().success());
    group.restart(0);
    assert_eq!(group.equal_hashes(), hash);
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn a_failed_compression_raises_no_alarm_and_is_not_repeated_for_each_write() {
    const REJECTED: usize = 30;
    let disk = SmallDisk::mount(150).unwrap();
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    group.seats[0].data_dir = disk.0.path().join("data");
    group.seats[0].flags = vec!["--backend=lsm".into()];
    group.start_all();
    for number in 0..60 {
        let value: String = (0..100_000).map(|_| fastrand::digit(16)).collect();
        group.ctl(&[0], &["put", &format!("key{number}"), &value]);
    }
    assert!(group.seats[0].stop().success());
    let mut filler = File::create(disk.0.path().join("filler")).unwrap();
    std::io::copy(&mut std::io::repeat(0), &mut filler).unwrap_err();
    let filled = filler.metadata().unwrap().len();
    filler.set_len(filled - (256 << 10)).unwrap();
    // Only the compressed data is within this.
    let quota = "--quota-backend-bytes=5000000";
    group.seats[0].flags.push(quota.into());
    group.restart(0);

    for _ in 0..REJECTED {
        let error = group.ctl_fails(&[0], &["put", "key", "value"]);
        assert!(error.contains("database space exceeded"), "{error}");
    }
    let attempts = group.seats[0].output();
    let attempts = attempts.matches("failed to compress").count();
    assert!((1..REJECTED).contains(&attempts), "{attempts}");
    assert_eq!(group.ctl(&[0], &["alarm", "list"]).trim(), "");
    filler.set_len(0).unwrap();
    group.ctl_at_last(&[0], &["put", "key", "value"]);
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn a_btree_member_serves_from_its_wal() {
    serves_from_the_wal("btree");
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn an_lsm_member_serves_from_its_wal() {
    serves_from_the_wal("lsm");
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn an_archive_on_the_members_disk_pauses_before_that_is_full() {
    require_varve();
    let (dir, disk) = (scratch(), SmallDisk::mount(800).unwrap());
    let place = disk.0.path().join("archive");
    fs::create_dir(&place).unwrap();
    let url = format!("file://{}", place.display());
    let mut member = archived(dir.path(), &url, &[]);
    member
        .flags
        .push(format!("--wal-dir={}", disk.0.path().join("wal").display()));
    let server = member.start();
    put_verified(&server, "before");
    disk.fill(100 << 20);
    block_on(async { Client::connect(&server).await.put("during", "v").await });
    expect_pause(&server, "disk_space", "needs the space");
    disk.free();
    put_verified(&server, "after");
    server.stop();
    utl(&[], &["archive", "verify", "--full", "--from", &url]).unwrap();
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn an_archive_gets_nothing_of_the_space_for_the_quota_and_the_wal() {
    require_varve();
    let disk = SmallDisk::mount(2600).unwrap();
    let place = disk.0.path().join("archive");
    fs::create_dir(&place).unwrap();
    let mut member = archived(disk.0.path(), &format!("file://{}", place.display()), &[]);
    let server = member.start();
    expect_pause(&server, "disk_space", "a lower --quota-backend-bytes");
    server.stop();
    member.flags.push("--quota-backend-bytes=1GiB".to_owned());
    put_verified(&member.start(), "fits");
}
