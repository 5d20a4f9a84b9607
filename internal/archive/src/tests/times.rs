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
    let timelines = site.archive().histories().remove(0).timelines;
    let stepped: Vec<_> = timelines.iter().map(|one| one.clock_stepped).collect();
    assert_eq!(stepped, [true, false]);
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

#[test]
fn a_base_taken_without_a_quorum_does_not_advance_the_reported_time() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(4);
    let member = site.fresh("ab");
    let confirmed_ms = site.clock.wall_ms();
    member.toy.is_partitioned.store(true, Relaxed);
    let first_base = site.files(&member, "base").remove(0);
    member.idle(100);
    assert!(!site.files(&member, "base").contains(&first_base));

    let history = site.archive().histories().remove(0);
    let range = &history.ranges[0];
    for point in [&history.latest, &range.from, &range.to] {
        assert_eq!(point.time, format_time(confirmed_ms));
    }
    let chain = site.archive().plan(Target::Latest, None).unwrap();
    assert_eq!(chain.idle_until_ms(), confirmed_ms);
    assert_eq!(chain.base_moment(), (2, confirmed_ms));
}
