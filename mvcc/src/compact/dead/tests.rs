use proptest::prelude::*;

use super::{DeadRows, SEGMENT_ROWS};
use crate::revision::{Revision, RowKey};

fn row() -> impl Strategy<Value = RowKey> {
    let number = || prop_oneof![4 => 0..6i64, 1 => 0..i64::MAX, 1 => Just(i64::MAX)];
    (number(), number(), any::<bool>()).prop_map(|(main, sub, tombstone)| RowKey {
        revision: Revision::new(main, sub),
        tombstone,
    })
}

proptest! {
    #[test]
    fn rows_come_back_sorted(
        segments in prop::collection::vec(prop::collection::vec(row(), 0..20), 0..6),
    ) {
        let mut dead = DeadRows::default();
        for rows in &segments {
            dead.seal();
            dead.buffer().extend(rows);
        }
        let mut expected = segments.concat();
        expected.sort_unstable();
        let mut sorted = dead.into_sorted();
        for row in expected {
            prop_assert_eq!(sorted.peek(), Some(row));
            prop_assert_eq!(sorted.next(), Some(row));
        }
        prop_assert_eq!(sorted.next(), None);
    }
}

#[test]
fn scattered_rows_take_a_few_bytes_each() {
    const ROWS: i64 = 200_000;
    let row = |main| RowKey::put(Revision::new(main, 0));
    let mut dead = DeadRows::default();
    for n in 0..ROWS {
        dead.buffer().push(row(n * 7919 % ROWS));
    }
    assert!(dead.unsorted.capacity() <= 4 * SEGMENT_ROWS);
    let sorted = dead.into_sorted();
    let bytes: usize = sorted.segments.iter().map(|s| s.bytes.len()).sum();
    assert!(i64::try_from(bytes).unwrap() <= 3 * ROWS, "{bytes}");
    assert!(sorted.eq((0..ROWS).map(row)));
}
