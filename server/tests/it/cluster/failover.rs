//! Leaders that are killed or stand still while clients write.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::bootstrap::three;
use super::long;
use super::traffic::{Plan, Traffic};

#[test]
fn no_acknowledged_write_is_lost_when_leaders_are_killed() {
    let mut group = three().unwrap();
    let urls = group.urls();
    let traffic = Traffic::start(urls.clone(), Plan::default());
    traffic.wait_progress(&urls);
    let rounds = if long() { 50 } else { 3 };
    let mut took = Vec::new();
    for _ in 0..rounds {
        let leader = group.leader();
        let began = Instant::now();
        group.seats[leader].kill();
        let next = group.leader();
        took.push(began.elapsed());
        assert_ne!(leader, next);
        group.restart(leader);
    }
    traffic.wait_progress(&urls);
    took.sort();
    eprintln!(
        "{rounds} leaders killed: a new one after {:?} (median), {:?} (worst), as it says itself",
        took[took.len() / 2],
        took[took.len() - 1],
    );
    traffic.finish();
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn a_leader_that_stood_still_answers_no_stale_read() {
    let group = three().unwrap();
    let old = group.leader();
    let others: Vec<usize> = (0..3).filter(|&i| i != old).collect();
    group.ctl(&others, &["put", "k", "before"]);
    let lease = group.ctl(&[old], &["lease", "grant", "600"]);
    group.seats[old].signal(Signal::STOP);
    group.ctl_at_last(&others, &["put", "k", "after"]);
    // It has a request in its socket when it wakes up.
    let reader = std::thread::scope(|scope| {
        let reading =
            scope.spawn(|| group.ctl_at_last(&[old], &["get", "k", "--print-value-only"]));
        std::thread::sleep(Duration::from_millis(100));
        group.seats[old].signal(Signal::CONT);
        reading.join().unwrap()
    });
    assert_eq!(reader, "after\n");
    let id = lease.split(' ').nth(1).unwrap();
    let ttl = group.ctl_at_last(&[old], &["lease", "timetolive", id]);
    assert!(ttl.contains("granted with TTL(600s)"), "{ttl}");
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn a_leader_that_stood_still_for_three_seconds_tells_nobody_of_its_past() {
    let group = three().unwrap();
    let urls = group.urls();
    let traffic = Traffic::start(urls.clone(), Plan::default());
    // Clients of all members have requests in the sockets of the one that stands still; those of the
    // others go on, so that what it knew is soon of the past.
    for _ in 0..if long() { 20 } else { 2 } {
        traffic.wait_progress(&urls);
        let old = group.leader();
        group.seats[old].signal(Signal::STOP);
        std::thread::sleep(Duration::from_secs(3));
        group.seats[old].signal(Signal::CONT);
    }
    traffic.wait_progress(&urls);
    traffic.finish();
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn survivors_of_a_killed_leader_do_not_wait_for_the_election_timeout() {
    let mut group = super::repair::cluster(3, &[]);
    let leader = group.leader();
    group.seats[leader].kill();
    let next = group.leader();
    assert!(group.seats[next].actions("early_election") > 0);
}

#[test]
fn a_write_forwarded_to_a_frozen_leader_completes_exactly_once() {
    let group = super::repair::cluster(3, &["--election-timeout=2000"]);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    group.seats[leader].signal(Signal::STOP);
    group.ctl(&[follower], &["put", "once", "x"]);
    group.seats[leader].signal(Signal::CONT);
    group.equal_hashes();
    let key = group.ctl(&[leader], &["get", "once", "-w", "json"]);
    assert_eq!(super::group::field(&key, "version"), Some(1), "{key}");
}

#[test]
fn repeated_leadership_transfers_do_not_keep_a_lease_alive() {
    let group = super::repair::cluster(3, &[]);
    let granted = group.ctl(&[0], &["lease", "grant", "6"]);
    group.ctl(
        &[0],
        &[
            "put",
            "leased",
            "x",
            "--lease",
            granted.split(' ').nth(1).unwrap(),
        ],
    );
    super::group::wait_for("the lease to expire", || {
        let leader = group.leader();
        group.try_ctl(
            &[leader],
            &["move-leader", &group.id(leader, (leader + 1) % 3)],
        );
        std::thread::sleep(Duration::from_millis(300));
        group
            .ctl_at_last(&[leader], &["get", "leased"])
            .is_empty()
            .then_some(())
    });
    assert!(
        group
            .seats
            .iter()
            .any(|seat| seat.actions("lease_handover") > 0)
    );
}
