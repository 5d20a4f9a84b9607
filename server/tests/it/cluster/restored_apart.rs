//! etcd's procedure restores each member by itself, and so to a revision of its own.
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use varve_archive::{Archive, Repository};

use super::group::{Group, field, wait_for};
use super::operator::{save, value, wait_logged, wipe};
use super::recover::refuses;
use super::repair::{VALUE, cluster, utl};
use super::tls::certificates;
use crate::harness::{binary, require_varve};

const ALL: [usize; 3] = [0, 1, 2];
const ADOPTED: &str = "adopted the cluster ID and the revision";
const REFUSED: &str = "cannot form a cluster with some of its peers";

/// Runs `varveutl` with `args` and the member's flags, and empties the member's log.
fn restore(group: &mut Group, seat: usize, args: &[&str]) {
    wipe(group, seat);
    let members: Vec<_> = (0..group.seats.len()).collect();
    let seat = &group.seats[seat];
    let flags = [
        "--initial-cluster-token=tkn",
        &format!("--name={}", seat.name),
        &format!("--initial-cluster={}", group.initial_cluster(&members)),
        &format!("--initial-advertise-peer-urls={}", seat.peer_url()),
    ];
    assert!(utl(&[args, &flags].concat(), &seat.data_dir));
    std::fs::write(seat.log(), "").unwrap();
}

fn restore_snapshot(group: &mut Group, seat: usize, snapshot: &Path, flags: &[&str]) {
    let command = ["snapshot", "restore", snapshot.to_str().unwrap()];
    restore(group, seat, &[&command, flags].concat());
}

fn put(group: &Group, seat: usize, key: &str) -> u64 {
    let response = group.ctl_at_last(&[seat], &["put", key, "x", "-w", "json"]);
    field(&response, "revision").unwrap()
}

#[test]
fn members_that_start_one_by_one_form_one_cluster() {
    let mut group = cluster(3, &[]);
    let (backup, wal) = (save(&group), group.dir.path().join("wal-volume"));
    let lost = put(&group, 0, "lost");
    let mut addresses: Vec<IpAddr> = group.seats.iter().map(|it| it.address.into()).collect();
    addresses.push(Ipv4Addr::LOCALHOST.into());
    group.flags = certificates(group.dir.path(), &addresses);
    for seat in &mut group.seats {
        seat.secure = true;
    }
    for (seat, engine) in (0..).zip(["--backend=btree", "--backend=btree", "--backend=lsm"]) {
        restore_snapshot(&mut group, seat, &backup, &[engine]);
        group.seats[seat].flags = vec![engine.to_owned()];
    }
    let wal_flag = format!("--wal-dir={}", wal.display());
    group.seats[0].flags.push(wal_flag);

    // The first member already runs when it learns of a later revision.
    group.start(0, &ALL, "new");
    wait_logged(&group, 0, "finished scheduled compaction");
    group.start(1, &ALL, "new");
    assert!(put(&group, 0, "without-the-third") > lost);
    assert!(group.seats[0].output().contains(ADOPTED));

    // The last one has the latest revision, but the cluster has served.
    group.start(2, &ALL, "new");
    assert_eq!(value(&group, 2, "without-the-third"), "x");
    assert!(group.seats[2].output().contains(ADOPTED));
    for seat in [0, 2] {
        group.seats[seat].stop();
        group.restart(seat);
        assert_eq!(value(&group, seat, "account"), VALUE);
        assert_eq!(value(&group, seat, "lost"), "");
    }
    group.equal_hashes();
}

#[test]
fn a_late_member_never_displaces_the_result_that_has_served() {
    let mut group = cluster(3, &[]);
    let backup = save(&group);
    for seat in ALL {
        restore_snapshot(&mut group, seat, &backup, &[]);
    }
    for seat in 0..2 {
        group.start(seat, &ALL, "new");
    }
    put(&group, 1, "acknowledged");

    group.seats[2].flags = vec!["--force-new-cluster".to_owned()];
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "are running with a quorum");
    assert!(!group.seats[2].wait_end().success());
    group.seats[2].flags.clear();

    group.seats[0].kill();
    refuses(&group, 2, &["--follow"], "again with --bump-revision=");
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "To discard them");
    let log = group.seats[2].output();
    let mut words = log.split_whitespace();
    let flag = words.find(|it| it.starts_with("--bump-revision=")).unwrap();

    group.seats[1].stop();
    refuses(&group, 1, &["--follow"], "joining it would lose");

    restore_snapshot(&mut group, 2, &backup, &[flag]);
    for seat in 1..3 {
        group.start(seat, &ALL, "new");
    }
    assert_eq!(value(&group, 2, "acknowledged"), "x");
}

#[test]
fn members_that_are_restored_from_their_archive_continue_one_history() {
    require_varve();
    let mut group = Group::new(vec![binary(); 3]).unwrap();
    let dir = group.dir.path().join("archive");
    std::fs::create_dir(&dir).unwrap();
    let url = format!("file://{}", dir.display());
    group.flags = vec![format!("--archive={url}"), "--auto-rejoin".to_owned()];
    let is_archived = |revision: u64| {
        wait_for("one current history with the write", || {
            let archive = Archive::read(Repository::for_reading(&url).unwrap());
            let mut histories = archive.ok()?.histories();
            histories.retain(|history| history.superseded_by.is_none());
            let latest: Vec<_> = histories.iter().map(|it| it.latest.revision).collect();
            (latest == [revision.cast_signed()]).then_some(())
        });
    };
    group.start_all();
    is_archived(put(&group, 0, "before"));
    for seat in &mut group.seats {
        seat.kill();
    }
    for seat in ALL {
        restore(&mut group, seat, &["restore", "--from", &url]);
    }
    group.start_all();
    is_archived(put(&group, 0, "after"));
    assert_eq!(value(&group, 2, "before"), "x");
    group.equal_hashes();
}

#[test]
fn members_with_other_data_refuse_each_other_and_name_the_flag() {
    let mut group = cluster(2, &[]);
    let older = group.dir.path().join("older");
    std::fs::rename(save(&group), &older).unwrap();
    put(&group, 0, "later");
    let newer = save(&group);
    restore_snapshot(&mut group, 0, &newer, &[]);
    restore_snapshot(&mut group, 1, &older, &[]);
    for seat in 0..2 {
        group.start(seat, &[0, 1], "new");
    }
    for seat in 0..2 {
        wait_logged(&group, seat, REFUSED);
        wait_logged(&group, seat, "it was restored from other data");
        wait_logged(&group, seat, "keep their writes by replacing this member");
    }

    // The flag reproduces the first member's result, so neither has anything to adopt.
    let log = group.seats[0].output();
    let mut words = log.split_whitespace();
    let flag = words.find(|it| it.starts_with("--bump-revision=")).unwrap();
    restore_snapshot(&mut group, 1, &newer, &[flag]);
    group.start(1, &[0, 1], "new");
    assert_eq!(value(&group, 1, "later"), "x");
    assert!(group.seats.iter().all(|it| !it.output().contains(ADOPTED)));
}
