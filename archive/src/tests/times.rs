//! Restores to a time.
use super::*;

/// Returns a time with idle rounds on both sides.
fn pause(member: &Member) -> Target {
    member.idle(10);
    let target = Target::Time(member.clock.wall_ms());
    member.idle(10);
    target
}

#[test]
fn a_confirmed_time_is_exact() {
    let site = Site::new();
    let member = site.fresh("ab");
    let between = pause(&member);
    member.write("c");
    let after = pause(&member);
    assert_eq!(site.restore(between, None).unwrap(), "ab");
    assert_eq!(site.restore(after, None).unwrap(), "abc");
    site.assert_fails(
        Target::Time(site.clock.wall_ms() + 1),
        "missing entries starting at index 4",
    );
    site.assert_fails(Target::Time(5), "the earliest recovery point is revision 1");
}

#[test]
fn a_time_during_a_partition_is_uncertain() {
    let site = Site::new();
    let member = site.fresh("a");
    member.toy.is_partitioned.store(true, Relaxed);
    let target = pause(&member);
    assert_eq!(member.archiver.health().age(), Duration::from_secs(2));
    member.toy.is_partitioned.store(false, Relaxed);
    member.write("bc");
    site.assert_fails(target, "is uncertain");
}

#[test]
fn entries_recovered_from_the_wal_have_no_time() {
    let site = Site::new();
    let member = site.fresh("a");
    member.apply("b");
    let target = Target::Time(site.clock.wall_ms() + 1000);
    site.clock.now.fetch_add(2000, Relaxed);
    site.start(member.copy(), "c");
    site.assert_fails(target, "is uncertain");
}

#[test]
fn a_clock_step_taints_only_its_timeline() {
    let site = Site::new();
    let member = site.fresh("a");
    site.clock.offset.store(86_400_000, Relaxed);
    member.write("b");
    site.clock.offset.store(0, Relaxed);
    site.assert_fails(pause(&member), "clock stepped");
    let restarted = site.start(member.copy(), "c");
    assert_eq!(site.restore(pause(&restarted), None).unwrap(), "abc");
}

#[test]
fn a_clock_step_between_runs_is_a_contradiction() {
    let site = Site::new();
    site.clock.offset.store(60_000, Relaxed);
    let member = site.fresh("ab");
    site.clock.offset.store(0, Relaxed);
    site.assert_fails(pause(&site.start(member.copy(), "c")), "contradict");
    assert_eq!(site.latest(), "abc");
}
