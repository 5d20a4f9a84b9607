//! Compares admission with none. All times are virtual.
use std::time::Duration;

use super::model::{Cluster, Outcome};
use crate::admission::cost::Demand;

const ROUND_TRIPS: [u64; 5] = [0, 2, 20, 80, 150];
const REQUEST_TIMEOUT_MS: u128 = 7000;

/// Runs a scenario with and without admission at each round trip, after a second of light load.
///
/// `allowance_ms` is the light client's p99 latency beyond four round trips. A follower's write needs two.
#[track_caller]
fn check(members: usize, allowance_ms: u128, scenario: impl Fn(&mut Cluster) -> Outcome) {
    let mut is_met = true;
    for round_trip in ROUND_TRIPS {
        let [fair, none] = [true, false].map(|is_fair| {
            let mut cluster = Cluster::new(members, round_trip, is_fair);
            cluster.run(1);
            scenario(&mut cluster)
        });
        let percent = 100 * fair.heavy.len() / none.heavy.len();
        let (slowest, p99) = (*fair.heavy.last().unwrap(), fair.light_p99());
        println!(
            "{round_trip} ms: {percent}% of the throughput, slowest write {slowest} ms, light p99 {p99} ms instead of {}",
            none.light_p99()
        );
        is_met &= percent >= 80
            && slowest < REQUEST_TIMEOUT_MS
            && p99 <= u128::from(4 * round_trip) + allowance_ms;
    }
    assert!(is_met);
}

fn flood_all(cluster: &mut Cluster, callers: usize) {
    for member in cluster.light.clone() {
        cluster.flood(member, callers / cluster.light.len());
    }
}

#[test]
fn a_flood_of_all_members_leaves_a_short_queue_that_does_not_drift() {
    for members in [1, 3, 5] {
        check(members, 50, |cluster| {
            flood_all(cluster, 500);
            cluster.run(60);
            cluster.run(20)
        });
    }
}

#[test]
fn slow_and_fast_disks_are_filled() {
    // A log of about 10 MB can become part of a slow disk's baseline.
    for (speed, allowance) in [(5, 700), (400, 50)] {
        check(3, allowance, |cluster| {
            cluster.megabytes_per_second = speed;
            flood_all(cluster, usize::try_from(speed * 6).unwrap());
            cluster.run(5);
            cluster.run(10)
        });
    }
}

#[test]
fn a_burst_needs_no_slow_start() {
    for member in [0, 1] {
        check(3, 50, |cluster| {
            cluster.flood(member, 64);
            cluster.run(1)
        });
    }
}

#[test]
fn a_former_leader_is_as_fast_as_any_follower() {
    check(3, 100, |cluster| {
        cluster.leader = 1;
        cluster.flood(0, 64);
        cluster.run(2)
    });
}

#[test]
fn the_window_follows_a_network_that_changes_under_load() {
    // A baseline that is too high falls only as far as the cuts drain the queue.
    for (before, allowance) in [(0, 50), (150, 350)] {
        check(3, allowance, |cluster| {
            let after = std::mem::replace(&mut cluster.round_trip, Duration::from_millis(before));
            flood_all(cluster, 200);
            cluster.run(10);
            cluster.round_trip = after;
            cluster.run(5);
            cluster.run(10)
        });
    }
}

#[test]
fn an_election_or_a_stall_does_not_become_the_baseline() {
    for leader in [0, 1] {
        check(3, 300, |cluster| {
            flood_all(cluster, 500);
            cluster.run(3);
            cluster.stall_disk(Duration::from_secs(2));
            cluster.run(1);
            cluster.leader = leader;
            cluster.run(10);
            cluster.run(10)
        });
    }
}

#[test]
fn a_light_client_that_arrives_late_is_protected() {
    check(3, 100, |cluster| {
        flood_all(cluster, 500);
        cluster.light = 0..0;
        cluster.run(60);
        cluster.light = 0..3;
        cluster.run(2);
        cluster.run(10)
    });
}

#[test]
fn the_member_with_the_light_client_is_not_starved_by_the_others() {
    for member in [0, 1] {
        check(3, 400, |cluster| {
            flood_all(cluster, 500);
            cluster.light = member..member + 1;
            cluster.run(60)
        });
    }
}

#[test]
fn the_members_expensive_writes_do_not_pile_up() {
    let scenario = |cluster: &mut Cluster| {
        cluster.demand = Demand::read(100_000, 0);
        flood_all(cluster, 21);
        cluster.run(5);
        cluster.run(30)
    };
    check(3, 400, scenario);
    // Each runs for 120 ms.
    assert!(scenario(&mut Cluster::new(3, 0, true)).light_p99() < 240);
}

#[test]
fn an_idle_cluster_adds_no_wait() {
    for round_trip in ROUND_TRIPS {
        let [fair, none] = [true, false].map(|is_fair| {
            let mut cluster = Cluster::new(3, round_trip, is_fair);
            (cluster.demand, cluster.light) = (Demand::read(100_000, 0), 0..0);
            cluster.flood(2, 1);
            cluster.run(5).heavy
        });
        assert_eq!(fair, none);
    }
}

#[test]
fn slow_and_uneven_syncs_are_not_mistaken_for_a_queue() {
    let disks: [fn(&mut fastrand::Rng) -> u64; 4] = [
        |_| 10,
        |_| 40,
        |rng| rng.u64(..120),
        |rng| 100 * rng.u64(..2),
    ];
    for sync_ms in disks {
        check(3, 300, |cluster| {
            cluster.sync_ms = sync_ms;
            cluster.flood(0, 30);
            cluster.run(5);
            cluster.run(60)
        });
    }
}
