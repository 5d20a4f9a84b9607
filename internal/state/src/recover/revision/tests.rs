use super::*;

/// 2027-01-01T00:00:00Z.
const NOW: u64 = 1_798_761_600;
const TICKS: i64 = 365 * 86_400 * 100_000;
const YEAR: u64 = 31_557_600;

fn at(flag: Option<u64>, highest: i64, unix_seconds: u64) -> Result<Option<i64>, String> {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(unix_seconds);
    Bump::from(flag).revision(highest, now)
}

#[test]
fn the_default_is_the_clock_and_has_at_most_14_digits() {
    assert_eq!(at(None, 7, NOW), Ok(Some(TICKS)));
    assert_eq!(at(None, TICKS - 1, NOW), Ok(Some(TICKS)));
    assert!(at(None, 7, NOW + 30 * YEAR).unwrap() < Some(REVISION_LIMIT));
    for wrong in [0, NOW - 2 * YEAR, NOW + 31 * YEAR] {
        assert!(at(None, 7, wrong).unwrap_err().contains("clock"));
    }
}

#[test]
fn a_second_recovery_exceeds_the_first_also_for_data_that_is_ahead_of_the_clock() {
    let (of_0_5, ahead) = (1_798_000_000_000_000, TICKS + 5_000_000);
    for highest in [1, ahead, 45_000_000_000_000, of_0_5, 1 << 60] {
        let first = at(None, highest, NOW).unwrap().unwrap();
        assert!(first > highest);
        assert_eq!(first < REVISION_LIMIT, highest < REVISION_LIMIT);
        let served = first + 50_000;
        for source in [highest, served] {
            assert!(at(None, source, NOW + 1).unwrap() > Some(served));
        }
    }
}

#[test]
fn the_clock_catches_up_with_a_recovery_after_the_usual_bump() {
    let bumped = TICKS + 999_000_000;
    let recovered = at(None, bumped, NOW).unwrap();
    assert!(recovered > Some(bumped));
    assert!(at(None, 7, NOW + 3 * 3600).unwrap() > recovered);
}

#[test]
fn a_given_bump_ignores_the_clock() {
    assert_eq!(at(Some(5), 7, 0), Ok(Some(12)));
    assert_eq!(at(Some(0), 7, 0), Ok(None));
    assert!(at(Some(u64::MAX), 7, NOW).is_err());
    assert!(at(None, i64::MAX, NOW).is_err());
}
