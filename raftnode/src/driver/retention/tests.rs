use super::Retention;
use crate::progress::{ClusterProgress, MemberProgress};

const PERIOD: u64 = 300;
const FOLLOWER: u64 = 2;

fn progress(last_index: u64, matched: u64, is_replicating: bool) -> ClusterProgress {
    ClusterProgress {
        last_index,
        members: vec![MemberProgress {
            id: FOLLOWER,
            matched,
            next: matched + 1,
            recent_active: true,
            is_learner: false,
            awaits_snapshot: false,
            is_replicating,
        }],
        ..ClusterProgress::default()
    }
}

/// Runs until `ticks`, and returns the limit at that time.
fn limit_after(mut retention: Retention, ticks: u64, at: impl Fn(u64) -> ClusterProgress) -> u64 {
    for tick in 1..=ticks {
        retention.tick(tick, at(tick).last_index, || at(tick));
    }
    retention.limit(&at(ticks))
}

/// A receiver that starts a million entries behind a log that grows by 10,000 entries a tick.
fn receiver_limit(entries_per_tick: u64, ticks: u64) -> u64 {
    let mut retention = Retention::new(PERIOD);
    retention.snapshot_delivered(FOLLOWER, 0);
    limit_after(retention, ticks, |tick| {
        let last = 1_000_000 + 10_000 * tick;
        progress(last, last.min(entries_per_tick * tick), false)
    })
}

#[test]
fn a_receiver_that_gains_keeps_its_entries_until_it_has_caught_up() {
    assert_eq!(receiver_limit(10_500, 1900), 10_500 * 1900);
    assert_eq!(receiver_limit(10_500, 2100), u64::MAX);
}

#[test]
fn a_receiver_that_does_not_gain_is_given_up_after_two_periods() {
    for rate in [0, 9000, 10_000] {
        assert_eq!(receiver_limit(rate, 2 * PERIOD - 1), rate * 599);
        assert_eq!(receiver_limit(rate, 2 * PERIOD), u64::MAX);
    }
}

#[test]
fn a_removed_receiver_keeps_nothing() {
    let mut retention = Retention::new(PERIOD);
    retention.snapshot_delivered(FOLLOWER, 0);
    assert_eq!(retention.limit(&ClusterProgress::default()), u64::MAX);
    retention.tick(PERIOD, 1_000_000, ClusterProgress::default);
    assert!(retention.receivers.is_empty());
}

#[test]
fn a_connected_follower_of_a_busy_leader_may_lag_for_a_few_seconds() {
    let limit = |entries_per_tick: u64, stalls_at: u64, is_replicating| {
        limit_after(Retention::new(PERIOD), 1020, |tick| {
            let matched = entries_per_tick * tick.min(stalls_at);
            progress(entries_per_tick * tick, matched, is_replicating)
        })
    };
    assert_eq!(limit(10_000, 980, true), 9_800_000);
    assert_eq!(limit(10_000, 100, true), 9_500_000, "the WAL is bounded");
    assert_eq!(limit(10_000, 980, false), u64::MAX, "it is unreachable");
    assert_eq!(limit(10, 980, true), u64::MAX, "the leader is not busy");
}
