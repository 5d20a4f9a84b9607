//! When the log is held, and when a failed transfer is retried.
use super::*;

#[test]
fn the_log_is_held_while_a_snapshot_is_under_way_and_for_a_time_after() {
    let mut outgoing = OutgoingSnapshots::new(300);
    assert!(!outgoing.hold(0));
    outgoing.begin(2, 0);
    outgoing.begin(3, 0);
    assert!(outgoing.hold(1_000_000));
    assert!(outgoing.delivered(2, 100));
    assert!(outgoing.hold(1_000_000), "one is still under way");
    assert!(outgoing.delivered(3, 200));
    assert!(outgoing.hold(499));
    assert!(!outgoing.hold(500));
}

#[test]
fn a_report_about_nothing_changes_nothing() {
    let mut outgoing = OutgoingSnapshots::new(300);
    assert!(!outgoing.delivered(7, 10));
    outgoing.failed(7, 10);
    assert!(!outgoing.hold(11));
    assert_eq!(outgoing.due_failures(11), [0; 0]);
}

/// Lets a transfer to member 2 fail after `took` ticks, and returns the pause until Raft learns of it.
fn fail(outgoing: &mut OutgoingSnapshots, tick: &mut u64, took: u64) -> u64 {
    outgoing.begin(2, *tick);
    let failed = *tick + took;
    outgoing.failed(2, failed);
    assert!(!outgoing.hold(failed), "no receiver needs the log");
    *tick = (failed..failed + 100_000)
        .find(|tick| outgoing.due_failures(*tick) == [2])
        .unwrap();
    *tick - failed
}

#[test]
fn failed_transfers_back_off_until_one_succeeds_or_they_stop() {
    let (mut outgoing, mut tick) = (OutgoingSnapshots::new(300), 0);
    let pauses = [50, 50, 50, 50, 50, 1, 2400].map(|took| fail(&mut outgoing, &mut tick, took));
    assert_eq!(pauses, [0, 50, 100, 200, 300, 16, 300]);
    tick += 1201;
    assert_eq!(outgoing.due_failures(tick), [0; 0]);
    assert_eq!(
        [9, 9].map(|took| fail(&mut outgoing, &mut tick, took)),
        [0, 9]
    );
    outgoing.begin(2, tick);
    assert!(outgoing.delivered(2, tick));
    tick += 300;
    assert_eq!(fail(&mut outgoing, &mut tick, 9), 0);
}

#[test]
fn a_delayed_failure_does_not_end_a_later_transfer() {
    let (mut outgoing, mut tick) = (OutgoingSnapshots::new(300), 0);
    fail(&mut outgoing, &mut tick, 10);
    outgoing.begin(2, 10);
    outgoing.failed(2, 20);
    outgoing.begin(2, 25);
    assert_eq!(outgoing.due_failures(30), [0; 0]);
}
