//! Recovery never undoes a restore, a clone or a forced cluster, and acts only on proof.
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::group::{Group, wait_for};
use super::membership::peer_json;
use super::repair::explicit::assert_repair;
use super::repair::{
    VALUE, assert_serves_the_value, cluster, failed_start, flip, stop_and_corrupt, utl,
};

const ALL: [usize; 3] = [0, 1, 2];

pub(super) fn copy_dir(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(status.unwrap().success());
}

pub(super) fn wipe(group: &mut Group, seat: usize) {
    group.seats[seat].kill();
    std::fs::remove_dir_all(&group.seats[seat].data_dir).unwrap();
}

pub(super) fn save(group: &Group) -> PathBuf {
    let backup = group.dir.path().join("backup");
    group.ctl(&[0], &["snapshot", "save", backup.to_str().unwrap()]);
    backup
}

/// Restores with the token and the addresses of the running cluster, so with the same IDs.
pub(super) fn restore(group: &mut Group, seat: usize, backup: &Path) {
    restore_with(group, seat, backup, &["--bump-revision=0"]);
}

/// Without `flags`, only the member IDs stay the same.
pub(super) fn restore_with(group: &mut Group, seat: usize, backup: &Path, flags: &[&str]) {
    wipe(group, seat);
    let members: Vec<_> = (0..group.seats.len()).collect();
    let seat = &group.seats[seat];
    let args = [
        "snapshot",
        "restore",
        backup.to_str().unwrap(),
        "--initial-cluster-token=tkn",
        &format!("--name={}", seat.name),
        &format!("--initial-cluster={}", group.initial_cluster(&members)),
        &format!("--initial-advertise-peer-urls={}", seat.peer_url()),
    ];
    assert!(utl(&[&args[..], flags].concat(), &seat.data_dir));
}

pub(super) fn value(group: &Group, seat: usize, key: &str) -> String {
    let value = group.ctl_at_last(&[seat], &["get", key, "--print-value-only"]);
    value.trim_end().to_owned()
}

pub(super) fn wait_logged(group: &Group, seat: usize, text: &str) {
    wait_for(text, || {
        group.seats[seat].output().contains(text).then_some(())
    });
}

/// Overwrites each occurrence of `old` in place.
pub(crate) fn alter(path: &Path, old: &str, new: &str) {
    let (bytes, file) = (
        std::fs::read(path).unwrap(),
        std::fs::File::options().write(true).open(path).unwrap(),
    );
    let found = (0..)
        .zip(bytes.windows(old.len()))
        .filter(|(_, window)| *window == old.as_bytes());
    assert!(
        found
            .map(|(at, _)| file.write_all_at(new.as_bytes(), at).unwrap())
            .count()
            > 0
    );
}

fn database(group: &Group, seat: usize) -> PathBuf {
    group.seats[seat].data_dir.join("member/snap/db")
}

#[test]
fn the_restart_for_a_repair_does_not_force_a_new_cluster_again() {
    let mut group = cluster(1, &["--backend=btree"]);
    group.seats[0].stop();
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    group.restart(0);
    let added = group.add_seat(crate::harness::binary());
    let url = group.seats[added].peer_url();
    group.ctl_at_last(&[0], &["member", "add", "m1", "--peer-urls", &url]);
    group.start(added, &[0, added], "existing");
    group.wait_healthy(added);
    assert!(flip(&database(&group, 0)) > 0);
    group.try_ctl(&[0], &["get", "account"]);
    wait_logged(&group, 0, "ignored --force-new-cluster");
    assert_serves_the_value(&group, 0);
    assert_eq!(group.ctl(&[0], &["member", "list"]).lines().count(), 2);
}

/// All three directories are copied. The copies of two members take over the addresses and write on.
#[test]
fn a_peer_with_the_same_ids_and_another_history_is_not_a_source() {
    let mut group = cluster(3, &["--backend=btree"]);
    let copy = |group: &Group, seat: usize| group.dir.path().join(format!("copy-{seat}"));
    for seat in ALL {
        group.seats[seat].stop();
        copy_dir(&group.seats[seat].data_dir, &copy(&group, seat));
    }
    group.start_all();
    group.ctl(&[0], &["put", "history", "original"]);
    stop_and_corrupt(&mut group, 0);
    for seat in [1, 2] {
        wipe(&mut group, seat);
    }
    for seat in [1, 2] {
        std::fs::rename(copy(&group, seat), &group.seats[seat].data_dir).unwrap();
        group.start(seat, &ALL, "new");
    }
    for _ in 0..10 {
        group.ctl_at_last(&[1], &["put", "history", "copy"]);
    }
    let preflight = preflight(&group, 0);
    assert!(preflight.contains("rebuild it from the WAL"), "{preflight}");
}

pub(super) fn preflight(group: &Group, seat: usize) -> String {
    let seat = &group.seats[seat];
    let output = Command::new(varve_testkit::program("varve"))
        .args(["preflight", "--name", &seat.name, "--data-dir"])
        .arg(&seat.data_dir)
        .args(["--initial-advertise-peer-urls", &seat.peer_url()])
        .args(&seat.flags)
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn preflight_prints_the_plan_and_changes_nothing() {
    let mut group = cluster(3, &["--backend=btree"]);
    stop_and_corrupt(&mut group, 2);
    let before = std::fs::read(database(&group, 2)).unwrap();
    let report = preflight(&group, 2);
    assert!(
        report.contains("a start would move the database aside and copy it from"),
        "{report}"
    );
    assert_eq!(std::fs::read(database(&group, 2)).unwrap(), before);
    for name in ["member/repair", "member/corrupt"] {
        assert!(!group.seats[2].data_dir.join(name).exists());
    }
}

#[test]
fn a_donor_that_another_member_contradicts_is_not_copied() {
    let mut group = cluster(3, &["--backend=btree", "--scrub-rate=0"]);
    stop_and_corrupt(&mut group, 1);
    std::fs::remove_file(database(&group, 1).with_extension("sums")).unwrap();
    group.restart(1);
    stop_and_corrupt(&mut group, 0);
    group.restart(0);
    assert_serves_the_value(&group, 0);
    assert_eq!(group.seats[0].actions("repair_from_wal"), 1);
}

#[test]
fn a_corrupt_database_that_is_ahead_of_its_wal_is_kept() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        let mut group = cluster(1, &[engine]);
        let (wal, short) = (
            group.seats[0].data_dir.join("member/wal"),
            group.dir.path().join("short"),
        );
        group.seats[0].stop();
        copy_dir(&wal, &short);
        group.restart(0);
        group.ctl(&[0], &["put", "acknowledged", "x"]);
        stop_and_corrupt(&mut group, 0);
        std::fs::remove_dir_all(&wal).unwrap();
        std::fs::rename(&short, &wal).unwrap();
        let output = failed_start(&mut group, 0);
        assert!(
            output.contains("the WAL ends before entries")
                && output.contains("If its cluster has other members")
                && output.contains("varve recover --"),
            "{engine}: {output}"
        );
        assert!(!group.seats[0].data_dir.join("member/corrupt/1").exists());
    }
}

#[test]
fn a_finding_that_the_next_start_cannot_confirm_is_dropped() {
    let mut group = cluster(1, &["--backend=btree"]);
    let backup = save(&group);
    restore(&mut group, 0, &backup);
    group.restart(0);
    stop_and_corrupt(&mut group, 0);
    let output = failed_start(&mut group, 0);
    assert!(
        output.contains("no source for the database") && !output.contains("member remove"),
        "{output}"
    );
    // The same bytes read correctly again.
    alter(&database(&group, 0), "balance=1100", VALUE);
    group.restart(0);
    assert_serves_the_value(&group, 0);
}

#[test]
fn a_database_file_that_an_operator_swapped_in_gets_new_checksums() {
    let mut group = cluster(1, &["--backend=btree"]);
    let backup = save(&group);
    restore(&mut group, 0, &backup);
    group.restart(0);
    group.seats[0].stop();
    let edited = group.dir.path().join("edited");
    std::fs::copy(database(&group, 0), &edited).unwrap();
    alter(&edited, VALUE, "balance=2000");
    // File timestamps advance only at a kernel tick.
    std::thread::sleep(std::time::Duration::from_millis(50));
    std::fs::rename(&edited, database(&group, 0)).unwrap();
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), "balance=2000");
}

#[test]
fn a_copied_directory_keeps_its_checksums_unless_it_was_edited_before() {
    let mut group = cluster(1, &["--backend=btree"]);
    let backup = save(&group);
    restore(&mut group, 0, &backup);
    group.restart(0);
    group.seats[0].stop();
    let (dir, original) = (
        group.seats[0].data_dir.clone(),
        group.dir.path().join("original"),
    );
    std::fs::rename(&dir, &original).unwrap();
    copy_dir(&original, &dir);
    alter(&database(&group, 0), VALUE, "balance=2000");
    assert!(failed_start(&mut group, 0).contains("page checksum"));

    std::fs::rename(&dir, group.dir.path().join("corrupt")).unwrap();
    alter(&original.join("member/snap/db"), VALUE, "balance=2000");
    // File timestamps advance only at a kernel tick.
    std::thread::sleep(std::time::Duration::from_millis(50));
    copy_dir(&original, &dir);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), "balance=2000");
}

#[test]
fn a_restored_member_that_lost_its_database_gets_the_restored_keys_back() {
    let mut group = cluster(3, &["--backend=btree"]);
    let backup = save(&group);
    for seat in ALL {
        restore_with(&mut group, seat, &backup, &[]);
    }
    group.start_all();
    group.seats[2].stop();
    std::fs::remove_dir_all(group.seats[2].data_dir.join("member/snap")).unwrap();
    assert!(failed_start(&mut group, 2).contains("the database is missing"));
    assert_repair(&group, 2, &["--apply"], 0, "Done");
    group.restart(2);
    assert_eq!(value(&group, 2, "account"), VALUE);
}

#[test]
fn empty_members_get_the_database_of_a_restored_one() {
    let mut group = cluster(3, &["--backend=btree", "--auto-rejoin"]);
    let backup = save(&group);
    wipe(&mut group, 1);
    wipe(&mut group, 2);
    restore_with(&mut group, 0, &backup, &[]);
    group.start_all();
    for seat in ALL {
        assert_eq!(value(&group, seat, "account"), VALUE);
    }
}

#[test]
fn an_empty_member_that_joined_a_restored_cluster_does_not_bootstrap() {
    let mut group = cluster(3, &["--backend=btree"]);
    let backup = save(&group);
    wipe(&mut group, 2);
    for seat in [0, 1] {
        restore(&mut group, seat, &backup);
    }
    group.start(0, &ALL, "new");
    peer_json(&group, 0, "/version");
    // The join is recorded, and then the WAL cannot be created.
    let obstacle = group.seats[2].data_dir.join("member/wal/create.tmp");
    std::fs::create_dir_all(&obstacle).unwrap();
    group.start(2, &ALL, "new");
    assert!(!group.seats[2].wait_end().success());
    std::fs::remove_dir(obstacle).unwrap();
    group.seats[0].stop();

    group.start(2, &ALL, "new");
    assert!(!group.seats[2].wait_end().success());
    wait_logged(&group, 2, "cannot fetch cluster info from peer urls");
    for seat in [0, 1] {
        group.start(seat, &ALL, "new");
    }
    group.wait_healthy(0);
    group.start(2, &ALL, "new");
    assert_eq!(value(&group, 2, "account"), VALUE);
}

#[test]
fn a_restore_beside_the_old_cluster_is_rejected_and_then_completes() {
    let mut group = cluster(3, &["--backend=btree", "--auto-rejoin"]);
    let backup = save(&group);
    group.ctl(&[0], &["put", "account", "mistake"]);
    for seat in [0, 1] {
        restore(&mut group, seat, &backup);
        let output = failed_start(&mut group, seat);
        assert!(output.contains("is still running"), "{output}");
    }
    restore(&mut group, 2, &backup);
    group.start_all();
    for seat in ALL {
        assert_eq!(value(&group, seat, "account"), VALUE);
    }
}

#[test]
fn a_replaced_member_whose_volume_returns_rejoins_and_a_second_one_waits() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    let volume = |group: &Group, seat: usize| group.dir.path().join(format!("volume-{seat}"));
    let mount = |group: &mut Group, seat: usize| {
        wipe(group, seat);
        std::fs::rename(volume(group, seat), &group.seats[seat].data_dir).unwrap();
        std::fs::write(group.seats[seat].log(), "").unwrap();
        group.start(seat, &ALL, "new");
    };
    for (seat, outcome) in [
        (0, "rejoined the cluster as a voter"),
        (1, "may only be mounted late"),
    ] {
        group.seats[seat].stop();
        std::fs::rename(&group.seats[seat].data_dir, volume(&group, seat)).unwrap();
        group.start(seat, &ALL, "new");
        wait_logged(&group, seat, outcome);
    }
    mount(&mut group, 1);
    group.wait_healthy(1);
    mount(&mut group, 0);
    wait_logged(&group, 0, "rejoined the cluster as a voter");
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn a_process_with_another_token_does_not_replace_a_member() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    let members = group.ctl(&[1], &["member", "list"]);
    wipe(&mut group, 0);
    group.seats[0].flags = vec!["--initial-cluster-token=other".into()];
    group.start(0, &ALL, "new");
    wait_logged(&group, 0, "its cluster has another token");
    group.seats[0].kill();
    group.start(0, &ALL, "existing");
    assert!(!group.seats[0].wait_end().success());
    assert!(!group.seats[0].data_dir.join("member/wal").exists());
    assert_eq!(group.ctl_at_last(&[1], &["member", "list"]), members);
}

#[test]
fn a_wiped_member_rejoins_although_its_flags_reproduce_no_id() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    group.flags.push("--initial-cluster-token=renamed".into());
    for seat in [1, 2] {
        group.seats[seat].stop();
        group.restart(seat);
    }
    wipe(&mut group, 0);
    group.start(0, &ALL, "existing");
    wait_logged(&group, 0, "rejoined the cluster as a voter");
}

#[test]
fn a_second_member_without_its_wal_volume_waits() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    for (seat, outcome) in [
        (0, "rejoined the cluster as a voter"),
        (1, "may only be mounted late"),
    ] {
        group.seats[seat].stop();
        std::fs::remove_dir_all(group.seats[seat].data_dir.join("member/wal")).unwrap();
        group.start(seat, &ALL, "new");
        wait_logged(&group, seat, outcome);
    }
}

#[test]
fn a_forced_cluster_continues_from_a_database_that_is_ahead_of_its_wal() {
    let mut group = cluster(3, &[]);
    let (wal, short) = (
        group.seats[0].data_dir.join("member/wal"),
        group.dir.path().join("short"),
    );
    copy_dir(&wal, &short);
    group.ctl(&[0], &["put", "later", "x"]);
    for seat in ALL {
        group.seats[seat].stop();
    }
    std::fs::remove_dir_all(&wal).unwrap();
    std::fs::rename(&short, &wal).unwrap();
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    for _ in 0..2 {
        group.restart(0);
        assert_eq!(group.ctl(&[0], &["member", "list"]).lines().count(), 1);
        assert_eq!(value(&group, 0, "later"), "x");
        group.seats[0].stop();
        group.seats[0].flags.clear();
    }
}

#[test]
fn a_rebuild_keeps_a_rejected_learner_out_when_the_limit_is_raised() {
    // As 3.5, every restart derives the membership from the log.
    let mut group = cluster(1, &["--compat-version=3.7"]);
    // This moves the keys out of the page that holds the membership, which must stay readable.
    group.ctl_at_last(&[0], &["put", "padding", &"x".repeat(8192)]);
    let add = |name, url| ["member", "add", name, "--learner", "--peer-urls", url];
    group.ctl_at_last(&[0], &add("first", "unix://first:0"));
    group.ctl_fails(&[0], &add("second", "unix://second:0"));
    let members = group.ctl(&[0], &["member", "list"]);
    stop_and_corrupt(&mut group, 0);
    group.seats[0].flags = vec!["--max-learners=2".into()];
    group.restart(0);
    assert_serves_the_value(&group, 0);
    assert_eq!(group.ctl(&[0], &["member", "list"]), members);
}

#[test]
fn a_rejoin_keeps_a_wal_directory_that_is_a_symbolic_link() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    let (link, disk) = (
        group.seats[2].data_dir.join("member/wal"),
        group.dir.path().join("disk"),
    );
    group.seats[2].stop();
    std::fs::rename(&link, &disk).unwrap();
    std::os::unix::fs::symlink(&disk, &link).unwrap();
    assert!(flip(&disk) > 0);
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "rejoined the cluster as a voter");
    assert_eq!(std::fs::read_link(&link).unwrap(), disk);
}

#[test]
fn no_voter_is_removed_if_its_files_cannot_be_moved() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    let members = group.ctl(&[0], &["member", "list"]);
    group.seats[2].stop();
    assert!(flip(&group.seats[2].data_dir.join("member/wal")) > 0);
    std::fs::write(group.seats[2].data_dir.join("member/corrupt"), "").unwrap();
    assert!(failed_start(&mut group, 2).contains("member/corrupt"));
    assert_eq!(group.ctl_at_last(&[0], &["member", "list"]), members);
}

#[test]
fn a_member_whose_directory_is_deleted_exits() {
    let mut group = cluster(1, &[]);
    std::fs::rename(&group.seats[0].data_dir, group.dir.path().join("elsewhere")).unwrap();
    assert!(!group.seats[0].wait_end().success());
    assert!(group.seats[0].output().contains("was deleted or replaced"));
}

#[test]
fn the_comparison_finds_a_different_permission_while_clients_write() {
    let mut group = cluster(3, &["--backend=btree"]);
    group.ctl(&[0], &["role", "add", "reader"]);
    group.ctl(
        &[2],
        &["role", "grant-permission", "reader", "read", "public-key"],
    );
    group.seats[2].stop();
    alter(&database(&group, 2), "public-key", "secret-key");
    std::fs::remove_file(database(&group, 2).with_extension("sums")).unwrap();
    group.restart(2);
    wait_for("the repair", || {
        group.try_ctl(&[0], &["put", "load", "x"]);
        (group.seats[2].actions("repair_from_peer") == 1).then_some(())
    });
    assert!(
        group.seats[2]
            .output()
            .contains("differs from a quorum in: auth")
    );
    assert!(
        group
            .ctl(&[2], &["role", "get", "reader"])
            .contains("public-key")
    );
}

#[test]
fn a_leader_that_shuts_down_hands_over_its_leases() {
    let mut group = cluster(3, &["--election-timeout=5000"]);
    let leader = group.leader();
    group.ctl(&[leader], &["lease", "grant", "600"]);
    group.seats[leader].stop();
    let successor = group.leader();
    wait_for("the handover", || {
        (group.seats[successor].actions("lease_handover") == 1).then_some(())
    });
}

#[test]
fn early_elections_can_be_turned_off() {
    let mut group = cluster(3, &["--disable-actions=early_election"]);
    let leader = group.leader();
    group.seats[leader].kill();
    group.leader();
    for seat in group.running() {
        assert_eq!(group.seats[seat].actions("early_election"), 0);
    }
}

#[test]
fn a_copy_at_another_address_does_not_replace_a_stopped_member() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    let id = group.id(0, 2);
    group.seats[2].stop();
    let copy = group.dir.path().join("copy");
    let own = std::mem::replace(&mut group.seats[2].data_dir, copy);
    group.seats[2].flags = vec!["--listen-peer-urls=http://127.0.0.1:0".into()];
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "not reachable at its advertised peer URLs");
    group.seats[2].kill();
    (group.seats[2].data_dir, group.seats[2].flags) = (own, Vec::new());
    group.restart(2);
    assert_eq!(group.id(0, 2), id);
}
