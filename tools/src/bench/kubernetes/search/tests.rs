use super::*;

/// The trials and the result against a store that holds up to `capacity` nodes.
fn run(mut search: Search, capacity: usize) -> (Vec<usize>, Option<usize>) {
    let mut trials = Vec::new();
    while let Some(nodes) = search.next_trial() {
        assert!(!trials.contains(&nodes), "{nodes} repeats in {trials:?}");
        trials.push(nodes);
        search.record(nodes, nodes <= capacity);
    }
    (trials, search.largest_held())
}

#[test]
fn doubles_and_then_bisects_to_the_precision() {
    let (trials, found) = run(Search::new(1000, 100_000, 10), 5300);
    assert_eq!(trials, [1000, 2000, 4000, 8000, 6000, 5000, 5500]);
    assert_eq!(found, Some(5000));
}

#[test]
fn stops_at_the_limit() {
    let expected = (vec![1000, 2000, 3000], Some(3000));
    assert_eq!(run(Search::new(1000, 3000, 10), 9000), expected);
}

#[test]
fn finds_the_exact_capacity_from_any_start() {
    for first in 1..=40 {
        for capacity in 0..=50 {
            let (_, found) = run(Search::new(first, 40, 0), capacity);
            assert_eq!(found, (capacity > 0).then_some(capacity.min(40)));
        }
    }
}
