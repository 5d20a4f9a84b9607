//! Attaches keys to leases.
//!
//! Only the store's writer changes attachments. It can therefore skip the lock while no key has a lease, and let other
//! threads take the lock in the middle of a large change.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::{Lessor, State};
use crate::error::{Error, Result};
use crate::index::Bounds;

impl State {
    fn attach(&mut self, key: &[u8], id: i64) -> Result<()> {
        if id == 0 {
            self.detach(key);
            return Ok(());
        }
        let lease = self.leases.get_mut(&id).ok_or(Error::LeaseNotFound)?;
        if lease.keys.contains(key) {
            return Ok(());
        }
        let shared = Arc::<[u8]>::from(key);
        lease.keys.insert(Arc::clone(&shared));
        if let Some(previous) = self.by_key.insert(shared, id) {
            self.remove_from_lease(key, previous);
        }
        Ok(())
    }

    fn detach(&mut self, key: &[u8]) {
        if let Some(id) = self.by_key.remove(key) {
            self.remove_from_lease(key, id);
        }
    }

    fn remove_from_lease(&mut self, key: &[u8], id: i64) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.keys.remove(key);
        }
    }
}

impl Lessor {
    /// The lease that a key is attached to.
    pub fn lease_of(&self, key: &[u8]) -> Option<i64> {
        if !self.has_keys() {
            return None;
        }
        self.state.lock().by_key.get(key).copied()
    }

    fn has_keys(&self) -> bool {
        self.has_keys.load(Ordering::Acquire)
    }

    /// Every change of `by_key` goes through this function, which keeps `has_keys` current.
    pub(super) fn change_keys<T>(&self, change: impl FnOnce(&mut MutexGuard<'_, State>) -> T) -> T {
        let mut state = self.state.lock();
        let output = change(&mut state);
        self.has_keys
            .store(!state.by_key.is_empty(), Ordering::Release);
        output
    }

    /// Attaches `key` to `lease` (0 for none) and detaches it from any other.
    pub(crate) fn attach(&self, key: &[u8], lease: i64) -> Result<()> {
        if lease == 0 && !self.has_keys() {
            return Ok(());
        }
        self.change_keys(|state| state.attach(key, lease))
    }

    /// Attaches restored keys, oldest writes first. An old version of a key may name a lease that no longer exists.
    pub(crate) fn attach_restored<'k>(&self, keys: impl Iterator<Item = (&'k [u8], i64)>) {
        self.change_keys(|state| {
            for (key, lease) in keys {
                if state.attach(key, lease).is_err() {
                    state.detach(key);
                }
            }
        });
    }

    /// Passes the attached keys from `start` on to `visit`, until it returns false. Returns where to continue.
    pub(crate) fn visit_attachments(
        &self,
        start: &[u8],
        mut visit: impl FnMut(&[u8], i64) -> bool,
    ) -> Option<Vec<u8>> {
        let state = self.state.lock();
        let range = (Bound::Included(start), Bound::Unbounded);
        let mut keys = state.by_key.range::<[u8], _>(range);
        keys.find(|(key, lease)| !visit(key, **lease))?;
        keys.next().map(|(key, _)| key.to_vec())
    }

    pub(crate) fn detach(&self, key: &[u8]) {
        if self.has_keys() {
            self.change_keys(|state| state.detach(key));
        }
    }

    /// Detaches all keys in a range. The cost depends only on the keys in it that have a lease.
    pub(crate) fn detach_range(&self, bounds: Bounds<'_>) {
        if !self.has_keys() || bounds.end.is_some_and(|end| end <= bounds.start) {
            return;
        }
        let end = bounds.end.map_or(Bound::Unbounded, Bound::Excluded);
        let range = (Bound::Included(bounds.start), end);
        self.change_keys(|state| {
            let attached = state.by_key.range::<[u8], _>(range);
            let keys: Vec<_> = attached.map(|(key, _)| Arc::clone(key)).collect();
            for key in keys {
                state.detach(&key);
                MutexGuard::bump(state);
            }
        });
    }

    /// Removes a lease, detaches its keys and returns them in ascending order.
    pub(crate) fn revoke(&self, id: i64) -> Result<Vec<Bytes>> {
        let keys = self.change_keys(|state| {
            let lease = state.remove(id)?;
            for key in &lease.keys {
                state.by_key.remove(key);
                MutexGuard::bump(state);
            }
            Some(lease.keys)
        });
        let keys = keys.ok_or(Error::LeaseNotFound)?;
        Ok(keys.into_iter().map(Bytes::from_owner).collect())
    }
}
