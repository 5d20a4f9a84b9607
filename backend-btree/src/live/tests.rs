use super::LivePages;
use crate::freelist::Run;

fn run(start: u64, len: u64) -> Run {
    Run { start, len }
}

#[test]
fn runs_may_cross_word_boundaries() {
    for start in 2..130 {
        for len in [1, 2, 63, 64, 65, 129] {
            let live = LivePages::new(start + len + 1, [run(start, len)].into_iter());
            let expected: Vec<u64> = (2..start).chain([start + len]).collect();
            let found: Vec<u64> = (0..400).filter(|page| live.contains(*page)).collect();
            assert_eq!(found, expected);
            assert_eq!((live.count(), live.end()), (start - 1, start + len + 1));
        }
    }
}

#[test]
fn only_distinct_live_pages_can_be_freed() {
    let live = LivePages::new(100, [run(50, 10)].into_iter());
    assert_eq!(live.find_invalid_free(&mut [run(60, 40), run(2, 48)]), None);
    for invalid in [run(11, 1), run(49, 2), run(99, 2), run(1, 1)] {
        let found = live.find_invalid_free(&mut [invalid, run(10, 2)]);
        assert_eq!(found, Some(invalid));
    }
}

#[test]
#[should_panic(expected = "two owners")]
fn writing_a_live_page_panics() {
    LivePages::new(10, std::iter::empty()).commit(&[run(9, 2)], &[]);
}
