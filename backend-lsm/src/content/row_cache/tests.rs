//! Slots, accounting and the order of eviction.
use std::sync::Arc;

use super::{CellRows, RowBudget, RowCache};

fn rows(count: usize) -> CellRows {
    CellRows {
        first_key: Box::default(),
        fingerprints: vec![0; count].into(),
        rows: Box::default(),
        blocks: Box::default(),
    }
}

#[test]
fn each_cell_has_its_own_slot_and_a_drop_releases_all() {
    let budget = Arc::new(RowBudget::new());
    let cache = RowCache::new(&budget);
    for cell in 0..1000 {
        assert!(cache.get(cell).is_none());
        cache.insert(cell, rows(cell));
    }
    assert!((0..1000).all(|cell| cache.get(cell).unwrap().fingerprints.len() == cell));
    drop(cache);
    assert_eq!(budget.used(), 0);
}

#[test]
fn cells_in_use_replace_the_unused_cells_of_another_part() {
    let (budget, limit) = (Arc::new(RowBudget::new()), 20 * rows(10).bytes());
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
