use super::*;

/// Runs a client that always fills the window. Its latency is the round trip, or the time that the cluster needs for
/// the window if that is longer. Returns the highest latency in milliseconds.
fn flood(controller: &mut Controller, intervals: u32, path: Path, is_contended: bool) -> u64 {
    let latencies = (0..intervals).map(|_| {
        let window = controller.window;
        let latency = path.round_trip.max(window / path.cost_per_micro);
        controller.next(window, Some(latency), is_contended);
        latency / 1000
    });
    latencies.max().unwrap()
}

#[derive(Clone, Copy)]
struct Path {
    round_trip: u64,
    cost_per_micro: u64,
}

const SATURATED: Path = Path {
    round_trip: 2_000,
    cost_per_micro: 125,
};
const DISTANT: Path = Path {
    round_trip: 50_000,
    cost_per_micro: 1_000,
};

#[test]
fn a_flood_keeps_a_short_queue_only_while_a_light_connection_is_active() {
    let mut controller = Controller::new();
    assert!(flood(&mut controller, 100, SATURATED, true) <= 25);
    flood(&mut controller, 2, SATURATED, false);
    assert_eq!(controller.window, MAX_WRITE_WINDOW);

    // An hour of full queues does not become the baseline.
    assert_eq!(flood(&mut controller, 36_000, SATURATED, false), 128);
    flood(&mut controller, 2, SATURATED, true);
    assert!(flood(&mut controller, 36_000, SATURATED, true) <= 25);
}

#[test]
fn a_slow_network_is_not_mistaken_for_a_queue() {
    let mut controller = Controller::new();
    flood(&mut controller, 15, DISTANT, true);
    assert_eq!(controller.window, MAX_WRITE_WINDOW);

    // The leader moves from a nearby member to a distant one.
    let mut controller = Controller::new();
    flood(&mut controller, 10, SATURATED, true);
    flood(&mut controller, 2 * BASELINE_INTERVALS + 20, DISTANT, true);
    assert_eq!(controller.window, MAX_WRITE_WINDOW);
}

#[test]
fn a_steady_load_has_headroom_and_an_idle_window_shrinks() {
    let mut controller = Controller::new();
    for _ in 0..20 {
        controller.next(3_000_000, Some(4_000), true);
    }
    assert_eq!(controller.window, 12_000_000);
    assert_eq!(controller.next(5_000, None, false), MIN_WRITE_WINDOW);
}

#[test]
fn only_unequal_connections_contend() {
    let began = Instant::now();
    let gate = Arc::new(Gate::new(MAX_WRITE_WINDOW, 0, usize::MAX));
    let window = Window::new(Arc::clone(&gate), began);
    let busy = [0; 10].map(AtomicU64::new);
    let run = |millis: std::ops::Range<u64>, latency| {
        for now in millis.map(|millis| began + Duration::from_millis(millis)) {
            let _full: Vec<_> = std::iter::from_fn(|| gate.try_acquire(500_000)).collect();
            for connection in &busy {
                window.record(
                    now,
                    connection,
                    6_000,
                    Some(Duration::from_millis(latency)),
                    || 0,
                );
            }
        }
        std::iter::from_fn(|| gate.try_acquire(MIN_WRITE_WINDOW))
            .collect::<Vec<_>>()
            .len()
    };
    run(0..50, 2);
    assert_eq!((run(50..3000, 100), window.is_contended()), (16, false));

    let reader = AtomicU64::new(0);
    window.record(began + Duration::from_secs(3), &reader, 0, None, || 0);
    assert_eq!((run(3000..3500, 100), window.is_contended()), (1, true));
    assert_eq!((run(3500..5500, 100), window.is_contended()), (16, false));
}

#[test]
fn the_log_is_exclusive_only_without_light_connections_and_other_members() {
    let began = Instant::now();
    let window = Window::new(Arc::new(Gate::new(1, 0, 0)), began);
    let (busy, light) = (AtomicU64::new(0), AtomicU64::new(0));
    let write = |second, connection, cost, foreign_writes| {
        let now = began + Duration::from_secs(second);
        window.record(now, connection, cost, None, || foreign_writes);
        window.is_exclusive()
    };
    let foreign_writes = [0, 0, 7, 7, 7, 7];
    let exclusive = (0..)
        .zip(foreign_writes)
        .map(|(second, count)| write(second, &busy, 1 << 20, count));
    assert_eq!(
        exclusive.collect::<Vec<_>>(),
        [true, true, false, false, true, true]
    );
    assert!(!write(5, &light, 1, 7));
    assert!(write(8, &busy, 1 << 20, 7));
}

#[test]
fn a_client_that_is_alone_waits_for_a_turn_only_once_per_series() {
    let began = Instant::now();
    let window = Window::new(Arc::new(Gate::new(1, 0, 0)), began);
    let at = |second| began + Duration::from_secs(second);
    let needs_turn = [0, 1, 2, 5, 6].map(|second| window.needs_turn(at(second)));
    assert_eq!(needs_turn, [true, false, false, true, false]);
    window.record(at(6), &AtomicU64::new(0), 1, None, || 1);
    assert!(window.needs_turn(at(7)));
}

#[test]
fn a_recent_cost_halves_across_the_wrap_of_its_epoch() {
    let stored = stamped(800, EPOCH_MASK);
    let epochs = [0, 1, 2, 4, 100].map(|age| EPOCH_MASK - 1 + age);
    assert_eq!(
        epochs.map(|epoch| decayed(stored, epoch)),
        [800, 800, 400, 100, 0]
    );
}
