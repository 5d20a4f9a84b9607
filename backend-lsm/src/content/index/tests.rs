use super::*;

/// Three pages of cells, in runs of 100 with equal heads.
fn key(cell: usize) -> Vec<u8> {
    format!("rows/{:010}/{:03}", cell / 100, cell % 100).into_bytes()
}

#[test]
fn a_growing_index_finds_each_cell_while_its_prefix_shrinks() {
    let (mut index, origin) = (Index::default(), key(0));
    let spot = |cell: usize| Spot {
        offset: cell as u64 * 10_000,
        len: 9000,
        ordinal: u32::try_from(cell * 5).unwrap(),
    };
    let assert_finds = |index: &Index, cell| {
        let finder = index.finder();
        assert!(finder.candidates(&key(cell)).unwrap().contains(&cell));
        assert_eq!(finder.by_tail(&key(cell)).unwrap(), Some(cell));
        assert_eq!(finder.holding(spot(cell).ordinal + 4).unwrap(), cell);
        assert_eq!(finder.spot(cell).unwrap(), Some(spot(cell)));
    };
    for cell in 0..300 {
        index.push(&origin, &key(cell), &key(cell), spot(cell));
        assert_finds(&index, cell / 2);
        assert_finds(&index, cell);
    }
    let earlier = index.clone();
    index.push(&origin, b"rows/1", b"rows/2", spot(300));
    for cell in 0..300 {
        assert_finds(&earlier, cell);
        assert_finds(&index, cell);
    }
    assert_eq!(index.finder().all().unwrap().len(), 301);
    assert_eq!(index.finder().spot(301).unwrap(), None);
}
