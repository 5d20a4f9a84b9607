//! The caches that all parts of a store share.
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use varve_backend::Result;

use super::row_cache::RowBudget;
use crate::file::DataFile;
use crate::format::packed::Cache;
use crate::format::values::Dictionary;

#[derive(Debug)]
pub(crate) struct Caches {
    pub(crate) blocks: Cache,
    pub(crate) rows: Arc<RowBudget>,
    /// Files often have the same dictionary. One copy needs less memory, and stays in the CPU cache.
    dictionaries: Mutex<Vec<Weak<Dictionary>>>,
}

impl Caches {
    pub(crate) fn new(block_bytes: usize) -> Self {
        Self {
            blocks: Cache::new(block_bytes),
            rows: Arc::new(RowBudget::new()),
            dictionaries: Mutex::default(),
        }
    }

    /// Loads a file's dictionary from either of its copies.
    pub(crate) fn dictionary(&self, file: &DataFile) -> Result<Arc<Dictionary>> {
        let [first, second] = file.dictionary_copies();
        let bytes = file.read_dictionary(first);
        let bytes = bytes.or_else(|error| file.read_dictionary(second).or(Err(error)))?;
        let mut all = self.dictionaries.lock();
        all.retain(|known| known.strong_count() > 0);
        let mut known = all.iter().filter_map(Weak::upgrade);
        if let Some(same) = known.find(|known| known.bytes() == bytes) {
            return Ok(same);
        }
        let new = Dictionary::new(&bytes).map(Arc::new);
        let new =
            new.ok_or_else(|| file.corrupt(0, "dictionary", "zstd tables", "invalid data"))?;
        all.push(Arc::downgrade(&new));
        Ok(new)
    }
}
