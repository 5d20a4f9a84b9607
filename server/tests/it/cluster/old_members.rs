//! A restore with the same token leaves out a member, which returns later.
use std::path::{Path, PathBuf};

use serde_json::Value;
use varve_testkit::Signal;

use super::group::{Group, wait_for};
use super::operator::{copy_dir, restore, restore_with, save, value, wait_logged, wipe};
use super::repair::{VALUE, cluster, failed_start};
use crate::harness::binary;

const ALL: [usize; 3] = [0, 1, 2];
const IGNORED: &str = "ignoring a peer that has this cluster's ID";
const STOPPED: &str = "a restore has separated this member from a quorum";
const FLAGS: [&str; 4] = [
    "--backend=btree",
    "--snapshot-count=10",
    "--snapshot-catchup-entries=1",
    "--strict-reconfig-check=false",
];

pub(super) fn record(group: &Group, seat: usize) -> PathBuf {
    group.seats[seat].data_dir.join("member/log-check")
}

/// The member's `member/log-check`, once that has a lineage.
pub(super) fn with_lineage(group: &Group, seat: usize) -> Value {
    wait_for("the lineage", || {
        let json = std::fs::read(record(group, seat)).ok()?;
        let record: Value = serde_json::from_slice(&json).ok()?;
        record.get(2).is_some().then_some(record)
    })
}

fn write_many(group: &Group, value: &str) {
    for _ in 0..25 {
        group.ctl_at_last(&[0], &["put", "account", value]);
    }
}

fn lead(group: &Group, seat: usize) {
    group.ctl_at_last(&ALL, &["move-leader", &group.id(seat, seat)]);
}

/// Takes a backup. Then gives the log a later term and more entries than a restored one will have, with member 2 leading.
fn outgrow_backup(group: &Group) -> PathBuf {
    let backup = save(group);
    for seat in ALL {
        lead(group, seat);
    }
    write_many(group, "mistake");
    group.equal_hashes();
    backup
}

/// Restores members 0 and 1, and writes to them.
fn restore_quorum(group: &mut Group, backup: &Path) {
    for seat in [0, 1] {
        restore(group, seat, backup);
    }
    for seat in [0, 1] {
        group.start(seat, &ALL, "new");
    }
    group.ctl_at_last(&[0], &["put", "since", "restore"]);
}

/// Adds a member again, under a new ID.
fn replace(group: &mut Group, seat: usize) {
    let via = (seat + 1) % 3;
    let id = group.id(via, seat);
    wipe(group, seat);
    group.ctl_at_last(&[via], &["member", "remove", &id]);
    let (name, url) = (group.seats[seat].name.clone(), group.seats[seat].peer_url());
    group.ctl_at_last(&[via], &["member", "add", &name, "--peer-urls", &url]);
    group.start(seat, &ALL, "existing");
    group.wait_healthy(seat);
}

/// Restarts member 2 so far behind that its WAL then begins at a snapshot, like one whose first segments were purged.
fn catch_up_by_snapshot(group: &mut Group) {
    group.seats[2].kill();
    write_many(group, "mistake");
    group.restart(2);
    wait_logged(group, 2, "applied snapshot");
}

fn assert_stops(group: &mut Group, seat: usize) {
    assert!(!group.seats[seat].wait_end().success());
    let output = group.seats[seat].output();
    assert!(output.contains(STOPPED) && output.contains("start it with --join"));
    std::fs::write(group.seats[seat].log(), "").unwrap();
}

fn assert_is_refused(group: &mut Group) {
    assert_stops(group, 2);
    assert_eq!(value(group, 0, "account"), VALUE);
    assert_eq!(value(group, 1, "since"), "restore");
}

#[test]
fn an_old_member_that_boots_later_stops_until_it_is_restored_too() {
    let mut group = cluster(3, &FLAGS);
    let backup = outgrow_backup(&group);
    group.seats[2].kill();
    restore_quorum(&mut group, &backup);
    group.wait_healthy(1);
    let members = group.ctl(&[0], &["member", "list"]);
    group.seats[2].flags = vec!["--auto-rejoin".into(), "--pre-vote=false".into()];
    for _ in 0..2 {
        group.start(2, &ALL, "new");
        assert_is_refused(&mut group);
    }
    assert_eq!(group.ctl(&[0], &["member", "list"]), members);
    restore(&mut group, 2, &backup);
    group.restart(2);
    assert_eq!(value(&group, 2, "since"), "restore");
}

#[test]
fn an_old_leader_that_never_stopped_stops() {
    let mut group = cluster(3, &FLAGS);
    let backup = outgrow_backup(&group);
    group.seats[2].signal(Signal::STOP);
    restore_quorum(&mut group, &backup);
    group.seats[2].signal(Signal::CONT);
    assert_is_refused(&mut group);
}

/// One restored member is no quorum, so only etcd's check stops the old one.
#[test]
fn the_initial_corruption_check_advises_an_old_member() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    group.ctl_at_last(&[0], &["put", "account", "mistake"]);
    group.equal_hashes();
    group.seats[2].stop();
    restore_quorum(&mut group, &backup);
    assert_eq!(value(&group, 0, "since"), "restore");
    group.seats[1].kill();
    group.seats[2].flags = vec!["--feature-gates=InitialCorruptCheck=true".into()];
    group.start(2, &ALL, "new");
    assert!(!group.seats[2].wait_end().success());
    let output = group.seats[2].output();
    let reason = "found data inconsistency with peers\"";
    let line = output.lines().find(|line| line.contains(reason)).unwrap();
    assert!(line.contains("a restore left it out") && line.contains("start it with --join"));
}

/// The logs have no entry in common, and both histories began with the same backup.
#[test]
fn a_member_of_an_earlier_restore_gives_a_restored_one_no_quorum() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    for seat in ALL {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    catch_up_by_snapshot(&mut group);
    with_lineage(&group, 2);
    group.seats[2].stop();
    restore_quorum(&mut group, &backup);
    group.seats[0].kill();
    group.seats[1].kill();
    for seat in [2, 0] {
        group.start(seat, &ALL, "new");
    }
    wait_logged(&group, 0, IGNORED);
    wait_logged(&group, 2, IGNORED);
    group.start(1, &ALL, "new");
    assert_is_refused(&mut group);
}

#[test]
fn a_restored_member_that_campaigned_alone_still_ignores_an_earlier_restore() {
    let mut group = cluster(2, &[FLAGS[0], "--pre-vote=false"]);
    let backup = save(&group);
    for seat in [0, 1] {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    group.ctl_at_last(&[1], &["put", "account", "mistake"]);
    group.seats[1].stop();
    restore(&mut group, 0, &backup);
    for _ in 0..2 {
        group.seats[0].kill();
        std::fs::write(group.seats[0].log(), "").unwrap();
        group.start(0, &[0, 1], "new");
        // The second campaign begins after the first one's term is in the WAL.
        wait_for("a second 'became candidate'", || {
            (group.seats[0].output().matches("became candidate").count() > 1).then_some(())
        });
    }
    group.start(1, &[0, 1], "new");
    wait_logged(&group, 0, IGNORED);
    restore(&mut group, 1, &backup);
    group.restart(1);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn a_restored_member_that_stops_before_it_has_caught_up_starts_again() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    restore(&mut group, 2, &backup);
    restore_quorum(&mut group, &backup);
    write_many(&group, "later");
    // It hears the leader on the streams that it dials, but the snapshot cannot reach it.
    group.seats[2].flags = vec!["--listen-peer-urls=http://127.0.0.1:0".into()];
    let failures = |group: &Group| {
        let output = group.seats[0].output() + &group.seats[1].output();
        output.matches("failed to send database snapshot").count()
    };
    // The leader holds the first process's messages, including its first proposals.
    for _ in 0..2 {
        std::fs::write(group.seats[2].log(), "").unwrap();
        group.start(2, &ALL, "new");
        wait_logged(&group, 2, "elected leader");
        let before = failures(&group);
        wait_for("a failed snapshot", || {
            (failures(&group) > before).then_some(())
        });
        group.ctl_at_last(&[0], &["put", "account", "latest"]);
        group.seats[2].kill();
    }
    group.seats[2].flags.clear();
    group.restart(2);
    assert_eq!(value(&group, 2, "account"), "latest");
}

#[test]
fn a_restored_quorum_refuses_an_old_member_without_a_lineage() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    catch_up_by_snapshot(&mut group);
    group.seats[2].stop();
    std::fs::remove_file(record(&group, 2)).unwrap();
    restore_quorum(&mut group, &backup);
    group.start(2, &ALL, "new");
    assert_is_refused(&mut group);
}

#[test]
fn an_old_majority_does_not_overwrite_a_restored_member() {
    let mut group = cluster(3, &FLAGS);
    let backup = outgrow_backup(&group);
    group.seats[1].kill();
    group.seats[2].kill();
    restore(&mut group, 0, &backup);
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.start(0, &ALL, "new");
    wait_logged(&group, 0, "became pre-candidate");
    for seat in [1, 2] {
        group.start(seat, &ALL, "new");
    }
    assert_stops(&mut group, 0);
    for seat in [1, 2] {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn an_old_member_does_not_expel_a_restored_one_that_it_had_removed() {
    let mut group = cluster(3, &FLAGS);
    let backup = outgrow_backup(&group);
    replace(&mut group, 0);
    group.equal_hashes();
    group.seats[2].stop();
    restore_quorum(&mut group, &backup);
    group.start(2, &ALL, "new");
    // The old member can exit before the restored one has examined it.
    wait_for(&format!("{IGNORED:?} or {STOPPED:?}"), || {
        let has_logged = |seat: usize, text| group.seats[seat].output().contains(text);
        (has_logged(0, IGNORED) || has_logged(2, STOPPED)).then_some(())
    });
    group.ctl_at_last(&[0], &["put", "account", "still here"]);
    assert!(!group.seats[0].has_ended());
}

#[test]
fn members_that_a_forced_restore_has_removed_stop() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    // In the second round, the removed members are from a restore themselves.
    for _ in 0..2 {
        for seat in ALL {
            group.seats[seat].kill();
            std::fs::write(group.seats[seat].log(), "").unwrap();
        }
        restore(&mut group, 0, &backup);
        group.seats[0].flags = vec!["--force-new-cluster".into()];
        group.restart(0);
        group.seats[0].flags.clear();
        assert_eq!(value(&group, 0, "account"), VALUE);
        // It has no quorum until this member starts.
        group.ctl(
            &[0],
            &["member", "add", "new", "--peer-urls=unix://absent:0"],
        );
        for seat in [1, 2] {
            group.start(seat, &ALL, "new");
        }
        for seat in [1, 2] {
            group.seats[seat].wait_end();
            assert!(group.seats[seat].output().contains("permanently removed"));
        }
        assert!(!group.seats[0].has_ended());
        for seat in ALL {
            restore(&mut group, seat, &backup);
        }
        group.start_all();
        group.equal_hashes();
    }
}

#[test]
fn a_forced_restore_with_a_new_cluster_id_yields_to_the_quorum_that_it_removed() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    restore_with(&mut group, 0, &backup, &[]);
    group.ctl_at_last(&[1], &["put", "account", "later"]);
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    let output = failed_start(&mut group, 0);
    assert!(output.contains("are running with a quorum"), "{output}");

    let force = |group: &mut Group| {
        group.seats[1].kill();
        group.seats[2].kill();
        std::fs::remove_file(group.seats[0].data_dir.join("member/forced")).unwrap();
        group.restart(0);
        assert_eq!(value(group, 0, "account"), VALUE);
    };
    let start_others = |group: &mut Group| {
        for seat in [1, 2] {
            group.start(seat, &ALL, "new");
        }
    };
    let assert_yields = |group: &mut Group, expected: &str| {
        assert!(!group.seats[0].wait_end().success());
        assert!(group.seats[0].output().contains("another leader"));
        std::fs::write(group.seats[0].log(), "").unwrap();
        for seat in [1, 2] {
            assert_eq!(value(group, seat, "account"), expected);
        }
    };
    force(&mut group);
    // An old member cannot be forced beside it.
    let flags = std::mem::replace(
        &mut group.seats[1].flags,
        vec!["--force-new-cluster".into()],
    );
    let output = failed_start(&mut group, 1);
    assert!(output.contains("has removed this member"), "{output}");
    group.seats[1].flags = flags;
    start_others(&mut group);
    assert_yields(&mut group, "later");

    // A later restore revives the IDs that it has removed.
    force(&mut group);
    group.seats[0].stop();
    group.seats[0].flags.clear();
    for seat in [1, 2] {
        restore_with(&mut group, seat, &backup, &[]);
    }
    start_others(&mut group);
    group.ctl_at_last(&[1], &["put", "account", "latest"]);
    group.start(0, &ALL, "new");
    assert_yields(&mut group, "latest");
}

#[test]
fn without_the_restore_check_a_restored_member_meets_the_old_leader_as_in_etcd() {
    let mut group = cluster(3, &["--disable-actions=restore_check"]);
    let backup = outgrow_backup(&group);
    restore(&mut group, 0, &backup);
    group.start(0, &ALL, "new");
    // Raft either finds entries missing, or follows a leader that was elected since.
    wait_for("a successful read or 'out of range'", || {
        let read = group.try_ctl(&[0], &["get", "account"]).status.success();
        (read || group.seats[0].output().contains("out of range")).then_some(())
    });
    assert!(
        ALL.iter()
            .all(|seat| !group.seats[*seat].output().contains(IGNORED))
    );
}

/// The forced member was down when the others were added, so it has not removed them.
#[test]
fn a_forced_member_does_not_serve_beside_members_that_it_never_listed() {
    let mut group = cluster(1, &FLAGS);
    let copy = group.dir.path().join("copy");
    group.seats[0].stop();
    copy_dir(&group.seats[0].data_dir, &copy);
    group.restart(0);
    let add = |group: &mut Group| {
        let seat = group.add_seat(binary());
        let (name, url) = (group.seats[seat].name.clone(), group.seats[seat].peer_url());
        group.ctl_at_last(&[0], &["member", "add", &name, "--peer-urls", &url]);
    };
    for seat in [1, 2] {
        add(&mut group);
        group.start(seat, &ALL[..=seat], "existing");
        group.wait_healthy(seat);
    }
    outgrow_backup(&group);
    wipe(&mut group, 0);
    std::fs::rename(&copy, &group.seats[0].data_dir).unwrap();
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    for cause in ["another leader", "would serve a second cluster"] {
        group.start(0, &[0], "new");
        assert!(!group.seats[0].wait_end().success());
        assert!(group.seats[0].output().contains(cause));
    }
    // Without their quorum, it ignores them, even while it waits for a second voter.
    group.seats[1].kill();
    group.seats[2].kill();
    group.restart(0);
    // That lasts without the flag.
    group.seats[0].stop();
    group.seats[0].flags.clear();
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
    add(&mut group);
    let ignored = |group: &Group| group.seats[0].output().matches(IGNORED).count();
    let in_earlier_runs = ignored(&group);
    group.start(1, &ALL, "existing");
    wait_for(IGNORED, || {
        (ignored(&group) > in_earlier_runs).then_some(())
    });
    // A member that it adds itself is heard.
    group.start(3, &[0, 3], "existing");
    group.wait_healthy(3);
    assert_eq!(value(&group, 3, "account"), VALUE);
}

#[test]
fn a_forced_member_outlasts_a_leader_whose_quorum_it_has_removed() {
    let mut group = cluster(3, &FLAGS);
    group.seats[0].stop();
    let added = group.add_seat(binary());
    let url = group.seats[added].peer_url();
    group.ctl_at_last(&[1], &["member", "add", "m3", "--peer-urls", &url]);
    group.start(added, &[0, 1, 2, added], "existing");
    group.wait_healthy(added);
    group.ctl_at_last(&[1, 2, added], &["move-leader", &group.id(added, added)]);
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    // Beside a quorum, it can only be forced at another address.
    let elsewhere = format!(
        "http://{}:{}",
        group.seats[0].address,
        crate::harness::PEER_PORT + 100
    );
    let moved = ["listen", "initial-advertise"].map(|it| format!("--{it}-peer-urls={elsewhere}"));
    group.seats[0].flags.extend(moved);
    group.restart(0);
    group.seats[0].stop();
    group.seats[0].flags.truncate(1);
    group.restart(0);
    group.seats[1].wait_end();
    wait_for("the leader to step down", || {
        (!group.leads(added)).then_some(())
    });
    assert_eq!(value(&group, 0, "account"), VALUE);
}

/// etcd can move a directory to another history, and leaves `member/log-check` as it is.
#[test]
fn a_stale_lineage_does_not_split_a_restored_cluster() {
    let mut group = cluster(3, &FLAGS);
    let backup = save(&group);
    for seat in ALL {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    let stop_with_stale_lineage = |group: &mut Group| {
        let mut stale = with_lineage(group, 2);
        group.seats[2].kill();
        stale[2]["id"] = u64::MAX.into();
        std::fs::write(record(group, 2), stale.to_string()).unwrap();
    };
    // A matching entry outweighs it.
    group.ctl(&[2], &["defrag"]);
    stop_with_stale_lineage(&mut group);
    group.restart(2);
    let lineage = with_lineage(&group, 0)[2].clone();
    wait_for("the cluster's lineage", || {
        (with_lineage(&group, 2)[2] == lineage).then_some(())
    });
    // Without an entry in common, the missing stamp shows that another program has run.
    group.seats[1].kill();
    group.seats[2].stop();
    let (dir, copy) = (
        group.seats[2].data_dir.clone(),
        group.dir.path().join("copy"),
    );
    copy_dir(&dir, &copy);
    group.restart(2);
    write_many(&group, "later");
    group.restart(1);
    wait_logged(&group, 1, "applied snapshot");
    with_lineage(&group, 1);
    group.seats[1].stop();
    group.seats[0].kill();
    wipe(&mut group, 2);
    std::fs::rename(&copy, &dir).unwrap();
    stop_with_stale_lineage(&mut group);
    std::fs::remove_file(dir.join("member/snap/db.sums")).unwrap();
    group.start(1, &ALL, "new");
    group.restart(2);
    assert_eq!(value(&group, 2, "account"), "later");
}
