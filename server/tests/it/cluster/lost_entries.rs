//! A member whose WAL is older than it should be, mostly as one of two voters, which no quorum can replace.
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, Entry, EntryType};

use super::group::{Group, wait_for};
use super::operator::{alter, copy_dir, restore, save, value, wait_logged, wipe};
use super::repair::cluster;

const BOTH: [usize; 2] = [0, 1];
const ALL: [usize; 3] = [0, 1, 2];

/// Copies a member's directory while it is stopped.
fn back_up(group: &mut Group, seat: usize) -> PathBuf {
    let copy = group.dir.path().join(format!("copy-{seat}"));
    group.seats[seat].stop();
    copy_dir(&group.seats[seat].data_dir, &copy);
    group.restart(seat);
    copy
}

fn write(group: &Group) {
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    group.equal_hashes();
}

fn roll_back(group: &mut Group, seat: usize, copy: &Path, part: &str) {
    group.seats[seat].stop();
    let path = group.seats[seat].data_dir.join(part);
    std::fs::remove_dir_all(&path).unwrap();
    std::fs::rename(copy.join(part), path).unwrap();
}

/// Appends copies of `entry` in the WAL's last term, without committing them.
fn append(data_dir: &Path, entry: &Entry, count: u64) {
    let (fs, wal) = (varve_vfs::RealFs::shared(), data_dir.join("member/wal"));
    let start = varve_proto::walpb::Snapshot::default();
    let reader = varve_wal::Wal::open(&fs, &wal, &start, varve_wal::WalOptions::default());
    let (replay, mut log) = reader.unwrap().read_all().unwrap();
    let last = replay.entries.last().unwrap();
    let entries: Vec<_> = (1..=count)
        .map(|offset| Entry {
            index: last.index + offset,
            term: last.term,
            ..entry.clone()
        })
        .collect();
    log.save(None, &entries, true).unwrap();
    log.close().unwrap();
}

/// Restarts member 0, so that no leader remembers what member 1 has acknowledged, and then starts member 1.
fn start_beside_follower(group: &mut Group, state: &str) {
    group.seats[0].kill();
    group.start(0, &BOTH, "new");
    let peer = (group.seats[0].address, crate::harness::PEER_PORT);
    wait_for("the member list", || {
        let response = varve_testkit::HttpRequest::get("/members")
            .send(peer)
            .ok()?;
        response.text().contains("peerURLs").then_some(())
    });
    group.start(1, &BOTH, state);
}

fn assert_recovers(group: &mut Group, id: &str) {
    group.wait_healthy(1);
    assert_eq!(value(group, 1, "later"), "x");
    assert_eq!(group.id(0, 1), id);
    group.equal_hashes();
}

#[test]
fn one_of_two_voters_keeps_its_id_after_a_rollback() {
    let mut group = cluster(2, &[]);
    let (id, copy) = (group.id(0, 1), back_up(&mut group, 1));
    write(&group);
    roll_back(&mut group, 1, &copy, "member");
    // The member records this when a leader's heartbeat shows the loss.
    let journal = group.seats[1].data_dir.join("member/repair");
    std::fs::write(journal, r#"{"pending":"log"}"#).unwrap();
    start_beside_follower(&mut group, "new");
    assert_recovers(&mut group, &id);
}

#[test]
fn one_of_two_voters_gets_the_entries_that_its_wal_lacks() {
    let mut group = cluster(2, &[]);
    let (id, copy) = (group.id(0, 1), back_up(&mut group, 1));
    write(&group);
    roll_back(&mut group, 1, &copy, "member/wal");
    start_beside_follower(&mut group, "new");
    assert_recovers(&mut group, &id);

    group.seats[1].stop();
    std::fs::remove_dir_all(group.seats[1].data_dir.join("member/wal")).unwrap();
    start_beside_follower(&mut group, "existing");
    assert_recovers(&mut group, &id);
    // Nothing proves the history of a database without its WAL, so it is not served.
    assert!(group.seats[1].data_dir.join("member/corrupt/2").exists());
}

#[test]
fn no_wal_is_created_if_the_database_cannot_be_moved() {
    let mut group = cluster(2, &[]);
    write(&group);
    group.seats[1].stop();
    let member = group.seats[1].data_dir.join("member");
    std::fs::remove_dir_all(member.join("wal")).unwrap();
    std::fs::write(member.join("corrupt"), "").unwrap();
    start_beside_follower(&mut group, "existing");
    assert!(!group.seats[1].wait_end().success());
    wait_logged(&group, 1, "member/corrupt");
    assert!(!member.join("wal").exists());
    assert!(!member.join("snap/db.copied").exists());
}

#[test]
fn an_empty_one_of_two_voters_starts_only_where_etcd_would() {
    let mut group = cluster(2, &["--auto-rejoin"]);
    let id = group.id(0, 1);
    write(&group);
    wipe(&mut group, 1);
    start_beside_follower(&mut group, "new");
    wait_logged(&group, 1, "start it empty, with --auto-rejoin");
    group.seats[1].kill();
    assert!(!group.seats[1].data_dir.join("member/wal").exists());
    group.start(1, &BOTH, "existing");
    assert_recovers(&mut group, &id);
}

#[test]
fn a_database_that_is_ahead_of_both_logs_is_kept() {
    let mut group = cluster(2, &[]);
    let copies = BOTH.map(|seat| back_up(&mut group, seat));
    write(&group);
    roll_back(&mut group, 1, &copies[1], "member/wal");
    roll_back(&mut group, 0, &copies[0], "member");
    start_beside_follower(&mut group, "new");
    assert!(!group.seats[1].wait_end().success());
    wait_logged(&group, 1, "lacks entries that this member has applied");
    group.seats[0].kill();
    group.seats[1].flags = vec!["--force-new-cluster".into()];
    group.restart(1);
    assert_eq!(value(&group, 1, "later"), "x");
}

#[test]
fn a_database_from_before_a_restore_does_not_overwrite_the_other_voter() {
    let mut group = cluster(2, &["--backend=btree"]);
    let (backup, copy) = (save(&group), group.dir.path().join("copy"));
    for _ in 0..20 {
        group.ctl(&[1], &["put", "later", "old"]);
    }
    group.seats[1].stop();
    copy_dir(&group.seats[1].data_dir, &copy);
    for seat in BOTH {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    write(&group);
    let id = group.id(0, 1);
    roll_back(&mut group, 1, &copy, "member/snap");
    start_beside_follower(&mut group, "new");
    assert!(!group.seats[1].wait_end().success());

    wait_logged(&group, 1, "start it empty");
    wipe(&mut group, 1);
    group.seats[1].flags = vec!["--auto-rejoin".into()];
    group.start(1, &BOTH, "existing");
    assert_recovers(&mut group, &id);
}

#[test]
fn an_intact_database_is_not_exchanged_for_a_forged_one() {
    let mut group = cluster(2, &["--backend=btree"]);
    let copy = back_up(&mut group, 1);
    group.ctl_at_last(&[1], &["put", "later", "genuine"]);
    group.equal_hashes();
    roll_back(&mut group, 1, &copy, "member/wal");
    group.seats[0].stop();
    let database = group.seats[0].data_dir.join("member/snap/db");
    alter(&database, "genuine", "forgery");
    std::fs::remove_file(database.with_extension("sums")).unwrap();
    start_beside_follower(&mut group, "new");
    assert!(!group.seats[1].wait_end().success());
    wait_logged(&group, 1, "differs from the intact part of this member");
}

#[test]
fn a_member_that_is_behind_its_old_database_is_not_forced() {
    let mut group = cluster(1, &[]);
    group.seats[0].stop();
    let journal = group.seats[0].data_dir.join("member/repair");
    std::fs::write(journal, r#"{"replaced_index":1000}"#).unwrap();
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    group.start(0, &[0], "new");
    assert!(!group.seats[0].wait_end().success());
    wait_logged(&group, 0, "member/corrupt");
}

/// The log begins with a membership in which the founder is the only voter.
#[test]
fn a_founder_does_not_replay_the_time_when_it_was_alone() {
    let mut group = cluster(1, &["--auto-rejoin"]);
    group.add_seat(crate::harness::binary());
    let url = group.seats[1].peer_url();
    group.ctl_at_last(&[0], &["member", "add", "m1", "--peer-urls", &url]);
    group.start(1, &BOTH, "existing");
    write(&group);
    wipe(&mut group, 0);
    group.start(0, &BOTH, "existing");
    assert_eq!(value(&group, 0, "later"), "x");
    group.seats[0].stop();
    let (fs, wal) = (
        varve_vfs::RealFs::shared(),
        group.seats[0].data_dir.join("member/wal"),
    );
    let records = varve_wal::Wal::open_all_read_only(&fs, &wal)
        .unwrap()
        .records()
        .unwrap();
    let mut entries = records
        .map(Result::unwrap)
        .filter(|record| record.kind == varve_wal::RecordKind::Entry);
    assert!(
        entries
            .all(|record| Entry::decode(record.data).unwrap().r#type() == EntryType::EntryNormal)
    );
}

#[test]
fn one_of_two_voters_waits_for_the_other() {
    let mut group = cluster(2, &[]);
    let (id, copy) = (group.id(0, 1), back_up(&mut group, 1));
    write(&group);
    roll_back(&mut group, 1, &copy, "member/wal");
    group.seats[0].kill();
    group.start(1, &BOTH, "new");
    wait_logged(&group, 1, "is waiting for its peers");
    group.start(0, &BOTH, "new");
    assert_recovers(&mut group, &id);
}

/// A third voter may have committed entries with the member that is now empty.
#[test]
fn a_pending_conf_change_is_no_proof_of_two_voters() {
    let mut group = cluster(2, &["--auto-rejoin"]);
    group.seats[0].stop();
    let change = ConfChange {
        node_id: 7,
        ..ConfChange::default()
    };
    let entry = Entry {
        r#type: EntryType::EntryConfChange.into(),
        data: Some(change.encode_to_vec().into()),
        ..Entry::default()
    };
    append(&group.seats[0].data_dir, &entry, 1);
    wipe(&mut group, 1);
    start_beside_follower(&mut group, "existing");
    wait_logged(&group, 1, "the cluster has no quorum");
    assert!(!group.seats[1].data_dir.join("member/wal").exists());
}

#[test]
fn a_learner_is_no_proof_of_two_voters() {
    let mut group = cluster(2, &["--auto-rejoin"]);
    let learner = group.add_seat(crate::harness::binary());
    let url = group.seats[learner].peer_url();
    group.ctl_at_last(
        &[0],
        &["member", "add", "m2", "--learner", "--peer-urls", &url],
    );
    group.start(learner, &[0, 1, 2], "existing");
    super::repair::assert_serves_the_value(&group, learner);
    group.seats[0].kill();
    wipe(&mut group, 1);
    group.start(1, &[0, 1, 2], "existing");
    wait_logged(&group, 1, "is waiting for its peers");
    assert!(!group.seats[1].data_dir.join("member/wal").exists());
}

/// The old WAL ends before the database's index in one case, and after it in the other.
#[test]
fn uncommitted_entries_in_an_older_wal_are_not_another_history() {
    for count in [1, 100] {
        let mut group = cluster(3, &["--auto-rejoin"]);
        let copy = group.dir.path().join("copy");
        for seat in &mut group.seats {
            seat.stop();
        }
        copy_dir(&group.seats[2].data_dir, &copy);
        append(&copy, &Entry::default(), count);
        group.start_all();
        write(&group);
        roll_back(&mut group, 2, &copy, "member/wal");
        group.start(2, &[0, 1, 2], "new");
        wait_logged(&group, 2, "rejoined the cluster as a voter");
        assert_eq!(value(&group, 2, "later"), "x");
    }
}

#[test]
fn a_failed_first_start_has_advice() {
    let mut group = cluster(3, &[]);
    write(&group);
    wipe(&mut group, 2);
    for (members, state, advice) in [
        (&[0, 1, 2][..], "new", "restart it with --auto-rejoin"),
        (
            &[0, 2],
            "existing",
            "must list exactly the cluster's members",
        ),
        (&[2], "existing", "check the URLs in --initial-cluster"),
    ] {
        group.start(2, members, state);
        assert!(!group.seats[2].wait_end().success());
        wait_logged(&group, 2, advice);
    }
}

/// Member 0 keeps only its database, and the others lose everything.
fn lose_all_but_one_database() -> Group {
    let mut group = cluster(3, &[]);
    for _ in 0..10 {
        write(&group);
    }
    group.seats[0].stop();
    std::fs::remove_dir_all(group.seats[0].data_dir.join("member/wal")).unwrap();
    for seat in [1, 2] {
        wipe(&mut group, seat);
    }
    group
}

#[test]
fn empty_members_do_not_bootstrap_again_while_a_peer_has_a_database() {
    let mut group = lose_all_but_one_database();
    for seat in ALL {
        group.start(seat, &ALL, "new");
        wait_logged(&group, seat, "is waiting for its peers");
    }
    // What they have learned outlasts the peer.
    group.seats[0].kill();
    for seat in [1, 2] {
        assert!(!group.seats[seat].wait_end().success());
        wait_logged(&group, seat, "the cluster has already been bootstrapped");
        assert!(!group.seats[seat].data_dir.join("member/wal").exists());
    }
}

#[test]
fn a_waiting_member_responds_to_a_request_that_spans_its_rounds() {
    let mut group = lose_all_but_one_database();
    group.start(0, &ALL, "new");
    wait_logged(&group, 0, "is waiting for its peers");
    let url = group.seats[0].peer_url();
    let mut stream = TcpStream::connect(url.strip_prefix("http://").unwrap()).unwrap();
    stream.write_all(b"GET /members HTTP/1.1\r\n").unwrap();
    // The member pauses for at most a second between rounds.
    std::thread::sleep(Duration::from_secs(3));
    let rest = b"Host: peer\r\nConnection: close\r\n\r\n";
    stream.write_all(rest).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let headers = response.to_lowercase();
    assert!(headers.contains("x-varve-has-run"), "{response}");
}

#[test]
fn members_that_wait_to_rejoin_do_not_bootstrap_when_the_last_peer_is_wiped() {
    let mut group = cluster(3, &["--auto-rejoin"]);
    for seat in [1, 2] {
        wipe(&mut group, seat);
    }
    for seat in [1, 2] {
        group.start(seat, &ALL, "new");
        wait_logged(&group, seat, "the cluster has no quorum");
    }
    wipe(&mut group, 0);
    group.start(0, &ALL, "new");
    // The first to exit is then a silent peer, for which the other waits.
    wait_for("an exit", || {
        [1, 2]
            .into_iter()
            .find(|seat| group.seats[*seat].has_ended())
    });
    for seat in [1, 2] {
        assert!(!group.seats[seat].data_dir.join("member/wal").exists());
        group.seats[seat].kill();
    }
    // A restart starts the new cluster, as it does in etcd.
    for seat in [1, 2] {
        group.start(seat, &ALL, "new");
    }
    group.wait_healthy(1);
}

#[test]
fn a_new_token_bootstraps_while_an_old_member_waits() {
    let mut group = lose_all_but_one_database();
    group.start(0, &ALL, "new");
    wait_logged(&group, 0, "is waiting for its peers");
    for seat in [1, 2] {
        group.seats[seat].flags = vec!["--initial-cluster-token=another".into()];
        group.start(seat, &ALL, "new");
    }
    group.wait_healthy(1);
}

#[test]
fn a_quorum_that_is_behind_the_database_is_not_said_to_have_all_the_data() {
    let mut group = lose_all_but_one_database();
    for seat in [1, 2] {
        group.start(seat, &ALL, "new");
    }
    for seat in [1, 2] {
        group.wait_healthy(seat);
    }
    group.start(0, &ALL, "new");
    assert!(!group.seats[0].wait_end().success());
    wait_logged(&group, 0, "lack entries that this member has applied");
}
