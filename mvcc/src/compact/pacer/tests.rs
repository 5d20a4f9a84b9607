use std::time::Duration;

use super::{MAX_PAUSE, Pacer, Step};

const STEP: Step = Step {
    worked: Duration::from_millis(1),
    rows: 1000,
    queued: 0,
    min_pause: Duration::ZERO,
};

/// Simulates 20 s of steps under a write rate. Returns the rows removed per second, at two steps a row, and the
/// percentage of the time spent working.
fn simulate(step: Step, writes_per_second: u64) -> (u64, u64) {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap();
    let mut pacer = Pacer::default();
    let (mut now, mut written, mut steps) = (0, 0, 0);
    while now < 20_000_000 {
        now += micros(step.worked);
        let total = now * writes_per_second / 1_000_000;
        pacer.add_writes(total - written);
        written = total;
        now += micros(pacer.pause_after(step));
        steps += 1;
    }
    let rows = steps * step.rows as u64 / 2;
    (
        rows * 1_000_000 / now,
        steps * micros(step.worked) * 100 / now,
    )
}

#[test]
fn an_idle_store_is_compacted_without_pauses() {
    assert_eq!(simulate(STEP, 0), (500_000, 100));
}

#[test]
fn moderate_writers_keep_three_quarters_of_the_time() {
    let (rows, percent) = simulate(STEP, 10_300);
    assert!((24..=26).contains(&percent), "{percent}");
    assert!(rows > 10 * 10_300, "{rows}");
}

#[test]
fn the_share_rises_until_compaction_is_twice_as_fast_as_the_writers() {
    for writes in [80_000, 100_000, 150_000] {
        let (rows, _) = simulate(STEP, writes);
        let expected = writes * 19 / 10..=writes * 21 / 10;
        assert!(expected.contains(&rows), "{rows} for {writes}");
    }
    assert_eq!(simulate(STEP, 1_000_000).1, 66);
}

#[test]
fn queued_compactions_raise_the_share() {
    let percent = |queued| simulate(Step { queued, ..STEP }, 10_000).1;
    assert!(percent(0) < percent(1) && percent(1) < percent(5));
}

#[test]
fn a_configured_pause_holds_under_any_load() {
    let step = Step {
        min_pause: Duration::from_millis(999),
        queued: 3,
        ..STEP
    };
    for writes in [0, 1_000_000] {
        assert_eq!(simulate(step, writes).0, 500);
    }
}

#[test]
fn a_stalled_step_does_not_cause_a_long_pause() {
    let mut pacer = Pacer::default();
    pacer.add_writes(1);
    let worked = Duration::MAX;
    assert_eq!(pacer.pause_after(Step { worked, ..STEP }), MAX_PAUSE);
}

#[test]
fn writers_cannot_starve_a_compaction_by_congesting_the_backend() {
    let mut pacer = Pacer::default();
    pacer.add_writes(1000);
    assert!(pacer.yields_to_backend());
    pacer.add_writes(u64::MAX);
    assert!(!pacer.yields_to_backend());
    for _ in 0..100 {
        pacer.pause_after(STEP);
    }
    assert!(pacer.yields_to_backend());
}
