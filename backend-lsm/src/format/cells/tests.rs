use super::*;

fn spot(offset: u64, len: u32, ordinal: u32) -> Spot {
    Spot {
        offset,
        len,
        ordinal,
    }
}

#[test]
fn small_blocks_share_a_cell() {
    let mut cells = Cells::default();
    cells.push(b"a", spot(100, 1000, 0));
    cells.push(b"b", spot(1100, 1000, 1));
    cells.push(b"c", spot(3000, 2000, 2));
    assert_eq!(cells.spots, [spot(100, 4900, 0)], "with what lies between");
    cells.push(b"d", spot(5000, 2000, 3));
    assert_eq!(cells.len(), 2, "it does not fit");
    cells.push(b"e", spot(50_000, 10, 4));
    assert_eq!(cells.len(), 3, "what lies between is not read for nothing");
}

#[test]
fn a_key_is_in_a_candidate() {
    let firsts = ["aa", "ab", "ab", "ab", "ad"];
    let spots = (0..).map(|n| spot(u64::from(n) * 10_000, 9000, n * 5));
    let cells = Cells::of(1, firsts.iter().map(|k| k.as_bytes()).zip(spots));
    for (key, expected) in [
        ("a", 0..0),
        ("aa", 0..1),
        ("aab", 0..1),
        ("ab", 0..4),
        ("abb", 3..4),
        ("ac", 3..4),
        ("ad", 3..5),
        ("az", 4..5),
    ] {
        assert_eq!(cells.candidates(key.as_bytes()), expected, "{key}");
    }
    assert_eq!([0, 4, 5, 24, 99].map(|n| cells.holding(n)), [0, 0, 1, 4, 4]);
}

#[test]
fn cells_come_back_and_nonsense_does_not() {
    let firsts = ["a", "b"];
    let spots = [spot(24, 5000, 0), spot(5024, 100, 7)];
    let cells = Cells::of(0, firsts.iter().map(|k| k.as_bytes()).zip(spots));
    let mut body = Vec::new();
    cells.encode(&mut body);
    assert_eq!(Cells::decode(&body, 2).unwrap(), cells);
    assert_eq!(Cells::decode(&body, 1), None);
    assert_eq!(Cells::decode(&body, u32::MAX), None);
    assert_eq!(Cells::decode(&body[1..], 2), None);
    let mut descending = body.clone();
    descending[11] = 0xff;
    assert_eq!(Cells::decode(&descending, 2), None);
}

#[test]
fn tails_separate_cells_with_equal_heads() {
    let cells = |firsts: &[&str]| {
        let spots = (0..).map(|n| spot(u64::from(n) * 10_000, 9000, n * 5));
        Cells::of(0, firsts.iter().map(|k| k.as_bytes()).zip(spots))
    };
    let tied = cells(&["aaaaaaaa1", "aaaaaaaa5", "bbbbbbbb3", "bbbbbbbb7"]);
    for (key, expected) in [
        ("aaaaaaaa1", Some(0)),
        ("aaaaaaaa5", Some(1)),
        ("b", None),
        ("bbbbbbbb2", Some(1)),
        ("bbbbbbbb6", Some(2)),
        ("bbbbbbbb9", Some(3)),
    ] {
        assert_eq!(tied.by_tail(key.as_bytes()), expected, "{key}");
    }
    assert!(cells(&["aaaaaaaa1", "bbbbbbbb3"]).tails().is_empty());
}
