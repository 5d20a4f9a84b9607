//! A restored database beside a WAL that is in `--wal-dir`, or that belongs to another history.
use std::path::{Path, PathBuf};

use super::group::{Group, etcd_37};
use super::operator::{preflight, restore, save, value, wait_logged, wipe};
use super::repair::explicit::assert_repair;
use super::repair::{VALUE, cluster, failed_start, flip, stop_and_corrupt};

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

#[test]
fn a_wal_that_never_had_a_leader_gives_way_to_the_restored_one() {
    let mut group = cluster(3, &["--backend=btree", "--auto-rejoin"]);
    let (backup, wal) = (save(&group), group.dir.path().join("wal-volume"));
    for seat in 0..3 {
        wipe(&mut group, seat);
    }
    group.seats[0].flags = vec![
        format!("--wal-dir={}", wal.display()),
        "--auto-rejoin=false".into(),
    ];
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.start(0, &[0, 1, 2], "new");
    wait_logged(&group, 0, "became pre-candidate");
    restore(&mut group, 0, &backup);
    group.start_all();
    for seat in 0..3 {
        assert_eq!(value(&group, seat, "account"), VALUE);
    }
}

#[test]
fn the_wal_of_an_earlier_restore_is_rejected_once_it_has_a_snapshot() {
    let (mut group, wal) = restored_beside_its_wal(1);
    std::fs::remove_dir_all(&wal).unwrap();
    group.flags = vec!["--snapshot-count=5".into()];
    group.restart(0);
    let backup = save(&group);
    for _ in 0..10 {
        group.ctl(&[0], &["put", "account", "mistake"]);
    }
    wait_logged(&group, 0, "saved snapshot");
    restore(&mut group, 0, &backup);
    std::fs::remove_dir_all(group.seats[0].data_dir.join("member/wal")).unwrap();
    let output = failed_start(&mut group, 0);
    assert!(
        output.contains("the WAL is from before the restore"),
        "{output}"
    );
}

/// Restores the database without its WAL and its snapshot file, lets etcd begin a WAL and write, and returns to Varve.
fn let_etcd_begin_a_wal(group: &mut Group, backup: &Path, etcd_flag: &str, puts: &[&[&str]]) {
    restore(group, 0, backup);
    let member = group.seats[0].data_dir.join("member");
    std::fs::remove_dir_all(member.join("wal")).unwrap();
    std::fs::remove_file(member.join("snap/0000000000000001-0000000000000001.snap")).unwrap();
    let flags = std::mem::replace(&mut group.flags, vec![etcd_flag.into()]);
    let varve = std::mem::replace(&mut group.seats[0].program, etcd_37().unwrap());
    group.start_all();
    for put in puts {
        group.ctl(&[0], put);
    }
    group.seats[0].stop();
    group.seats[0].program = varve;
    group.flags = flags;
    group.restart(0);
}

fn empty_member() -> Group {
    let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
    group.flags = vec!["--compat-version=3.7".into(), "--backend=btree".into()];
    group.start_all();
    group
}

const NO_SNAPSHOT: &str = "--snapshot-count=1000";
const FOREIGN: &str = "the WAL does not belong to the database";
const UNIDENTIFIED: &str = "nothing shows that the WAL belongs to it";
const BEFORE_RESTORE: &str = "the WAL is from before the restore";

fn assert_wal_is_no_source(group: &mut Group) {
    let output = failed_start(group, 0);
    assert!(output.contains("no source for the database"), "{output}");
    assert_repair(
        group,
        0,
        &["--apply"],
        1,
        "To give up what only the database has",
    );
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_wal_that_etcd_began_over_existing_keys_is_not_a_source() {
    let mut group = cluster(1, &["--compat-version=3.7", "--backend=btree"]);
    let backup = save(&group);
    let_etcd_begin_a_wal(&mut group, &backup, NO_SNAPSHOT, &[&["put", "later", "x"]]);
    stop_and_corrupt(&mut group, 0);
    assert_wal_is_no_source(&mut group);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_wal_that_etcd_began_over_existing_users_or_leases_is_not_a_source() {
    for command in [["user", "add", "root:pw"], ["lease", "grant", "3600"]] {
        let mut group = empty_member();
        group.ctl(&[0], &command);
        let backup = save(&group);
        let put = ["put", "account", VALUE];
        let_etcd_begin_a_wal(&mut group, &backup, NO_SNAPSHOT, &[&put]);
        stop_and_corrupt(&mut group, 0);
        assert_wal_is_no_source(&mut group);
    }
}

/// The backup has the key at the revision at which the WAL creates it, so only values and the last revision differ.
#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_wal_that_overwrites_the_backups_only_key_is_not_a_source() {
    let mut group = empty_member();
    group.ctl(&[0], &["put", "account", "first"]);
    let backup = save(&group);
    let puts = [&["put", "account", VALUE][..], &["put", "account", "last"]];
    let_etcd_begin_a_wal(&mut group, &backup, NO_SNAPSHOT, &puts);
    stop_and_corrupt(&mut group, 0);
    assert_wal_is_no_source(&mut group);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_snapshot_without_voters_starts_and_disqualifies_its_wal() {
    let mut group = cluster(1, &["--compat-version=3.7", "--backend=btree"]);
    let backup = save(&group);
    let puts = [&["put", "later", "x"][..]; 8];
    let_etcd_begin_a_wal(&mut group, &backup, "--snapshot-count=4", &puts);
    assert_eq!(value(&group, 0, "account"), VALUE);
    group.seats[0].stop();
    std::fs::remove_file(group.seats[0].data_dir.join("member/snap/db")).unwrap();
    let output = failed_start(&mut group, 0);
    assert!(output.contains("the database is missing"), "{output}");
    assert_repair(&group, 0, &["--apply"], 1, "continues a restored database");
}

/// Before storage version 3.6, the database does not stand in for a missing `.snap` file.
#[test]
fn a_new_member_gets_the_restored_keys_although_the_restores_snapshot_file_is_gone() {
    let mut group = cluster(1, &["--compat-version=3.5", "--backend=btree"]);
    let backup = save(&group);
    restore(&mut group, 0, &backup);
    group.restart(0);
    group.seats[0].stop();
    let snap = group.seats[0].data_dir.join("member/snap");
    std::fs::remove_file(snap.join("0000000000000001-0000000000000001.snap")).unwrap();
    group.restart(0);
    let new = group.add_seat(crate::harness::binary());
    let url = format!("--peer-urls={}", group.seats[new].peer_url());
    group.ctl_at_last(&[0], &["member", "add", "new", &url]);
    group.start(new, &[0, new], "existing");
    group.wait_healthy(new);
    assert_eq!(value(&group, new, "account"), VALUE);
}

/// Without a leader, the member applies nothing that would cause a commit.
#[test]
fn a_restored_database_keeps_the_checksums_of_its_first_start() {
    let mut group = cluster(3, &["--backend=btree"]);
    let backup = save(&group);
    for seat in 0..3 {
        restore(&mut group, seat, &backup);
    }
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.start(0, &[0, 1, 2], "new");
    wait_logged(&group, 0, "became pre-candidate");
    group.seats[0].kill();
    assert!(flip(&group.seats[0].data_dir.join("member/snap")) > 0);
    for seat in [1, 2] {
        group.start(seat, &[0, 1, 2], "new");
    }
    // Its WAL has no entry that could prove a peer to be a source.
    let output = failed_start(&mut group, 0);
    assert!(output.contains("page checksum"), "{output}");
    assert!(output.contains("repeat the restore"), "{output}");
    assert!(output.contains("salvage it"), "{output}");
    for seat in [1, 2] {
        group.seats[seat].stop();
    }
    for seat in 0..3 {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn the_old_wal_is_never_replayed_onto_a_promoted_database() {
    let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
    let [old, new, source] =
        ["old-wal", "new-wal", "source"].map(|name| group.dir.path().join(name));
    let flags = |wal: &Path| {
        vec![
            "--backend=btree".to_owned(),
            format!("--wal-dir={}", wal.display()),
        ]
    };
    group.seats[0].flags = flags(&old);
    group.start_all();
    for _ in 0..10 {
        group.ctl(&[0], &["put", "account", "old"]);
    }
    group.seats[0].stop();
    std::fs::rename(&group.seats[0].data_dir, &source).unwrap();
    // What `varveutl promote` of Varve 0.5 left: new IDs, a WAL in member/wal, and a receipt.
    let (seat, member) = (&group.seats[0], group.seats[0].data_dir.join("member"));
    crate::harness::recover(&[
        format!("--use={}", source.display()),
        format!("--use={}", old.display()),
        format!("--data-dir={}", seat.data_dir.display()),
        format!("--name={}", seat.name),
        format!("--initial-advertise-peer-urls={}", seat.peer_url()),
        "--alone".to_owned(),
    ])
    .unwrap();
    std::fs::rename(member.join("recovered"), member.join("promotion")).unwrap();
    let database = group.seats[0].data_dir.join("member/snap/db");
    let aside = group.dir.path().join("db");
    std::fs::rename(&database, &aside).unwrap();
    group.seats[0].flags = flags(&new);
    let output = failed_start(&mut group, 0);
    assert!(output.contains("the database is missing"), "{output}");
    std::fs::rename(&aside, &database).unwrap();

    group.seats[0].flags = flags(&old);
    rejects_the_wal_with_any_database(&mut group);
    let snap = database.parent().unwrap();
    std::fs::rename(snap, &aside).unwrap();
    for (wal, refusal) in [(&old, FOREIGN), (&new, "the database is missing")] {
        group.seats[0].flags = flags(wal);
        let output = failed_start(&mut group, 0);
        assert!(output.contains(refusal), "{output}");
    }
    std::fs::rename(&aside, snap).unwrap();

    for (expected, refusal) in [("old", BEFORE_RESTORE), (VALUE, FOREIGN)] {
        group.seats[0].flags = flags(&old);
        let output = failed_start(&mut group, 0);
        assert!(output.contains(refusal), "{output}");
        group.seats[0].flags = flags(&new);
        group.restart(0);
        assert_eq!(value(&group, 0, "account"), expected);
        group.ctl(&[0], &["put", "account", VALUE]);
        group.seats[0].stop();
    }

    group.seats[0].flags = flags(&old);
    rejects_the_wal_with_any_database(&mut group);

    // Once the operator has started over, the receipt no longer blocks a recovery.
    group.seats[0].flags = flags(&group.dir.path().join("third-wal"));
    std::fs::remove_dir_all(snap).unwrap();
    group.start_all();
    group.ctl(&[0], &["put", "account", "third"]);
    group.seats[0].kill();
    std::fs::remove_file(&database).unwrap();
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), "third");
}

/// Tries a corrupt, an empty and a missing database, and then puts the intact one back.
fn rejects_the_wal_with_any_database(group: &mut Group) {
    let database = group.seats[0].data_dir.join("member/snap/db");
    let intact = std::fs::read(&database).unwrap();
    let aside = group.dir.path().join("db");
    for content in [Some(vec![0xa5; intact.len()]), Some(Vec::new()), None] {
        match &content {
            Some(bytes) => std::fs::write(&database, bytes).unwrap(),
            None => std::fs::rename(&database, &aside).unwrap(),
        }
        let output = failed_start(group, 0);
        // With a source, an unusable database would be repaired from the old cluster.
        let refusals = [FOREIGN, UNIDENTIFIED, "the database is missing"];
        assert!(
            refusals.iter().any(|text| output.contains(text)),
            "{output}"
        );
        assert!(std::fs::read(&database).ok() == content);
    }
    std::fs::rename(aside, &database).unwrap();
    std::fs::write(&database, intact).unwrap();
}

#[test]
fn a_restored_member_rejects_the_old_clusters_wal_at_every_start() {
    for new_wal in [Some("new-wal"), None] {
        let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
        let [mut old, new] = [Some("old-wal"), new_wal].map(|name| {
            let flag =
                name.map(|name| format!("--wal-dir={}", group.dir.path().join(name).display()));
            flag.into_iter()
                .chain(["--backend=btree".to_owned()])
                .collect::<Vec<_>>()
        });
        old.push("--initial-cluster-token=old".to_owned());
        group.seats[0].flags.clone_from(&old);
        group.start_all();
        let backup = save(&group);
        for _ in 0..20 {
            group.ctl(&[0], &["put", "account", "old"]);
        }
        restore(&mut group, 0, &backup);
        rejects_the_wal_with_any_database(&mut group);
        group.seats[0].flags.clone_from(&new);
        group.restart(0);
        group.ctl(&[0], &["put", "account", VALUE]);
        group.seats[0].stop();

        group.seats[0].flags = old;
        let output = failed_start(&mut group, 0);
        assert!(output.contains(FOREIGN), "{output}");
        rejects_the_wal_with_any_database(&mut group);

        // The fingerprint overrides an outdated record, which the start then corrects or removes.
        let record = group.seats[0].data_dir.join("member/identity");
        std::fs::write(&record, "[1,1]").unwrap();
        group.seats[0].flags = new;
        group.restart(0);
        assert!(!std::fs::read(&record).is_ok_and(|ids| ids == b"[1,1]"));
        assert_eq!(value(&group, 0, "account"), VALUE);
    }
}

/// Restores the first seat into `dir` with the cluster's token, which keeps its member ID whatever the `members` are.
fn restore_with_members(group: &Group, backup: &Path, members: &[usize], dir: &Path) {
    let seat = &group.seats[0];
    let output = std::process::Command::new(varve_testkit::program("varveutl"))
        .args([
            "snapshot",
            "restore",
            "--initial-cluster-token=tkn",
            "--bump-revision=0",
        ])
        .arg(backup)
        .args(["--name", &seat.name])
        .args(["--initial-cluster", &group.initial_cluster(members)])
        .args(["--initial-advertise-peer-urls", &seat.peer_url()])
        .arg("--data-dir")
        .arg(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Adds the `.snap` file of a restore with all seats to the first seat's directory.
fn add_restore_snapshot(group: &Group, backup: &Path) {
    let (members, dir) = (
        (0..group.seats.len()).collect::<Vec<_>>(),
        group.dir.path().join("restored"),
    );
    restore_with_members(group, backup, &members, &dir);
    let name = format!("member/snap/{:016x}-{:016x}.snap", 1, members.len());
    std::fs::copy(dir.join(&name), group.seats[0].data_dir.join(name)).unwrap();
}

#[test]
fn only_the_restores_members_tell_two_wals_with_one_member_id_apart() {
    let mut group = Group::new(vec![crate::harness::binary(); 2]).unwrap();
    let [wal, old, new] = ["wal", "old-wal", "new-wal"].map(|name| group.dir.path().join(name));
    group.seats[0].flags = vec![
        "--backend=btree".into(),
        format!("--wal-dir={}", wal.display()),
    ];
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    let (backup, data_dir) = (save(&group), group.seats[0].data_dir.clone());
    group.ctl(&[0], &["put", "account", "mistake"]);
    let record = data_dir.join("member/identity");
    let old_ids = std::fs::read(&record).unwrap();
    for seat in 0..2 {
        wipe(&mut group, seat);
    }
    std::fs::rename(&wal, &old).unwrap();
    restore_with_members(&group, &backup, &[0], &data_dir);
    group.restart(0);
    group.seats[0].stop();
    // As after a run of etcd, there is no fingerprint.
    std::fs::remove_file(data_dir.join("member/snap/db.sums")).unwrap();

    std::fs::rename(&wal, &new).unwrap();
    std::fs::rename(&old, &wal).unwrap();
    let output = failed_start(&mut group, 0);
    assert!(output.contains(FOREIGN), "{output}");

    // If the restore was copied over the old directory, that one's record and `.snap` files are still there.
    std::fs::rename(&wal, &old).unwrap();
    std::fs::rename(&new, &wal).unwrap();
    std::fs::write(record, old_ids).unwrap();
    add_restore_snapshot(&group, &backup);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

/// A WAL that etcd began over a restored database does not record the restore either.
#[test]
fn an_unreadable_database_beside_an_unlogged_restore_is_repaired_on_request() {
    let mut group = cluster(3, &["--backend=btree"]);
    let backup = save(&group);
    group.seats[0].stop();
    add_restore_snapshot(&group, &backup);
    let database = group.seats[0].data_dir.join("member/snap/db");
    std::fs::write(database, vec![0xa5; 1 << 15]).unwrap();
    let output = failed_start(&mut group, 0);
    assert!(
        output.contains(UNIDENTIFIED) && !output.contains(FOREIGN),
        "{output}"
    );
    assert_repair(&group, 0, &["--apply"], 0, "Done");
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn an_old_wal_with_the_same_ids_is_rejected() {
    for (case, old_flag) in [
        ("same IDs", "--snapshot-count=15"),
        ("recreated", "--snapshot-count=15"),
        ("restored twice", "--snapshot-count=15"),
        ("only etcd has run", "--snapshot-count=15"),
        ("no snapshot", "--snapshot-count=10000"),
    ] {
        let mut group = Group::new(vec![crate::harness::binary()]).unwrap();
        let [old, new] = ["old-wal", "new-wal"].map(|name| {
            let wal = format!("--wal-dir={}", group.dir.path().join(name).display());
            vec!["--backend=btree".to_owned(), wal]
        });
        group.seats[0].flags = [&old[..], &[old_flag.to_owned()]].concat();
        group.start_all();
        let backup = save(&group);
        if case == "restored twice" {
            restore(&mut group, 0, &backup);
            std::fs::remove_dir_all(group.dir.path().join("old-wal")).unwrap();
            group.restart(0);
        }
        for _ in 0..40 {
            group.ctl(&[0], &["put", "account", "old"]);
        }
        group.seats[0].stop();
        match case {
            "recreated" => wipe(&mut group, 0),
            _ => restore(&mut group, 0, &backup),
        }
        group.seats[0].flags.clone_from(&new);
        group.start_all();
        group.ctl(&[0], &["put", "account", VALUE]);
        group.seats[0].stop();
        let mut refusal = FOREIGN;
        if case == "only etcd has run" {
            std::fs::remove_file(group.seats[0].data_dir.join("member/snap/db.sums")).unwrap();
            refusal = "the database is older than the WAL's last snapshot";
        }

        group.seats[0].flags = old;
        let output = failed_start(&mut group, 0);
        assert!(output.contains(refusal), "{case}: {output}");
        group.seats[0].flags = new;
        group.restart(0);
        assert_eq!(value(&group, 0, "account"), VALUE);
    }
}
