//! The caches that all parts of a store share.
use std::sync::Arc;

use super::row_cache::RowBudget;
use crate::format::packed::Cache;

#[derive(Debug)]
pub(crate) struct Caches {
    pub(crate) blocks: Cache,
    pub(crate) rows: Arc<RowBudget>,
}

impl Caches {
    pub(crate) fn new(block_bytes: usize) -> Self {
        Self {
            blocks: Cache::new(block_bytes),
            rows: Arc::new(RowBudget::new()),
        }
    }
}
