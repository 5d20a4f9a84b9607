use super::*;

fn spot(offset: u64, len: u32, ordinal: u32) -> Spot {
    Spot {
        offset,
        len,
        ordinal,
    }
}

fn cells(skip: usize, firsts: &[&str]) -> Cells {
    let mut cells = Cells::new(skip);
    for (n, key) in (0..).zip(firsts) {
        cells.push(key.as_bytes(), spot(u64::from(n) * 10_000, 9000, n * 5));
    }
    cells
}

#[test]
fn small_blocks_share_a_cell() {
    let mut cells = Cells::default();
    cells.push(b"a", spot(100, 1000, 0));
    assert!(cells.absorb(spot(1100, 1000, 1)) && cells.absorb(spot(3000, 1000, 2)));
    assert!(!cells.absorb(spot(4000, 1000, 3)), "it does not fit");
    assert!(!cells.absorb(spot(50_000, 10, 3)), "the gap is too large");
    assert_eq!(cells.spots, [spot(100, 3900, 0)], "with what lies between");
}

#[test]
fn cells_come_back_and_nonsense_does_not() {
    let (mut cells, mut body) = (cells(0, &["a", "b"]), Vec::new());
    cells.encode(&mut body);
    cells.tails.clear();
    let decode = |body: &[u8]| Cells::decode(0, [&body[4..20], &body[20..], &[]], 1);
    assert_eq!(decode(&body).unwrap(), cells);
    assert_eq!(decode(&body[..body.len() - 1]), None);
    body[11] = 0xff;
    assert_eq!(decode(&body), None, "the heads descend");
}

#[test]
fn tails_separate_cells_with_equal_heads() {
    let tied = cells(0, &["aaaaaaaa1", "aaaaaaaa5", "bbbbbbbb3", "bbbbbbbb7"]);
    for (key, expected) in [
        ("aaaaaaaa1", 1),
        ("aaaaaaaa5", 2),
        ("b", 2),
        ("bbbbbbbb2", 2),
        ("bbbbbbbb6", 3),
        ("bbbbbbbb9", 4),
    ] {
        let words = (head(key.as_bytes(), 0), head(key.as_bytes(), 8));
        assert_eq!(tied.count_up_to(words.0, words.1), expected, "{key}");
    }
    assert!(tied.has_ties() && !cells(0, &["aaaaaaaa1", "bbbbbbbb3"]).has_ties());
}

#[test]
fn a_shortened_prefix_gives_the_same_cells_as_a_short_one() {
    let keys = [
        "a-prefix-of-twenty-b",
        "a-prefix-of-twenty-b/short",
        "a-prefix-of-twenty-b/with-a-suffix-of-more-than-16",
    ];
    for skip in 0..=20 {
        let mut shortened = cells(20, &keys);
        shortened.shorten_prefix(keys[0].as_bytes(), skip);
        assert_eq!(shortened, cells(skip, &keys), "{skip}");
    }
}
