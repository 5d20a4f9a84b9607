//! Slots, accounting and the order of eviction.
use std::sync::Arc;

use super::{CellRows, Entries, RowBudget, RowCache};
use crate::format::cells::Spot;

fn rows(ordinal: usize) -> CellRows {
    let spot = Spot {
        offset: 0,
        len: 0,
        ordinal: u32::try_from(ordinal).unwrap(),
    };
    CellRows::of_blocks(spot, b"key", &[0; 500], &[]).unwrap()
}

#[test]
fn pins_take_up_to_half_of_the_limit_from_the_rows() {
    let budget = Arc::new(RowBudget::new());
    budget.set_limit(100_000);
    let cache = RowCache::new(&budget);
    (0..80).for_each(|cell| drop(cache.insert(cell, rows(cell))));
    assert!(budget.used() > 80_000);
    let pin = budget.pin(40_000).unwrap();
    assert!(budget.used() <= 60_000 && budget.pin(10_001).is_none());
    drop(pin);
    assert!(budget.pin(50_000).is_some());
}

#[test]
fn each_cell_has_its_own_slot_and_a_drop_releases_all() {
    let budget = Arc::new(RowBudget::new());
    let cache = RowCache::new(&budget);
    for cell in 0..1000 {
        assert!(cache.get(cell).is_none());
        cache.insert(cell, rows(cell));
    }
    assert!((0..1000).all(|cell| cache.get(cell).unwrap().spot.ordinal as usize == cell));
    drop(cache);
    assert_eq!(budget.used(), 0);
}

#[test]
fn cells_in_use_replace_the_unused_cells_of_another_part() {
    let budget = Arc::new(RowBudget::new());
    let limit = 20 * rows(10).bytes() + 2 * size_of::<Entries>();
    budget.set_limit(limit);
    let (old, new) = (RowCache::new(&budget), RowCache::new(&budget));
    for (cache, cells) in [(&old, 100), (&new, 15)] {
        for cell in (0..cells).cycle().take(2000) {
            if cache.get(cell).is_none() && budget.admits() {
                cache.insert(cell, rows(10));
            }
            assert!(budget.used() <= limit);
        }
    }
    assert!((0..15).all(|cell| new.get(cell).is_some()));
}
