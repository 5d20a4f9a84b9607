use super::*;

/// The time at which the last of `segments` removals ends, with a new release before each.
fn purge(segments: u32, each: Duration) -> Duration {
    let (began, mut pacer) = (Instant::now(), Pacer::default());
    let mut now = began;
    for _ in 0..segments {
        pacer.start(now);
        let due = pacer.due().unwrap().max(now);
        now = due + each;
        pacer.removed(due, now);
    }
    pacer.finish();
    assert_eq!(pacer.due(), None);
    now - began
}

#[test]
fn only_slow_removals_are_paced_and_only_for_a_while() {
    let (fast, slow) = (Duration::from_millis(2), Duration::from_millis(50));
    assert_eq!(purge(11, fast), 11 * fast);
    assert_eq!(purge(11, slow), 101 * slow);
    assert_eq!(purge(1060, slow), MAX_PACED + 1000 * slow);
}
