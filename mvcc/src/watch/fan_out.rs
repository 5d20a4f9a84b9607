//! The number of watchers that a write would notify.

use crate::store::Store;

impl Store {
    /// Returns the number of synced watchers that overlap a key or range, in the notation of
    /// [`RangeOptions::end`](crate::store::RangeOptions::end). Filters are ignored.
    ///
    /// It does not wait for writers and its work is bounded: if more than 1,024 distinct watched keys and ranges
    /// overlap, it returns the number of all synced watchers.
    pub fn watchers_of(&self, key: &[u8], end: &[u8]) -> usize {
        self.core().hub.watchers_of(key, end)
    }
}
