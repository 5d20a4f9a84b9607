//! Conditional writes.
use std::sync::Arc;

use super::Store;
use super::set::is_read_only;
use crate::error::{Code, Error};
use crate::event::{Action, Event};
use crate::path;
use crate::text::Text;
use crate::time::Time;
use crate::write::{Expected, Expiry};

impl Store {
    /// Sets a key's value and TTL if it matches `expected`.
    ///
    /// # Errors
    /// [`Code::TestFailed`] if it does not match, [`Code::NotFile`] for a directory, [`Code::KeyNotFound`],
    /// [`Code::NotDir`] and [`Code::RootReadOnly`].
    ///
    /// ```
    /// use varve_v2store::{Expected, Expiry, Store, Time};
    ///
    /// let now = Time::from_unix_nanos(0);
    /// let mut store = Store::new();
    /// store.set("/1/lock", "free", Expiry::NEVER, now)?;
    /// let free = Expected { value: Some("free".into()), ..Expected::default() };
    /// assert!(store.compare_and_swap("/1/lock", &free, "mine", Expiry::NEVER, now).is_ok());
    /// let error = store.compare_and_swap("/1/lock", &free, "ours", Expiry::NEVER, now).unwrap_err();
    /// assert_eq!(error.cause, "[free != mine]");
    /// # Ok::<(), varve_v2store::Error>(())
    /// ```
    pub fn compare_and_swap(
        &mut self,
        path: impl AsRef<[u8]>,
        expected: &Expected,
        value: impl Into<Text>,
        expiry: Expiry,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        if is_read_only(&path) {
            // A success in etcd's books.
            self.stats.compare_and_swaps.count(true);
            return Err(self.error(Code::RootReadOnly, "/"));
        }
        let found = self.find(&path);
        let found = found.and_then(|id| self.compare(id, path, expected).map(|()| id));
        self.stats.compare_and_swaps.count(found.is_ok());
        Ok(self.rewrite(Action::CompareAndSwap, found?, value.into(), expiry, now))
    }

    /// Deletes a key if it matches `expected`.
    ///
    /// # Errors
    /// [`Code::TestFailed`] if it does not match, [`Code::NotFile`] for a directory, [`Code::KeyNotFound`] and
    /// [`Code::NotDir`].
    pub fn compare_and_delete(
        &mut self,
        path: impl AsRef<[u8]>,
        expected: &Expected,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        let found = self.find(&path);
        // Only a missing key is a failure in etcd's books.
        self.stats.compare_and_deletes.count(found.is_ok());
        let id = found?;
        self.compare(id, path, expected)?;
        Ok(self.remove(Action::CompareAndDelete, id, now))
    }

    fn compare(&self, id: usize, path: Vec<u8>, expected: &Expected) -> Result<(), Error> {
        let slot = self.tree.get(id);
        let Some(value) = slot.value() else {
            return Err(self.error(Code::NotFile, path));
        };
        let checked = expected.check(value, slot.modified_index);
        checked.map_err(|cause| self.error(Code::TestFailed, cause))
    }
}
