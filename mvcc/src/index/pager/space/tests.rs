use super::*;

#[test]
fn allocations_never_overlap_and_the_file_stays_level() {
    let (mut space, mut rng) = (Space::new(), fastrand::Rng::with_seed(1));
    let mut held: Vec<Range<u64>> = Vec::new();
    for _ in 0..200 {
        while held.len() < 200 {
            let count = rng.u64(1..150);
            let start = space.allocate(count);
            let units = start..start + count;
            assert!(start >= HEADER_UNITS);
            assert!(held.iter().all(|o| o.end <= start || units.end <= o.start));
            held.push(units);
        }
        assert!(space.end <= 3 * space.used, "{space:?}");
        for _ in 0..rng.usize(..40) {
            space.release(held.swap_remove(rng.usize(..held.len())));
        }
        space.rewind();
        let used: u64 = held.iter().map(|units| units.end - units.start).sum();
        assert_eq!(space.used, HEADER_UNITS + used);
        let mut decoded = Space::decode(&space.encode(), space.end_bytes()).unwrap();
        decoded.rewind();
        assert_eq!(decoded.words, space.words);
    }
    for units in held {
        space.release(units);
    }
    space.rewind();
    assert_eq!(space.end, HEADER_UNITS);
}
