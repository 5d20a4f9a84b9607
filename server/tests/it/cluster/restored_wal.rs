//! A restore on members that keep their WAL in `--wal-dir`.
use std::path::PathBuf;

use super::group::Group;
use super::operator::{preflight, restore, save, value};
use super::repair::{VALUE, failed_start};

/// A member with `--wal-dir`, restored without that flag after `restores - 1` earlier restores. Returns the directory.
fn restored_beside_its_wal(restores: usize) -> (Group, PathBuf) {
    let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
    let wal = group.dir.path().join("wal-volume");
    group.seats[0].flags = vec![
        "--backend=btree".into(),
        format!("--wal-dir={}", wal.display()),
    ];
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    let backup = save(&group);
    for round in 0..restores {
        if round > 0 {
            std::fs::remove_dir_all(&wal).unwrap();
            group.restart(0);
        }
        group.ctl(&[0], &["put", "account", "mistake"]);
        restore(&mut group, 0, &backup);
    }
    (group, wal)
}

#[test]
fn the_old_wal_is_not_replayed_onto_a_restored_database() {
    for restores in [1, 2] {
        let (mut group, wal) = restored_beside_its_wal(restores);
        let output = failed_start(&mut group, 0);
        assert!(
            output.contains("the WAL is from before the restore"),
            "{output}"
        );
        assert!(preflight(&group, 0).contains("the WAL is from before the restore"));

        std::fs::rename(&wal, group.dir.path().join("old-wal")).unwrap();
        std::fs::create_dir(&wal).unwrap();
        let report = preflight(&group, 0);
        assert!(report.contains("move the restored WAL"), "{report}");
        for _ in 0..2 {
            group.restart(0);
            assert_eq!(value(&group, 0, "account"), VALUE);
            group.seats[0].stop();
        }
    }
}

#[test]
fn a_restored_database_without_its_wal_is_not_paired_with_the_old_one() {
    let (mut group, _) = restored_beside_its_wal(1);
    std::fs::remove_dir_all(group.seats[0].data_dir.join("member/wal")).unwrap();
    let output = failed_start(&mut group, 0);
    assert!(
        output.contains("the WAL is from before the restore"),
        "{output}"
    );
}

#[test]
fn a_wal_directory_that_links_to_the_restored_wal_is_left_alone() {
    let (mut group, wal) = restored_beside_its_wal(1);
    std::fs::remove_dir_all(&wal).unwrap();
    std::os::unix::fs::symlink(group.seats[0].data_dir.join("member/wal"), &wal).unwrap();
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}
