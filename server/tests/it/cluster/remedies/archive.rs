//! A recovery uses the archive only if nothing else has later writes.
use varve_diagnosis::remedy::Remedy;

use super::{
    ALL, BTREE, advised, cluster, quote, recover_and_start, restore_flags, run, save_backup, shell,
    wal,
};
use crate::cluster::group::{Group, wait_for};
use crate::cluster::operator::{copy_dir, value, wait_logged};
use crate::cluster::repair::flip;
use crate::harness::scratch;

fn archived(members: usize) -> (Group, tempfile::TempDir) {
    let archive = scratch();
    let flag = format!("--archive=file://{}", archive.path().display());
    let group = cluster(members, &[&flag, "--archive-lag=200ms", BTREE]);
    (0..members).for_each(|seat| wait_archived(&group, seat, 2));
    (group, archive)
}

fn wait_archived(group: &Group, seat: usize, revision: u64) {
    let line = format!("varve_archive_restorable_revision {revision}");
    wait_for("a recovery point", || {
        group.seats[seat].metrics()?.contains(&line).then_some(())
    });
}

fn lose(group: &mut Group, seat: usize) {
    group.seats[seat].stop();
    for dir in [&group.seats[seat].data_dir, &wal(group, seat)] {
        std::fs::remove_dir_all(dir).unwrap();
    }
}

#[test]
fn a_member_of_a_running_cluster_rejoins() {
    let (mut group, _archive) = archived(3);
    lose(&mut group, 2);
    group.ctl_at_last(&[0, 1], &["put", "later", "x"]);
    let flag = advised(&mut group, 2, Remedy::Rejoin);
    group.seats[2].flags.push(flag);
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "rejoined the cluster as a voter");
    assert_eq!(value(&group, 2, "later"), "x");
}

#[test]
fn a_member_whose_peers_are_down_is_told_to_start_them() {
    let (mut group, _archive) = archived(3);
    lose(&mut group, 0);
    (1..3).for_each(|seat| group.seats[seat].kill());
    group.start(0, &ALL, "new");
    assert!(!group.seats[0].wait_end().success());
    let log = group.seats[0].output();
    assert!(log.contains("start them first"), "{log}");
    assert!(log.contains("&& varve recover --"), "{log}");
}

#[test]
fn the_only_member_restores_the_newer_of_its_database_and_its_archive() {
    let (mut group, _archive) = archived(1);
    group.seats[0].stop();
    // A full disk leaves the database behind in the same way.
    let snap = group.seats[0].data_dir.join("member/snap");
    let stale = group.dir.path().join("stale");
    copy_dir(&snap, &stale);
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    wait_archived(&group, 0, 3);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    let command = advised(&mut group, 0, Remedy::Recover);
    let plan = run(&group, &command, 0);
    assert!(plan.contains("\n  Use "), "{plan}");

    std::fs::remove_dir_all(&snap).unwrap();
    std::fs::rename(&stale, &snap).unwrap();
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
    assert_eq!(value(&group, 0, "later"), "x");
}

#[test]
fn an_unreadable_archive_is_reported_with_its_cause() {
    let (mut group, archive) = archived(1);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    archive.close().unwrap();
    let command = advised(&mut group, 0, Remedy::Recover);
    let refusal = run(&group, &command, 1);
    assert!(
        refusal.contains("failed to read file://") && refusal.contains("unreadable: "),
        "{refusal}"
    );
    assert!(!refusal.contains("Next command"), "{refusal}");
}

#[test]
fn a_database_without_a_wal_keeps_the_writes_that_its_archive_lacks() {
    let (mut group, _archive) = archived(1);
    group.seats[0].stop();
    let flags = std::mem::replace(&mut group.flags, vec![BTREE.to_owned()]);
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    group.flags = flags;
    std::fs::remove_dir_all(wal(&group, 0)).unwrap();
    let command = advised(&mut group, 0, Remedy::Recover);
    let refusal = run(&group, &command, 1);
    let (_, both) = refusal.split_once("To go without it, pass ").unwrap();
    // Only the WAL could have shown that the database continues the archive.
    let own = quote(&group.seats[0].data_dir);
    let refusal = run(&group, &format!("{command} {both}"), 1);
    assert!(
        refusal.contains(&format!("remove your --use flags and pass --use {own}")),
        "{refusal}"
    );
    recover_and_start(&mut group, &format!("{command} --use {own}"), &[]);
    assert_eq!(value(&group, 0, "later"), "x");
}

#[test]
fn doctor_reports_an_archive_that_needs_a_timeline() {
    let (mut group, archive) = archived(1);
    let doctor = format!(
        "varvectl doctor --endpoints {}",
        group.seats[0].client_url()
    );
    let report = |group: &Group| String::from_utf8(shell(group, &doctor).stdout).unwrap();
    assert!(report(&group).contains("Backups: the archive is up to date"));
    save_backup(&group);
    lose(&mut group, 0);
    let member = restore_flags(&group, &group.seats[0].data_dir).replace("token tkn", "token new");
    run(
        &group,
        &format!("varveutl snapshot restore BACKUP {member}"),
        0,
    );
    group.flags.push("--initial-cluster-token=new".to_owned());
    group.restart(0);
    let report = wait_for("the finding", || {
        Some(report(&group)).filter(|it| it.contains("another cluster's history"))
    });
    assert!(
        report.contains("Backups: an archive needs attention"),
        "{report}"
    );
    let verify = format!(
        "varveutl archive verify --from file://{}",
        archive.path().display()
    );
    assert!(run(&group, &verify, 1).contains("--timeline"));
}

#[test]
fn a_restore_uses_the_key_in_the_configuration_file() {
    let (mut group, archive) = (cluster(1, &[BTREE]), scratch());
    group.seats[0].stop();
    run(&group, "varveutl archive keygen key", 0);
    let (url, key) = (
        format!("file://{}", archive.path().display()),
        group.dir.path().join("key"),
    );
    group.flags.extend([
        format!("--archive={url}"),
        format!("--archive-key-file={}", key.display()),
        "--archive-lag=200ms".to_owned(),
    ]);
    group.restart(0);
    wait_archived(&group, 0, 2);
    group.seats[0].stop();
    let restore = format!("varveutl restore --from {url} --data-dir new");
    run(&group, &restore, 1);
    std::fs::write(group.dir.path().join("m0.yml"), "archive-key-file: key\n").unwrap();
    let notes = run(&group, &format!("{restore} --config-file m0.yml"), 0);
    assert!(notes.contains("restored revision 2 "), "{notes}");
}

#[test]
fn leftover_files_do_not_block_the_printed_recovery() {
    let (mut group, _archive) = archived(1);
    group.seats[0].stop();
    for dir in [
        &group.seats[0].data_dir.join("member/snap"),
        &wal(&group, 0),
    ] {
        std::fs::remove_dir_all(dir).unwrap();
    }
    let command = advised(&mut group, 0, Remedy::Recover);
    assert!(group.seats[0].output().contains("contains other files"));
    recover_and_start(&mut group, &command, &[]);
}

#[test]
fn an_automatic_restore_keeps_the_wal_on_its_volume() {
    let (mut group, _archive) = archived(1);
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    wait_archived(&group, 0, 3);
    lose(&mut group, 0);
    // A link stands in for a mount point.
    let volume = group.dir.path().join("volume");
    std::fs::create_dir_all(volume.join("lost+found")).unwrap();
    std::os::unix::fs::symlink(&volume, wal(&group, 0)).unwrap();
    group.start(0, &[0], "new");
    group.wait_healthy(0);
    assert_eq!(value(&group, 0, "later"), "x");
    assert!(
        volume
            .join("0000000000000000-0000000000000000.wal")
            .is_file()
    );
}
