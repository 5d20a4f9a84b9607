//! A member with a corrupt database rebuilds it and keeps its ID.
pub(super) mod explicit;

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::group::{Group, wait_for};
use crate::harness::{binary, require_varve};

pub(super) const VALUE: &str = "balance=1000";
const NO_SOURCE: &str = "no source for the database";
/// Raft logs this as soon as a member runs.
const RUNNING: &str = "became follower";

/// A running cluster whose key `account` has `VALUE`.
pub(super) fn cluster(members: usize, flags: &[&str]) -> Group {
    require_varve();
    let mut group = Group::new(vec![binary(); members]).unwrap();
    group.flags = flags.iter().map(ToString::to_string).collect();
    group.start_all();
    for (key, value) in [("before", "x"), ("account", VALUE), ("after", "x")] {
        group.ctl(&[0], &["put", key, value]);
    }
    group.equal_hashes();
    group
}

/// Flips a bit in each copy of `VALUE` under `path`, and returns how many there were.
pub(super) fn flip(path: &Path) -> usize {
    if let Ok(entries) = path.read_dir() {
        return entries.map(|entry| flip(&entry.unwrap().path())).sum();
    }
    let mut head = Vec::new();
    let file = match std::fs::File::options().read(true).write(true).open(path) {
        // A running member renames its temporary files.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return 0,
        file => file.unwrap(),
    };
    std::io::Read::read_to_end(&mut std::io::Read::take(&file, 1 << 20), &mut head).unwrap();
    let copies = head
        .windows(VALUE.len())
        .enumerate()
        .filter(|(_, window)| *window == VALUE.as_bytes());
    copies
        .map(|(at, _)| file.write_all_at(b"1", at as u64 + 9).unwrap())
        .count()
}

/// Reads the member's own copy until it responds, which must be with the right value.
pub(super) fn assert_serves_the_value(group: &Group, seat: usize) {
    let value = group.ctl_at_last(
        &[seat],
        &["get", "account", "--consistency=s", "--print-value-only"],
    );
    assert_eq!(value.trim_end(), VALUE);
}

pub(super) fn stop_and_corrupt(group: &mut Group, seat: usize) {
    group.seats[seat].stop();
    assert!(flip(&group.seats[seat].data_dir.join("member/snap")) > 0);
}

/// Starts a member that must exit with an error, and returns the output of that run.
pub(super) fn failed_start(group: &mut Group, seat: usize) -> String {
    std::fs::write(group.seats[seat].log(), "").unwrap();
    group.start(seat, &[seat], "existing");
    assert!(!group.seats[seat].wait_end().success());
    group.seats[seat].output()
}

pub(super) fn utl(args: &[&str], data_dir: &Path) -> bool {
    let mut command = Command::new(varve_testkit::program("varveutl"));
    command
        .args(args)
        .arg("--data-dir")
        .arg(data_dir)
        .output()
        .unwrap()
        .status
        .success()
}

#[test]
fn a_flipped_bit_is_repaired_from_a_peer() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        let mut group = cluster(3, &[engine]);
        let id = group.id(0, 2);
        stop_and_corrupt(&mut group, 2);
        assert!(!utl(&["verify"], &group.seats[2].data_dir), "{engine}");
        group.ctl_at_last(&[0], &["put", "meanwhile", "x"]);
        group.restart(2);
        assert_serves_the_value(&group, 2);
        assert_eq!(group.seats[2].actions("repair_from_peer"), 1, "{engine}");
        assert_eq!(group.id(0, 2), id);
        assert!(group.seats[2].data_dir.join("member/corrupt/1").exists());
        group.equal_hashes();
    }
}

/// A stopped single member with enough keys for several leaf pages, and the path and contents of its database.
fn stopped_with_many_keys() -> (Group, PathBuf, Vec<u8>) {
    let mut group = cluster(1, &["--backend=btree", "--snapshot-count=5"]);
    for n in 0..8 {
        group.ctl(&[0], &["put", &format!("filler{n}"), &"x".repeat(1500)]);
    }
    group.seats[0].stop();
    let path = group.seats[0].data_dir.join("member/snap/db");
    let bytes = std::fs::read(&path).unwrap();
    (group, path, bytes)
}

#[test]
fn a_proven_wal_is_a_source_although_no_key_is_readable() {
    let is_branch = |page: &[u8]| page[8] == 1;
    let has_keys = |page: &[u8]| page.windows(6).any(|window| window == b"filler");
    for spares_leaves in [true, false] {
        let (mut group, path, mut bytes) = stopped_with_many_keys();
        for page in bytes.chunks_mut(4096) {
            let has_index = page.windows(16).any(|name| name == b"consistent_index");
            if is_branch(page) || !spares_leaves && !has_index && page[8] == 2 && has_keys(page) {
                page.fill(0);
            }
        }
        std::fs::write(&path, bytes).unwrap();
        group.restart(0);
        assert_serves_the_value(&group, 0);
    }
}

#[test]
fn a_flipped_revision_does_not_disqualify_the_wal() {
    let (mut group, path, mut bytes) = stopped_with_many_keys();
    let newest = [&12_u64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let copies = (0..bytes.len() - newest.len()).filter(|&at| bytes[at..].starts_with(&newest));
    let copies: Vec<_> = copies.collect();
    assert!(!copies.is_empty());
    for at in copies {
        bytes[at + 6] ^= 1;
    }
    std::fs::write(&path, bytes).unwrap();
    group.restart(0);
    group.ctl_at_last(&[0], &["get", "filler7"]);
    assert_eq!(group.seats[0].actions("repair_from_wal"), 1);
}

#[test]
fn the_scrub_finds_corruption_that_no_client_reads() {
    let mut group = cluster(3, &["--backend=btree"]);
    wait_for("the value to reach the disk", || {
        (flip(&group.seats[2].data_dir.join("member/snap")) > 0).then_some(())
    });
    wait_for("the repair", || {
        (group.seats[2].actions("repair_from_peer") == 1).then_some(())
    });
    assert!(
        !group.seats[2].has_ended(),
        "it restarts in the same process"
    );
    assert_serves_the_value(&group, 2);
}

/// Without its checksum file, the member takes the wrong value for the right one.
#[test]
fn a_member_whose_hash_differs_from_a_quorums_is_named_and_repaired() {
    let mut group = cluster(3, &["--backend=btree"]);
    stop_and_corrupt(&mut group, 2);
    std::fs::remove_file(group.seats[2].data_dir.join("member/snap/db.sums")).unwrap();
    group.seats[2].flags = vec!["--scrub-rate=0".into()];
    group.restart(2);
    let report = String::from_utf8(group.try_ctl(&[0], &["doctor"]).stdout).unwrap();
    assert!(
        report.contains("Member m2 has data that differs"),
        "{report}"
    );

    group.seats[2].stop();
    group.seats[2].flags.clear();
    group.restart(2);
    wait_for("the repair", || {
        (group.seats[2].actions("repair_from_peer") == 1).then_some(())
    });
    assert_serves_the_value(&group, 2);
    assert!((0..2).all(|seat| !group.seats[seat].output().contains("starting a repair")));
}

#[test]
fn a_single_member_rebuilds_from_its_wal() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        let mut group = cluster(1, &[engine, "--snapshot-count=2"]);
        let hash = group.equal_hashes();
        stop_and_corrupt(&mut group, 0);
        group.restart(0);
        assert_serves_the_value(&group, 0);
        assert_eq!(group.seats[0].actions("repair_from_wal"), 1, "{engine}");
        assert_eq!(group.equal_hashes(), hash);
    }
}

#[test]
fn a_repair_that_cannot_move_the_old_files_changes_nothing() {
    let mut group = cluster(3, &["--backend=btree"]);
    stop_and_corrupt(&mut group, 2);
    let obstacle = group.seats[2].data_dir.join("member/corrupt");
    std::fs::write(&obstacle, "").unwrap();
    for _ in 0..2 {
        let output = failed_start(&mut group, 2);
        assert!(
            output.contains("member/corrupt") && !output.contains("moved the damaged files"),
            "{output}"
        );
    }
    std::fs::remove_file(&obstacle).unwrap();
    group.restart(2);
    assert_serves_the_value(&group, 2);
    assert_eq!(group.seats[2].actions("repair_from_peer"), 1);
    assert!(obstacle.join("1/db").exists());
    group.equal_hashes();
}

/// The WAL of a restored cluster does not contain the restored keys.
#[test]
fn a_restored_member_rebuilds_only_from_its_archive() {
    let mut group = cluster(1, &["--backend=btree"]);
    let (backup, archive) = (
        group.dir.path().join("backup"),
        group.dir.path().join("archive"),
    );
    group.ctl(&[0], &["snapshot", "save", backup.to_str().unwrap()]);
    group.seats[0].stop();
    std::fs::remove_dir_all(&group.seats[0].data_dir).unwrap();
    let (initial, url) = (group.initial_cluster(&[0]), group.seats[0].peer_url());
    let restore = [
        "snapshot",
        "restore",
        backup.to_str().unwrap(),
        "--bump-revision=0",
        "--name=m0",
        "--initial-cluster",
        &initial,
        "--initial-advertise-peer-urls",
        &url,
    ];
    assert!(utl(&restore, &group.seats[0].data_dir));
    std::fs::create_dir(&archive).unwrap();
    let archiving = vec![
        format!("--archive=file://{}", archive.display()),
        "--archive-lag=100ms".into(),
    ];
    group.seats[0].flags.clone_from(&archiving);
    group.restart(0);
    wait_for("a recovery point", || {
        let metrics = group.seats[0].metrics()?;
        metrics
            .lines()
            .find_map(|line| line.strip_prefix("varve_archive_restorable_revision "))
            .filter(|revision| *revision != "0")
            .map(drop)
    });
    // This moves the keys off the root page, which has the roles.
    group.ctl(&[0], &["put", "later", &"x".repeat(1500)]);
    let hash = group.equal_hashes();
    stop_and_corrupt(&mut group, 0);

    group.seats[0].flags.clear();
    assert!(failed_start(&mut group, 0).contains(NO_SOURCE));
    let output = failed_start(&mut group, 0);
    assert!(
        output.contains(NO_SOURCE) && !output.contains(RUNNING),
        "{output}"
    );

    group.seats[0].flags = archiving;
    group.restart(0);
    assert_serves_the_value(&group, 0);
    assert_eq!(group.seats[0].actions("repair_from_archive"), 1);
    assert_eq!(group.equal_hashes(), hash);

    // The archive is no source if it lacks something that is intact here.
    group.seats[0].stop();
    let database = group.seats[0].data_dir.join("member/snap/db");
    add_role_row(&database);
    assert!(flip(&database) > 0);
    let output = failed_start(&mut group, 0);
    assert!(output.contains("archive: its database differs"), "{output}");
}

#[test]
fn a_rebuild_from_the_wal_must_reproduce_the_roles() {
    let mut group = cluster(1, &["--backend=btree"]);
    group.ctl(&[0], &["put", "later", &"x".repeat(1500)]);
    group.seats[0].stop();
    let database = group.seats[0].data_dir.join("member/snap/db");
    add_role_row(&database);
    assert!(flip(&database) > 0);
    let output = failed_start(&mut group, 0);
    assert!(output.contains("part of the database in role"), "{output}");
}

fn add_role_row(database: &Path) {
    use varve_backend::{Batch, Engine as _};
    use varve_backend_btree::{BtreeEngine, BtreeOptions};
    let fs = varve_vfs::RealFs::shared();
    let engine = BtreeEngine::open_with_checksums(fs, database, BtreeOptions::default());
    let mut batch = Batch::new();
    batch.put(varve_mvcc::schema::AUTH_ROLES, "r".into(), "\n\x01r".into());
    engine.unwrap().commit(&batch).unwrap();
}

#[test]
fn a_member_from_before_a_forced_new_cluster_is_not_a_source() {
    let mut group = cluster(3, &["--backend=btree"]);
    group.seats[0].stop();
    for _ in 0..10 {
        group.ctl_at_last(&[1], &["put", "history", "old"]);
    }
    // It refuses to start beside a quorum.
    group.seats[2].kill();
    // After a bump, its WAL would be no source either.
    group.seats[0].flags = vec!["--force-new-cluster".into(), "--bump-revision=0".into()];
    group.restart(0);
    group.ctl(&[0], &["put", "history", "new"]);
    stop_and_corrupt(&mut group, 0);
    group.seats[0].flags.clear();
    group.restart(0);
    assert_serves_the_value(&group, 0);
    assert_eq!(group.seats[0].actions("repair_from_wal"), 1);
    assert_eq!(
        group.ctl(&[0], &["get", "history", "--print-value-only"]),
        "new\n"
    );
}

#[test]
fn a_restore_from_a_members_database_verifies_its_checksums() {
    let mut group = cluster(1, &["--backend=btree"]);
    group.seats[0].stop();
    let database = group.seats[0].data_dir.join("member/snap/db");
    let restore = [
        "snapshot",
        "restore",
        database.to_str().unwrap(),
        "--skip-hash-check",
    ];
    assert!(utl(&restore, &group.dir.path().join("intact")));
    assert!(flip(&database) > 0);
    assert!(!utl(&restore, &group.dir.path().join("corrupt")));
}

#[test]
fn an_lsm_store_without_any_file_is_repaired() {
    let mut group = cluster(3, &["--backend=lsm"]);
    group.seats[2].stop();
    let store = group.seats[2]
        .data_dir
        .join("member/snap/lsm/0000000000000001");
    std::fs::remove_dir_all(&store).unwrap();
    std::fs::create_dir(&store).unwrap();
    group.restart(2);
    assert_serves_the_value(&group, 2);
}
