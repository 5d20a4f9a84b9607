//! Serializable transactions that buffer their writes until they commit.

use std::cell::OnceCell;
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::bounds::{Interval, KeyBounds};
use super::commit::ReadFence;
use super::iter::Iter;
use super::merge::TransactionIter;
use super::shared::{PinnedView, Shared, WriteGuard};
use super::ttl;
use super::write_set::WriteSet;
use crate::error::Result;
use crate::options::Durability;

/// A read-write transaction. It **rolls back unless it is [committed](Self::commit)**, including on an early return
/// or a panic, and the database stays usable afterwards.
///
/// One transaction runs at a time, so transactions are serializable and never conflict. Other writers and TTL
/// expiry wait for it, but readers do not. It reads its own writes, and buffers them in memory until the commit.
/// Only the last write of each key is stored, and all of them share one revision.
///
/// A transaction can read commits whose sync is still in progress, which lets concurrent transactions share one. Its
/// commit or rollback waits for them, so act on what it has read only afterwards.
///
/// A transaction stays on the thread that began it. While it is open, other writes from that thread return
/// [`Error::TransactionOpen`](crate::Error::TransactionOpen) instead of deadlocking.
///
/// Create one with [`Db::begin`](crate::Db::begin) or [`Db::transaction`](crate::Db::transaction).
#[must_use = "a transaction rolls back unless it is committed"]
pub struct Transaction<'db> {
    shared: &'db Shared,
    writes: WriteSet,
    durability: Durability,
    /// The committed state, captured by the first read.
    base: OnceCell<PinnedView>,
    lock: WriteGuard<'db>,
    /// Declared after the lock, so that a rollback waits without it.
    fence: ReadFence<'db>,
}

impl<'db> Transaction<'db> {
    pub(super) fn begin(shared: &'db Shared) -> Result<Self> {
        let lock = shared.lock_writes()?;
        drop(shared.store()?);
        Ok(Self {
            shared,
            writes: WriteSet::default(),
            durability: shared.durability,
            base: OnceCell::new(),
            lock,
            fence: ReadFence::new(shared),
        })
    }

    fn base(&self) -> Result<&PinnedView> {
        if let Some(base) = self.base.get() {
            return Ok(base);
        }
        let base = self.shared.pin_for_writer(&self.lock)?;
        self.fence.has_read(base.revision);
        Ok(self.base.get_or_init(|| base))
    }

    /// Returns the value of a key, including this transaction's writes.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.put("color", "red")?;
    /// assert_eq!(tx.get("color")?, Some("red".into()));
    /// assert_eq!(db.get("color")?, None); // not committed
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let key = key.as_ref();
        if let Some(write) = self.writes.get(key) {
            return Ok(write.value().cloned());
        }
        self.base()?.get(key)
    }

    /// Returns whether a key exists, including this transaction's writes.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        match self.writes.get(key.as_ref()) {
            Some(write) => Ok(write.value().is_some()),
            None => self.base()?.contains_key(key.as_ref()),
        }
    }

    /// Iterates over a range of keys, including this transaction's writes.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("a", "committed")?;
    /// let mut tx = db.begin()?;
    /// tx.put("b", "pending")?;
    /// let pairs = tx.range("a".."z")?.collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(pairs, [("a".into(), "committed".into()), ("b".into(), "pending".into())]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn range(&self, range: impl KeyBounds) -> Result<TransactionIter<'_>> {
        self.scan(Interval::of(&range))
    }

    /// Iterates over the keys that start with `prefix`, including this transaction's writes.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// # db.put("job/1", "build")?;
    /// let mut tx = db.begin()?;
    /// let first = tx.prefix("job/")?.next().transpose()?;
    /// if let Some((key, _job)) = first {
    ///     tx.delete(key)?;
    /// }
    /// assert_eq!(tx.prefix("job/")?.count(), 0);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<TransactionIter<'_>> {
        self.scan(Interval::of_prefix(prefix.as_ref()))
    }

    pub(super) fn scan(&self, interval: Interval) -> Result<TransactionIter<'_>> {
        Ok(TransactionIter::new(self.base()?, &self.writes, interval))
    }

    /// Corrects the index's count by this transaction's writes, so it reads no values.
    pub(super) fn count(&self, interval: Interval) -> Result<usize> {
        let (base, mut puts, mut replaced) = (self.base()?, 0, 0);
        for (key, write) in self.writes.range(&interval) {
            puts += usize::from(write.value().is_some());
            replaced += usize::from(base.contains_key(key)?);
        }
        Ok(Iter::new(base.clone(), interval).try_count()? + puts - replaced)
    }

    pub(super) fn pop_first_in(&mut self, interval: Interval) -> Result<Option<(Bytes, Bytes)>> {
        let first = self.scan(interval)?.next().transpose()?;
        if let Some((key, _)) = &first {
            self.writes.delete(key);
        }
        Ok(first)
    }

    pub(super) fn retain_in(
        &mut self,
        interval: Interval,
        mut keep: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<usize> {
        let mut rejected = Vec::new();
        for pair in self.scan(interval)? {
            let (key, value) = pair?;
            rejected.extend((!keep(&key, &value)).then(|| key.to_vec()));
        }
        for key in &rejected {
            self.writes.delete(key);
        }
        Ok(rejected.len())
    }

    /// Sets the value of a key and removes any TTL. An empty key or a pair of 2 GiB is an error, which leaves
    /// the transaction unchanged.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.put("count", 7_u64.to_be_bytes())?;
    /// assert!(tx.put("", "no key").is_err());
    /// tx.commit()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.writes.put(key.as_ref(), value.as_ref(), 0)
    }

    /// Sets the value of a key that expires `ttl` after the commit. See
    /// [`Db::put_with_ttl`](crate::Db::put_with_ttl).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// if tx.get("leader")?.is_none() {
    ///     tx.put_with_ttl("leader", "ada", Duration::from_secs(600))?;
    /// }
    /// tx.commit()?;
    /// assert!(db.ttl("leader")?.is_some());
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        self.writes
            .put(key.as_ref(), value.as_ref(), ttl::checked_ms(ttl)?)
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// let mut tx = db.begin()?;
    /// assert!(tx.delete("color")?);
    /// assert!(!tx.delete("color")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<bool> {
        let key = key.as_ref();
        let existed = self.contains_key(key)?;
        if existed {
            self.writes.delete(key);
        }
        Ok(existed)
    }

    /// Deletes a range of keys. Returns how many existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("a", "")?;
    /// let mut tx = db.begin()?;
    /// tx.put("b", "")?;
    /// assert_eq!(tx.delete_range("a"..="b")?, 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete_range(&mut self, range: impl KeyBounds) -> Result<usize> {
        self.delete_interval(Interval::of(&range))
    }

    /// Deletes the keys that start with `prefix`. Returns how many existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("config/old", "1")?;
    /// let mut tx = db.begin()?;
    /// assert_eq!(tx.delete_prefix("config/")?, 1);
    /// tx.put("config/new", "2")?;
    /// tx.commit()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete_prefix(&mut self, prefix: impl AsRef<[u8]>) -> Result<usize> {
        self.delete_interval(Interval::of_prefix(prefix.as_ref()))
    }

    pub(super) fn delete_interval(&mut self, interval: Interval) -> Result<usize> {
        let own = self.writes.range(&interval);
        let own = own.filter_map(|(key, write)| write.value().map(|_| key.clone()));
        let committed = Iter::new(self.base()?.clone(), interval).keys_only();
        let committed = committed.map(|pair| pair.map(|(key, _)| key));
        let mut keys = committed.collect::<Result<Vec<_>>>()?;
        keys.retain(|key| self.writes.get(key).is_none());
        keys.extend(own);
        for key in &keys {
            self.writes.delete(key);
        }
        Ok(keys.len())
    }

    /// Deletes the first committed keys of `interval`, until it reaches either limit. Returns their number and the last one.
    pub(super) fn delete_committed(
        &mut self,
        interval: Interval,
        max_keys: usize,
        max_bytes: usize,
    ) -> Result<(usize, Option<Bytes>)> {
        let (mut count, mut last) = (0, None);
        for pair in Iter::new(self.base()?.clone(), interval).keys_only() {
            let (key, _) = pair?;
            self.writes.delete(&key);
            (count, last) = (count + 1, Some(key));
            if count >= max_keys || self.writes.bytes() >= max_bytes {
                break;
            }
        }
        Ok((count, last))
    }

    /// Overrides the database's [default durability](crate::DbOptions::durability) for this transaction.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.set_durability(varve_mvcc::Durability::Batch);
    /// tx.put("last-seen", "12:00")?;
    /// tx.commit()?; // does not wait for the disk
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn set_durability(&mut self, durability: Durability) {
        self.durability = durability;
    }

    /// Applies all writes atomically and returns the resulting revision, which is the current one if no key
    /// changed. By default, the writes are on disk before any reader or watcher sees them.
    ///
    /// After an I/O error, the writes stay invisible and the database rejects further writes. Reopening it finds
    /// either all of this transaction or none of it. After a [shortage](crate::Error::is_shortage), the database stays
    /// usable, and the transaction may still take effect when that ends.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.put("from", "90")?;
    /// tx.put("to", "10")?;
    /// assert_eq!(tx.commit()?, db.revision());
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn commit(mut self) -> Result<i64> {
        let read_at = |base: &PinnedView| base.overdue.as_ref().map_or(0, |due| due.now_ms);
        self.writes.read_at_ms = self.base.get().map(read_at);
        // The view would prevent this commit from reusing disk space.
        drop(self.base);
        self.shared
            .commit_writes(self.lock, self.durability, self.writes)
    }

    /// Discards all writes. This is the same as dropping the transaction.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.put("color", "red")?;
    /// tx.rollback();
    /// assert_eq!(db.get("color")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn rollback(self) {}

    /// Rolls back. Fails if what the transaction has read did not become durable.
    pub(super) fn abort(self) -> Result<()> {
        let has_read = self.base.into_inner().is_some();
        // The fence takes everything that the database was opened with for durable.
        if has_read && self.shared.shortages.is_recovering.load(Ordering::Relaxed) {
            self.shared.finish_recovery(&*self.shared.store()?)?;
        }
        drop(self.lock);
        self.fence.wait()
    }
}

impl fmt::Debug for Transaction<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("writes", &self.writes.len())
            .field("durability", &self.durability)
            .finish_non_exhaustive()
    }
}
