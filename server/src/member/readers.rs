//! Revokes the snapshots of background tasks when clients or a defragmentation need their space.
//!
//! A task borrows its snapshot only while it reads the database, so it loses it even if it hangs in other I/O.
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use varve_backend::Backend;
use varve_machine::apply::quota::counted_bytes;
use varve_mvcc::store::{HashKv, Store};

use super::quota_state::reserve_bytes;
use crate::config::EngineKind;

/// Why a task lost its snapshot. It says nothing about the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Yielded {
    #[error(
        "gave up the database snapshot because the database is approaching --quota-backend-bytes"
    )]
    Quota,
    #[error("gave up the database snapshot for a defragmentation")]
    Defragmentation,
    #[error("gave up the database snapshot because the disk is nearly full")]
    Disk,
    #[error("the database snapshot was already released")]
    Released,
}

/// A value that pins database space until it is dropped or revoked.
pub(crate) struct Revocable<T>(Mutex<Result<Arc<T>, Yielded>>);

impl<T> Revocable<T> {
    /// Lends the value to `read`, which must be short or poll [`Self::check`].
    pub(crate) fn with<R>(&self, read: impl FnOnce(&T) -> R) -> Result<R, Yielded> {
        let value = self.0.lock().clone()?;
        Ok(read(&value))
    }

    pub(crate) fn release(&self) {
        *self.0.lock() = Err(Yielded::Released);
    }

    pub(crate) fn check(&self) -> Result<(), Yielded> {
        self.with(|_| ())
    }

    /// Runs a scan that returns `None` once its second argument returns false.
    pub(crate) fn scan<R>(
        &self,
        scan: impl FnOnce(&T, &dyn Fn() -> bool) -> varve_mvcc::Result<Option<R>>,
    ) -> Result<R, String> {
        match self.with(|value| scan(value, &|| self.0.lock().is_ok())) {
            Ok(Ok(Some(result))) => Ok(result),
            Ok(Err(error)) => Err(error.to_string()),
            _ => Err(self
                .check()
                .expect_err("only a revocation interrupts the scan")
                .to_string()),
        }
    }
}

trait Revoke: Send + Sync {
    /// Returns whether it still had its value.
    fn revoke(&self, reason: Yielded) -> bool;
}

impl<T: Send + Sync> Revoke for Revocable<T> {
    fn revoke(&self, reason: Yielded) -> bool {
        std::mem::replace(&mut *self.0.lock(), Err(reason)).is_ok()
    }
}

struct Reader {
    task: &'static str,
    snapshot: Weak<dyn Revoke>,
    /// The [sizes](Readers::sizes) above which it yields.
    limits: [u64; 2],
    /// The size in use when it began.
    began_at: u64,
}

#[derive(Default)]
struct State {
    readers: Vec<Reader>,
    defragmentations: usize,
}

pub(crate) struct Readers {
    backend: Backend,
    engine: EngineKind,
    quota: u64,
    disk: OnceLock<Box<dyn Fn() -> Option<u64> + Send + Sync>>,
    state: Mutex<State>,
}

impl Readers {
    pub(crate) fn new(backend: &Backend, engine: EngineKind, quota: Option<u64>) -> Arc<Self> {
        let readers = Arc::new(Self {
            backend: backend.clone(),
            engine,
            quota: quota.unwrap_or(u64::MAX),
            disk: OnceLock::new(),
            state: Mutex::default(),
        });
        // A timer would be too late for a burst of writes, and a follower checks no requests.
        let weak = Arc::downgrade(&readers);
        backend.on_durable(Box::new(move |_| {
            if let Some(readers) = weak.upgrade() {
                let [counted, in_use] = readers.sizes();
                readers.revoke(Yielded::Quota, |reader| {
                    counted > reader.limits[0] || in_use > reader.limits[1]
                });
                // Other programs change the free space, so this limit cannot be fixed in advance.
                readers.revoke(Yielded::Disk, |reader| {
                    reader.snapshot.strong_count() == 0
                        || in_use.saturating_sub(reader.began_at) > readers.room_on_disk()
                });
            }
        }));
        readers
    }

    /// The size that counts against the quota, and the size in use. A limit on the first alone would let each retry use
    /// up the free pages, and then grow the file further.
    fn sizes(&self) -> [u64; 2] {
        let sizes = self.backend.sizes();
        [counted_bytes(self.engine, sizes), sizes.in_use_bytes]
    }

    /// Supplies the free bytes of the database's file system. Without this, only the quota limits a reader.
    pub(crate) fn watch_disk(&self, available: impl Fn() -> Option<u64> + Send + Sync + 'static) {
        self.disk.get_or_init(|| Box::new(available));
    }

    /// The bytes that commits can still write.
    fn room_on_disk(&self) -> u64 {
        let (sizes, available) = (
            self.backend.sizes(),
            self.disk.get().and_then(|disk| disk()),
        );
        let reusable = match self.engine {
            EngineKind::Btree => sizes.total_bytes.saturating_sub(sizes.in_use_bytes),
            _ => 0,
        };
        available.unwrap_or(u64::MAX).saturating_add(reusable)
    }

    /// Halfway from `size` to the next size at which writes are rejected. With a fixed threshold, a member that stays
    /// above it would get no backups.
    fn limit(&self, size: u64) -> u64 {
        let reserve = reserve_bytes(self.quota);
        let next = [self.quota - reserve, self.quota]
            .into_iter()
            .find(|next| *next > size);
        size.midpoint(next.unwrap_or(size.saturating_add(reserve)))
    }

    /// Takes charge of a snapshot that `task` has just opened.
    pub(crate) fn hold<T: Send + Sync + 'static>(
        &self,
        task: &'static str,
        snapshot: T,
    ) -> Result<Arc<Revocable<T>>, Yielded> {
        let sizes = self.sizes();
        let limits = sizes.map(|size| self.limit(size));
        let mut state = self.state.lock();
        if state.defragmentations > 0 {
            return Err(Yielded::Defragmentation);
        }
        let held = Arc::new(Revocable(Mutex::new(Ok(Arc::new(snapshot)))));
        let snapshot = Arc::<Revocable<T>>::downgrade(&held);
        state
            .readers
            .retain(|reader| reader.snapshot.strong_count() > 0);
        state.readers.push(Reader {
            task,
            snapshot,
            limits,
            began_at: sizes[1],
        });
        Ok(held)
    }

    /// The hash that an archive stores, for a background task.
    pub(crate) fn hash_kv(&self, store: &Store, revision: i64) -> Result<HashKv, String> {
        let held = self
            .hold("hash", ())
            .map_err(|yielded| yielded.to_string())?;
        held.scan(|(), proceed| store.read().stable_hash_kv_while(revision, proceed))
    }

    /// Revokes all snapshots, because a commit has lacked space.
    pub(crate) fn make_room(&self) {
        self.revoke(Yielded::Disk, |_| true);
    }

    /// Revokes all snapshots, and rejects new ones until the result is dropped.
    pub(crate) fn exclude(&self) -> Exclusion<'_> {
        self.state.lock().defragmentations += 1;
        self.revoke(Yielded::Defragmentation, |_| true);
        Exclusion(self)
    }

    fn revoke(&self, reason: Yielded, is_due: impl FnMut(&mut Reader) -> bool) {
        let due: Vec<_> = self.state.lock().readers.extract_if(.., is_due).collect();
        for Reader { task, snapshot, .. } in due {
            if snapshot.upgrade().is_some_and(|it| it.revoke(reason)) {
                tracing::info!(task, %reason, "interrupted a background read");
            }
        }
    }
}

/// See [`Readers::exclude`].
#[must_use]
pub(crate) struct Exclusion<'a>(&'a Readers);

impl Drop for Exclusion<'_> {
    fn drop(&mut self) {
        self.0.state.lock().defragmentations -= 1;
    }
}

#[cfg(test)]
mod tests;
