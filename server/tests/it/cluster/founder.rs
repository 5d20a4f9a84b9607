//! A cluster has grown from one member, whose flags still name only itself.
use std::path::Path;

use varve_testkit::Signal;

use super::group::{Group, etcd_37, wait_for};
use super::operator::{save, value, wait_logged, wipe};
use super::repair::{VALUE, cluster, utl};
use crate::harness::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Program, binary};

const FLAGS: [&str; 2] = ["--backend=btree", "--strict-reconfig-check=false"];
const HAS_OTHERS: &str = "but its cluster has others";
const SAME_TOKEN: &str = "--initial-cluster-token=tkn";
const SERVES: &str = "ready to serve";

fn grow(group: &mut Group, program: &Program) {
    for members in [&[0, 1][..], &[0, 1, 2]] {
        let seat = group.add_seat(program.clone());
        let (name, url) = (group.seats[seat].name.clone(), group.seats[seat].peer_url());
        group.ctl_at_last(&[0], &["member", "add", &name, "--peer-urls", &url]);
        group.start(seat, members, "existing");
        group.wait_healthy(seat);
    }
}

fn join(group: &mut Group, via: usize) -> usize {
    let seat = group.add_seat(binary());
    group.seats[seat].flags = vec![format!("--join={}", group.seats[via].client_url())];
    group.start(seat, &[seat], "new");
    assert_eq!(value(group, seat, "account"), VALUE);
    seat
}

/// Wipes the founder, and writes without it.
fn lose_founder(group: &mut Group) {
    wipe(group, 0);
    group.ctl_at_last(&[1], &["put", "account", "later"]);
}

fn restore_alone(group: &Group, seat: usize, backup: &Path, flags: &[&str]) {
    let (members, seat) = (group.initial_cluster(&[seat]), &group.seats[seat]);
    let args = [
        "snapshot",
        "restore",
        backup.to_str().unwrap(),
        &format!("--name={}", seat.name),
        &format!("--initial-cluster={members}"),
        &format!("--initial-advertise-peer-urls={}", seat.peer_url()),
    ];
    assert!(utl(&[&args[..], flags].concat(), &seat.data_dir));
}

fn restore_founder(group: &Group, backup: &Path, flags: &[&str]) {
    restore_alone(group, 0, backup, &[&[SAME_TOKEN][..], flags].concat());
}

fn start_founder(group: &mut Group, flags: &[&str]) {
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.seats[0].flags = flags.iter().map(ToString::to_string).collect();
    group.start(0, &[0], "new");
}

#[track_caller]
fn assert_refuses(group: &mut Group, flags: &[&str], cause: &str) {
    start_founder(group, flags);
    assert!(!group.seats[0].wait_end().success());
    let output = group.seats[0].output();
    assert!(
        output.contains(cause) && !output.contains(SERVES),
        "{output}"
    );
}

fn signal_others(group: &Group, signal: Signal) {
    group.seats[1].signal(signal);
    group.seats[2].signal(signal);
}

fn doctor(group: &Group) -> String {
    let mut command = std::process::Command::new(varve_testkit::program("varvectl"));
    let output = command
        .args(["--endpoints", &group.seats[0].client_url(), "doctor"])
        .args([DIAL_TIMEOUT, COMMAND_TIMEOUT])
        .output();
    let report = String::from_utf8(output.unwrap().stdout).unwrap();
    // Callers assert that it lacks a finding.
    assert!(report.contains("is the leader"), "{report}");
    report
}

#[test]
fn an_empty_founder_remembers_its_cluster_and_rejoins_it() {
    const WARNING: &str = "flags name none of its peers";
    let mut group = cluster(1, &FLAGS);
    // After a restore, the flags no longer reproduce the cluster ID.
    let backup = save(&group);
    wipe(&mut group, 0);
    restore_founder(&group, &backup, &[]);
    start_founder(&mut group, &[]);
    group.wait_healthy(0);
    assert!(!doctor(&group).contains(WARNING));
    grow(&mut group, &binary());
    wait_logged(&group, 0, WARNING);
    assert_eq!(doctor(&group).matches(WARNING).count(), 1);

    lose_founder(&mut group);
    assert_refuses(&mut group, &[], HAS_OTHERS);
    signal_others(&group, Signal::STOP);
    assert_refuses(&mut group, &[], HAS_OTHERS);
    signal_others(&group, Signal::CONT);
    start_founder(&mut group, &["--auto-rejoin"]);
    wait_logged(&group, 0, "rejoined the cluster as a voter");
    assert_eq!(value(&group, 0, "account"), "later");

    // It now has an ID that its flags do not reproduce.
    lose_founder(&mut group);
    assert_refuses(&mut group, &[], HAS_OTHERS);
    start_founder(&mut group, &["--initial-cluster-token=other"]);
    assert_eq!(value(&group, 0, "account"), "");
    wait_logged(&group, 1, r#""error":"cluster ID mismatch""#);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_founder_hears_etcd() {
    let mut group = Group::new(vec![super::group::varve("3.7")]).unwrap();
    group.flags = vec![FLAGS[1].to_owned()];
    group.start_all();
    let backup = save(&group);
    grow(&mut group, &etcd_37().unwrap());
    lose_founder(&mut group);
    assert_refuses(&mut group, &[], HAS_OTHERS);
    wipe(&mut group, 0);
    restore_founder(&group, &backup, &[]);
    assert_refuses(&mut group, &[FLAGS[0]], "is still running");
}

#[test]
fn a_restored_founder_serves_only_once_the_old_cluster_cannot() {
    let mut group = cluster(1, &FLAGS);
    grow(&mut group, &binary());
    let backup = save(&group);
    lose_founder(&mut group);
    restore_founder(&group, &backup, &[]);
    assert_refuses(&mut group, &[], "is still running");
    assert_refuses(&mut group, &["--auto-rejoin"], "is still running");
    group.seats[1].kill();
    group.seats[2].kill();
    group.start(1, &[1], "existing");
    start_founder(&mut group, &[]);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn an_added_member_that_is_restored_alone_recognizes_its_cluster_unless_the_token_is_new() {
    let mut group = cluster(1, &FLAGS);
    grow(&mut group, &binary());
    let backup = save(&group);
    let restore = |group: &mut Group, flags: &[&str]| {
        wipe(group, 2);
        group.ctl_at_last(&[0], &["put", "account", "later"]);
        restore_alone(group, 2, &backup, flags);
    };
    let assert_stops = |group: &mut Group, cause: &str| {
        assert!(!group.seats[2].wait_end().success());
        let output = group.seats[2].output();
        assert!(output.contains(cause), "{output}");
    };
    restore(&mut group, &[]);
    group.start(2, &[2], "new");
    assert_stops(&mut group, "is still running");

    restore(&mut group, &[SAME_TOKEN]);
    for seat in [0, 1] {
        group.seats[seat].signal(Signal::STOP);
    }
    group.start(2, &[2], "new");
    assert_eq!(value(&group, 2, "account"), VALUE);
    for seat in [0, 1] {
        group.seats[seat].signal(Signal::CONT);
    }
    assert_stops(&mut group, "another leader");

    // No ID in the snapshot derives from this token, as when the founder has left.
    let file = group.dir.path().join("member.yml");
    std::fs::write(&file, "initial-cluster-token: usual\n").unwrap();
    let file = format!("--config-file={}", file.display());
    restore(&mut group, &[&file]);
    std::fs::write(group.seats[2].log(), "").unwrap();
    group.start(2, &[2], "new");
    assert_stops(&mut group, "is still running");

    // The restore has the default name and peer URL, but the member still listens at its own.
    wipe(&mut group, 2);
    let args = ["snapshot", "restore", backup.to_str().unwrap()];
    assert!(utl(&args, &group.seats[2].data_dir));
    std::fs::write(group.seats[2].log(), "").unwrap();
    group.start(2, &[2], "new");
    assert_stops(&mut group, "unrelated");

    restore(&mut group, &[&file, "--initial-cluster-token=other"]);
    group.start(2, &[2], "new");
    assert_eq!(value(&group, 2, "account"), VALUE);
}

#[test]
fn a_founder_that_started_during_a_partition_stops_until_it_is_forced() {
    let mut group = cluster(1, &FLAGS);
    grow(&mut group, &binary());
    let backup = save(&group);
    for restore in [None, Some(&["--bump-revision=0"][..]), Some(&[])] {
        lose_founder(&mut group);
        if let Some(flags) = restore {
            restore_founder(&group, &backup, flags);
        }
        signal_others(&group, Signal::STOP);
        start_founder(&mut group, &[]);
        // Raft itself does not notice the other history in a log this long.
        for _ in 0..30 {
            group.ctl_at_last(&[0], &["put", "account", "split"]);
        }
        signal_others(&group, Signal::CONT);
        assert!(!group.seats[0].wait_end().success());
        assert!(group.seats[0].output().contains("another leader"));
        assert_refuses(&mut group, &["--auto-rejoin"], "a second cluster");
        assert_eq!(value(&group, 1, "account"), "later");
    }
    group.seats[1].kill();
    group.seats[2].kill();
    assert_refuses(&mut group, &[], "a second cluster");
    for flags in [&["--force-new-cluster"][..], &[]] {
        start_founder(&mut group, flags);
        assert_eq!(value(&group, 0, "account"), "split");
        group.seats[0].stop();
    }
}

#[test]
fn a_restored_founder_that_has_grown_again_stops_when_the_old_cluster_returns() {
    grown_founder_meets_old_cluster(&[]);
}

#[test]
fn a_grown_founder_also_stops_if_its_restore_kept_the_cluster_id() {
    grown_founder_meets_old_cluster(&["--bump-revision=0"]);
}

fn grown_founder_meets_old_cluster(restore_flags: &[&str]) {
    let mut group = cluster(1, &FLAGS);
    grow(&mut group, &binary());
    let backup = save(&group);
    lose_founder(&mut group);
    // The record that this leaves must not prevent the restore.
    assert_refuses(&mut group, &[], HAS_OTHERS);
    signal_others(&group, Signal::STOP);
    // Nor may a failed restore remove it.
    let (mut bytes, corrupt) = (
        std::fs::read(&backup).unwrap(),
        backup.with_extension("bad"),
    );
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&corrupt, bytes).unwrap();
    assert!(!utl(
        &["snapshot", "restore", corrupt.to_str().unwrap()],
        &group.seats[0].data_dir
    ));
    assert_refuses(&mut group, &[], HAS_OTHERS);
    restore_founder(&group, &backup, restore_flags);
    start_founder(&mut group, &[]);
    join(&mut group, 0);
    join(&mut group, 0);
    signal_others(&group, Signal::CONT);
    assert!(!group.seats[0].wait_end().success());
    assert!(group.seats[0].output().contains("another leader"));
    assert_refuses(&mut group, &[], "a second cluster");
    group.seats[1].kill();
    group.seats[2].kill();
    // Its own cluster now has a leader that it has never heard of.
    let leader = join(&mut group, 3);
    group.ctl_at_last(&[3, 4, leader], &["move-leader", &group.id(leader, leader)]);
    start_founder(&mut group, &[]);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

/// Restarts the founder with an archive, and returns that flag once there is a recovery point.
fn archive(group: &mut Group) -> String {
    let dir = group.dir.path().join("archive");
    std::fs::create_dir_all(&dir).unwrap();
    let flag = format!("--archive=file://{}", dir.display());
    group.seats[0].kill();
    start_founder(group, &[&flag, "--archive-lag=1s"]);
    wait_archived(group, 0);
    flag
}

fn wait_archived(group: &Group, seat: usize) {
    wait_for("a recovery point", || {
        let metrics = group.seats[seat].metrics()?;
        (!metrics.contains("varve_archive_restorable_revision 0")).then_some(())
    });
}

#[test]
fn a_founder_does_not_restore_an_archive_from_before_its_cluster_grew() {
    let mut group = cluster(1, &FLAGS);
    let flag = archive(&mut group);
    group.seats[0].stop();
    start_founder(&mut group, &[]);
    grow(&mut group, &binary());
    lose_founder(&mut group);
    // The advice depends on whether the others have a quorum at that time.
    assert_refuses(&mut group, &[&flag], "the data directory is empty");
    let output = group.seats[0].output();
    assert!(
        output.contains("Next flag: --auto-rejoin") || output.contains("start them first"),
        "{output}"
    );
}

#[test]
fn a_restore_before_a_late_mount_can_be_disabled_and_is_reported() {
    const COMPETING: &str = "competing histories";
    let mut group = cluster(1, &FLAGS);
    let flag = archive(&mut group);
    group.seats[0].stop();
    let (dir, volume) = (
        group.seats[0].data_dir.clone(),
        group.dir.path().join("volume"),
    );
    std::fs::rename(&dir, &volume).unwrap();
    let disabled = [&flag, "--disable-actions=archive_restore"];
    assert_refuses(&mut group, &disabled, "&& varve recover --");

    archive(&mut group);
    assert_eq!(value(&group, 0, "account"), VALUE);
    group.ctl(&[0], &["put", "account", "unmounted"]);
    assert!(!doctor(&group).contains(COMPETING));
    group.seats[0].stop();
    wipe(&mut group, 0);
    std::fs::rename(&volume, &dir).unwrap();
    archive(&mut group);
    wait_for(COMPETING, || {
        doctor(&group).contains(COMPETING).then_some(())
    });
}

/// Restores the founder from the archive in `flag`, and starts it.
fn rewind(group: &mut Group, flag: &str, token: &str) {
    let args = [
        "restore",
        &flag.replace("--archive", "--from"),
        &format!("--initial-cluster-token={token}"),
        "--name=m0",
        &format!("--initial-cluster={}", group.initial_cluster(&[0])),
        &format!(
            "--initial-advertise-peer-urls={}",
            group.seats[0].peer_url()
        ),
    ];
    assert!(utl(&args, &group.seats[0].data_dir));
    archive(group);
}

#[test]
fn a_start_from_the_directory_before_a_rewind_is_reported() {
    const COMPETING: &str = "competing histories";
    for is_repeated in [false, true] {
        let mut group = cluster(1, &FLAGS);
        let flag = archive(&mut group);
        group.seats[0].stop();
        let (dir, old) = (
            group.seats[0].data_dir.clone(),
            group.dir.path().join("old"),
        );
        std::fs::rename(&dir, &old).unwrap();
        rewind(&mut group, &flag, "first");
        if is_repeated {
            // The history ends with the timeline of a member that joined it.
            let seat = join(&mut group, 0);
            group.seats[seat].stop();
            group.seats[seat]
                .flags
                .extend([flag.clone(), "--archive-lag=1s".to_owned()]);
            group.seats[0].stop();
            start_founder(&mut group, &[]);
            group.start(seat, &[seat], "new");
            group.ctl_at_last(&[seat], &["put", "account", "joined"]);
            wait_archived(&group, seat);
            group.seats[seat].stop();
            wipe(&mut group, 0);
            rewind(&mut group, &flag, "second");
        }
        group.ctl(&[0], &["put", "account", "rewound"]);
        assert!(!doctor(&group).contains(COMPETING));
        group.seats[0].stop();
        wipe(&mut group, 0);
        std::fs::rename(&old, &dir).unwrap();
        archive(&mut group);
        wait_for(COMPETING, || {
            doctor(&group).contains(COMPETING).then_some(())
        });
    }
}

#[test]
fn a_member_warns_of_peers_that_its_directory_lacks() {
    let mut group = cluster(1, &FLAGS);
    let backup = save(&group);
    wipe(&mut group, 0);
    restore_founder(&group, &backup, &[]);
    start_founder(
        &mut group,
        &["--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2"],
    );
    wait_logged(&group, 0, "not in this data directory's cluster");
}

#[test]
fn a_member_without_a_quorum_warns_of_another_peer_url() {
    let mut group = cluster(2, &["--election-timeout=500"]);
    group.seats[0].kill();
    group.seats[1].kill();
    let moved = format!(
        "--initial-advertise-peer-urls=http://{}:1",
        group.seats[0].address
    );
    start_founder(&mut group, &[&moved]);
    wait_logged(&group, 0, "advertises other peer URLs");
}
