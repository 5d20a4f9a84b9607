//! A donor is compared with the intact rows of the database that it would replace.
use std::path::{Path, PathBuf};

use varve_backend::{Batch, Bucket, Direction, Engine as _, KeyRange};
use varve_backend_btree::vfs::RealFs;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::schema::{AUTH, AUTH_ROLES, KEY};

use super::group::Group;
use super::operator::{alter, value, wait_logged};
use super::repair::{assert_serves_the_value, cluster, failed_start, stop_and_corrupt};

fn forge(database: &Path) {
    alter(database, "genuine", "forgery");
}

fn drop_newest_row(database: &Path) {
    let engine =
        BtreeEngine::open_unverified(RealFs::shared(), database, BtreeOptions::default()).unwrap();
    let snapshot = engine.snapshot().unwrap();
    let rows = snapshot.scan(KEY, &KeyRange::all(), Direction::Backward);
    let mut batch = Batch::new();
    batch.delete(KEY, rows.unwrap().next().unwrap().unwrap().0);
    engine.commit(&batch).unwrap();
}

/// Changes member 0's database under valid checksums, and starts it without waiting for a quorum.
fn tamper(group: &mut Group, change: fn(&Path)) {
    group.seats[0].stop();
    let database = group.seats[0].data_dir.join("member/snap/db");
    change(&database);
    std::fs::remove_file(database.with_extension("sums")).unwrap();
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.start(0, &[0, 1], "new");
    wait_logged(group, 0, "became pre-candidate");
}

fn beside_wrong_donor(change: fn(&Path), compacts: bool) -> Group {
    with_wrong_donor(change, compacts, false)
}

/// The key `other` is on another page than the one that `stop_and_corrupt` damages.
fn with_wrong_donor(change: fn(&Path), compacts: bool, is_wal_proven: bool) -> Group {
    let mut group = cluster(2, &["--backend=btree"]);
    group.ctl(&[0], &["role", "add", "tenant"]);
    for n in 0..8 {
        group.ctl(&[0], &["put", &format!("filler{n}"), &"x".repeat(1500)]);
    }
    group.ctl(&[0], &["put", "other", "genuine"]);
    group.equal_hashes();
    if compacts {
        group.ctl(&[1], &["compact", "--physical", "13"]);
    }
    if !is_wal_proven {
        // The fingerprint is lost with the checksums, and the restart computes only those again.
        group.seats[1].stop();
        std::fs::remove_file(group.seats[1].data_dir.join("member/snap/db.sums")).unwrap();
        group.restart(1);
    }
    stop_and_corrupt(&mut group, 1);
    tamper(&mut group, change);
    group
}

#[test]
fn the_own_wal_comes_before_an_unconfirmed_donor() {
    let mut group = with_wrong_donor(forge, false, true);
    group.restart(1);
    assert_serves_the_value(&group, 1);
    assert_eq!(value(&group, 1, "other"), "genuine");
}

#[test]
fn an_unconfirmed_donor_must_match_the_intact_rows() {
    assert_is_refused(beside_wrong_donor(forge, false), "the write at revision 13");
}

#[test]
fn a_corrupt_root_page_does_not_hide_the_intact_rows() {
    for change in [forge as fn(&Path), drop_newest_row] {
        let group = beside_wrong_donor(change, false);
        // The root page has the names of the buckets, and the small buckets themselves.
        let database = group.seats[1].data_dir.join("member/snap/db");
        alter(&database, "members_removed", "members_removee");
        assert_is_refused(group, "the write at revision 13");
    }
}

#[test]
fn an_unconfirmed_donor_must_have_the_newest_and_the_compacted_keys() {
    for compacts in [false, true] {
        assert_is_refused(
            beside_wrong_donor(drop_newest_row, compacts),
            "the write at revision 13",
        );
    }
}

pub(super) fn put_row(database: &Path, bucket: Bucket, key: &'static [u8], value: &'static [u8]) {
    let mut batch = Batch::new();
    batch.put(bucket, key.into(), value.into());
    let engine =
        BtreeEngine::open_unverified(RealFs::shared(), database, BtreeOptions::default()).unwrap();
    engine.commit(&batch).unwrap();
}

#[test]
fn an_unconfirmed_donor_must_have_no_extra_rows() {
    const ROW: &[u8] = b"\0\0\0\0\0\0\0\x0c_\0\0\0\0\0\0\0\x01";
    let key = |database: &Path| put_row(database, KEY, ROW, b"\n\x01k\x10\x0c\x18\x0c\x20\x01");
    assert_is_refused(beside_wrong_donor(key, true), "the write at revision 12");
    let role = |database: &Path| put_row(database, AUTH_ROLES, b"r", b"\n\x01r");
    assert_is_refused(beside_wrong_donor(role, false), "role ");
}

#[test]
fn an_unconfirmed_donor_must_not_have_missed_an_auth_change() {
    let miss =
        |database: &Path| put_row(database, AUTH, b"authRevision", &[0, 0, 0, 0, 0, 0, 0, 1]);
    assert_is_refused(beside_wrong_donor(miss, false), "the auth revision");
}

/// Three members, of which the last is stopped. Revisions 2 and 13 write the same key, and are on different pages.
fn beside_correct_donors() -> (Group, PathBuf) {
    let mut group = cluster(3, &["--backend=btree"]);
    for n in 0..8 {
        group.ctl(&[0], &["put", &format!("filler{n}"), &"x".repeat(1500)]);
    }
    group.ctl(&[0], &["put", "before", "genuine"]);
    group.equal_hashes();
    group.seats[2].stop();
    let database = group.seats[2].data_dir.join("member/snap/db");
    (group, database)
}

fn assert_is_repaired_from_a_peer(mut group: Group) {
    group.restart(2);
    wait_logged(&group, 2, "rebuilt the database");
    assert_eq!(value(&group, 2, "before"), "genuine");
    assert_eq!(group.seats[2].actions("repair_from_peer"), 1);
}

#[test]
fn a_corrupt_key_does_not_make_its_compacted_revision_look_live() {
    let (group, database) = beside_correct_donors();
    alter(
        &database,
        "before\x10\x02\x18\x0d",
        "beford\x10\x02\x18\x0d",
    );
    // A linearizable read waits for a leader, and for the compaction to be applied.
    assert_eq!(value(&group, 0, "before"), "genuine");
    group.ctl(&[0], &["compact", "--physical", "13"]);
    assert_eq!(value(&group, 1, "before"), "genuine");
    assert_is_repaired_from_a_peer(group);
}

#[test]
fn rows_without_checksums_do_not_contradict_a_confirmed_donor() {
    let (group, database) = beside_correct_donors();
    // Like etcd, this commits without checksums.
    put_row(&database, AUTH_ROLES, b"r", b"\n\x01r");
    forge(&database);
    // The start notices only the order of the revisions.
    alter(&database, "\0\0\0\0\0\0\0\x03_", "\0\0\0\0\0\0\0\x01_");
    assert_is_repaired_from_a_peer(group);
}

fn assert_is_refused(mut group: Group, difference: &str) {
    let member = group.seats[1].data_dir.join("member");
    group.start(1, &[0, 1], "new");
    wait_logged(
        &group,
        1,
        &format!("the intact part of this member's in {difference}"),
    );
    assert!(!member.join("corrupt/1").exists());
}

#[test]
fn the_other_voter_must_have_the_same_roles() {
    let mut group = cluster(2, &["--backend=btree"]);
    group.ctl(&[0], &["role", "add", "tenant"]);
    group.ctl(
        &[0],
        &["role", "grant-permission", "tenant", "read", "genuine"],
    );
    group.ctl(&[0], &["put", "later", "x"]);
    group.equal_hashes();
    group.seats[1].stop();
    std::fs::remove_dir_all(group.seats[1].data_dir.join("member/wal")).unwrap();
    tamper(&mut group, forge);
    let output = failed_start(&mut group, 1);
    assert!(output.contains("member's in role"), "{output}");
}

#[test]
fn a_failed_forced_start_points_to_the_other_members() {
    let mut group = cluster(2, &[]);
    group.seats[1].stop();
    std::fs::remove_dir_all(group.seats[1].data_dir.join("member/wal")).unwrap();
    group.flags.push("--force-new-cluster".to_owned());
    let output = failed_start(&mut group, 1);
    assert!(output.contains("&& varve recover --"), "{output}");
}
