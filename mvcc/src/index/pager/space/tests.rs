use super::*;

#[test]
fn allocations_never_overlap_and_the_file_stays_level() {
    let (mut space, mut rng) = (Space::new(Holes::Third), fastrand::Rng::with_seed(1));
    let mut held: Vec<Range<u64>> = Vec::new();
    for _ in 0..200 {
        while held.len() < 200 {
            let count = rng.u64(1..150);
            let start = space.allocate(count, rng.u64(1..4));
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
        let mut decoded = Space::new(Holes::Third)
            .decode(&space.encode(), space.end_bytes())
            .unwrap();
        decoded.rewind();
        assert_eq!(decoded.words, space.words);
    }
    for units in held {
        space.release(units);
    }
    space.rewind();
    assert_eq!(space.end, HEADER_UNITS);
}

#[test]
fn a_small_gap_keeps_an_extent_from_spanning_another_page() {
    for (end, count, start) in [
        (128, 9, 128),
        (184, 8, 184),
        (184, 9, 192),
        (183, 10, 183),
        (190, 66, 190),
        (190, 67, 192),
    ] {
        assert_eq!(append_at(end, count), start, "{count} units at {end}");
    }
}

#[test]
fn a_group_skips_small_holes_and_fills_a_large_one() {
    let mut space = Space::new(Holes::Third);
    space.occupy(128..384);
    for hole in [130..140, 150..214, 220..280] {
        space.release(hole);
    }
    space.rewind();
    assert_eq!(space.clone().allocate(4, 2), 130);
    let starts = [16, 16, 16, 16, 16].map(|count| space.allocate(count, 100));
    assert_eq!(starts, [150, 166, 182, 198, 384]);
    assert_eq!(space.allocate(16, 1), 220);
}
