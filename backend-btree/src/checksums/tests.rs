//! Chunks survive encoding, and cached group checksums apply only to the node that they were computed from.
use super::groups::GROUPS;
use super::{Chunk, Table};
use crate::freelist::Run;

fn write_page(table: &Table, start: u64, checksum: u32) {
    table.set((Run { start, len: 1 }, checksum), start + 1);
}

#[test]
fn an_encoded_chunk_keeps_its_checksums_and_prefixes_below_the_end_of_the_file() {
    let chunk = Chunk::new(1);
    for (page, value) in (256..512).zip(0..) {
        chunk.store(page, value * 0x0101_0101, page % 3 == 0);
    }
    for pages in [256, 257, 300, 512, 1000] {
        let decoded = Chunk::decode(1, &chunk.encode(pages));
        for page in 256..512 {
            let expected = (page < pages).then(|| (chunk.value(page), chunk.prefix(page)));
            let found = (decoded.value(page), decoded.prefix(page));
            assert_eq!(found, expected.unwrap_or_default());
        }
    }
    assert_eq!(Chunk::decode(1, &[0xff; 31]).entries(512).count(), 0);
}

#[test]
fn group_checksums_survive_growth_but_not_page_reuse() {
    let table = Table::new(false);
    write_page(&table, 2, 111);
    assert!(!table.group_matches(2, 3, 77));
    table.cache_group(2, 3, 77);
    write_page(&table, 100_000, 111);
    assert!(table.group_matches(2, 3, 77));
    assert!(!table.group_matches(2, 3, 78));
    assert!(!table.group_matches(2, 4, 77));
    write_page(&table, 2, 222);
    assert!(!table.group_matches(2, 3, 77));
}

#[test]
fn pages_that_share_a_line_never_match_each_other() {
    let (near, far) = (2, 2 + 768 * 1024);
    let table = Table::new(false);
    write_page(&table, near, 111);
    write_page(&table, far, 222);
    (0..GROUPS).for_each(|group| table.cache_group(near, group, 77));
    assert!((0..GROUPS).all(|group| !table.group_matches(far, group, 77)));
    (0..GROUPS / 2).for_each(|group| table.cache_group(far, group, 88));
    for group in 0..GROUPS {
        assert_eq!(table.group_matches(near, group, 77), group < GROUPS / 2);
        assert_eq!(table.group_matches(far, group, 88), group < GROUPS / 2);
    }
}
