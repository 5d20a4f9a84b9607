use super::*;

const PAGE: usize = 4096;
const FILE: usize = 256 << 20;

/// Plans `batches` batches of 32 scattered pages, `pause` apart, and returns the bytes requested.
fn requested_bytes(batches: usize, pause: Duration) -> usize {
    let (mut period, mut now, mut page) = (Period::default(), Instant::now(), 0);
    let mut next = || {
        page = (page + 7919) % (FILE / PAGE);
        page * PAGE
    };
    (0..batches)
        .flat_map(|_| {
            now += pause;
            let offsets: Vec<_> = (0..32).map(|_| next()).collect();
            period.plan(now, FILE, PAGE, &offsets)
        })
        .map(|range| range.len())
        .sum()
}

#[test]
fn adjacent_pages_share_a_request() {
    let offsets = [5, 3, 4, 9, 4].map(|page| page * PAGE);
    let plan = Period::default().plan(Instant::now(), FILE, PAGE, &offsets);
    assert_eq!(plan, [3 * PAGE..6 * PAGE, 9 * PAGE..10 * PAGE]);
}

#[test]
fn few_or_rare_batches_read_only_their_pages() {
    assert_eq!(requested_bytes(50, Duration::ZERO), 50 * 32 * PAGE);
    assert_eq!(requested_bytes(500, 2 * IDLE), 500 * 32 * PAGE);
}

#[test]
fn a_long_scan_loads_the_file_once() {
    assert_eq!(requested_bytes(500, Duration::ZERO), 500 * 32 * PAGE + FILE);
}

#[test]
fn waste_is_bounded_if_nothing_stays_cached() {
    let batches = 6 * FILE / (32 * PAGE);
    assert!(requested_bytes(batches, Duration::ZERO) <= 9 * FILE);
}
