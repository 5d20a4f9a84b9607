//! Serializable transactions that buffer their writes until they commit.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::RwLock;
use varve_backend::Direction;

use super::bounds::{Interval, KeyBounds};
use super::fence::{BaseGuard, ReadFence};
use super::iter::Iter;
use super::merge::TransactionIter;
use super::pending::Pending;
use super::shared::{PinnedView, Shared, WriteGuard};
use super::stored_key::plain;
use super::ttl::Expiry;
use super::write_set::Write;
use crate::error::Result;
use crate::options::Durability;
use crate::pair::Pair;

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
/// A plain read on that thread, such as [`Db::get`](crate::Db::get), sees every earlier commit but **none of the
/// transaction's own writes**. It may wait for a sync. A read on another thread does not wait, and can therefore be older than
/// the transaction: give worker threads a [snapshot](crate::Db::snapshot) that you take inside it.
///
/// Create one with [`Db::begin`](crate::Db::begin) or [`Db::transaction`](crate::Db::transaction).
#[must_use = "a transaction rolls back unless it is committed"]
pub struct Transaction<'db> {
    shared: &'db Shared,
    /// A lock, because iterators can move to other threads.
    pending: RwLock<Pending>,
    /// The number of keys in each keyspace that was counted, by the start of its range.
    counts: RefCell<BTreeMap<Vec<u8>, (Interval, usize)>>,
    /// The type header of each keyspace's last typed put, by name.
    pub(super) put_types: RefCell<BTreeMap<String, Vec<u8>>>,
    durability: Durability,
    /// See [`WriteSet::deleted_ranges`](super::write_set::WriteSet::deleted_ranges).
    deleted_ranges: RefCell<Vec<Interval>>,
    /// The committed state, captured by the first read.
    base: OnceCell<PinnedView>,
    base_guard: BaseGuard<'db>,
    lock: WriteGuard<'db>,
    /// Declared after the lock, so that a rollback waits without it.
    fence: ReadFence<'db>,
}

impl<'db> Transaction<'db> {
    pub(super) fn begin(shared: &'db Shared) -> Result<Self> {
        let lock = shared.lock_writes()?;
        Ok(Self {
            shared,
            pending: RwLock::default(),
            counts: RefCell::default(),
            put_types: RefCell::default(),
            durability: shared.durability,
            deleted_ranges: RefCell::default(),
            base: OnceCell::new(),
            base_guard: BaseGuard::new(shared, &lock)?,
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

    fn written(&self, key: &[u8]) -> Option<Write> {
        self.pending.read().writes().get(key).cloned()
    }

    /// `None` if the key does not exist.
    fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>> {
        Ok(match self.written(key) {
            Some(Write::Put { expiry, .. }) => Some(expiry),
            Some(Write::Delete) => None,
            None => {
                (self.base()?.get_pair(key)?).map(|it| self.shared.deadlines.expiry_of(it.lease))
            }
        })
    }

    /// Puts a key, or deletes it if there is no value. An error leaves the transaction unchanged.
    pub(super) fn write(&self, key: &[u8], value: Option<(&[u8], Expiry)>) -> Result<()> {
        let mut counts = self.counts.borrow_mut();
        let mut before = counts.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let counted = before
            .next_back()
            .filter(|(_, (keys, _))| keys.contains(key));
        let existed = counted.is_some() && self.exists(key)?;
        let mut pending = self.pending.write();
        match value {
            Some((value, expiry)) => pending.for_write_of(key).put(key, value, expiry)?,
            None => pending.for_write_of(key).delete(key),
        }
        if let Some((_, (_, count))) = counted {
            *count = *count + usize::from(value.is_some()) - usize::from(existed);
        }
        Ok(())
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
        self.value(plain(key.as_ref())?)
    }

    pub(super) fn value(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(write) = self.written(key) {
            return Ok(write.into_value());
        }
        self.base()?.get(key)
    }

    /// Returns the value of a key with its revisions and version, including this transaction's writes.
    ///
    /// The commit assigns revisions and leases. If the transaction has written the key, `mod_revision` and `lease` are
    /// therefore 0, and so is the `create_revision` of a new key.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let seen = db.put("page", "draft")?;
    /// let mut tx = db.begin()?;
    /// if tx.get_pair("page")?.is_some_and(|page| page.mod_revision == seen) {
    ///     tx.put("page", "edited")?;
    /// }
    /// assert_eq!(tx.commit()?, seen + 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get_pair(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.pair(plain(key.as_ref())?)
    }

    pub(super) fn pair(&self, key: &[u8]) -> Result<Option<Pair>> {
        let committed = self.base()?.get_pair(key)?;
        let Some(write) = self.written(key) else {
            return Ok(committed);
        };
        let (create_revision, version) =
            committed.map_or((0, 0), |old| (old.create_revision, old.version));
        Ok(write.into_value().map(|value| Pair {
            key: Bytes::copy_from_slice(key),
            value,
            create_revision,
            mod_revision: 0,
            version: version + 1,
            lease: 0,
        }))
    }

    /// Like [`Db::ttl`](crate::Db::ttl), including this transaction's writes, whose TTLs start at the commit.
    ///
    /// A put with this TTL would move the deadline by the transaction's duration, which [`replace_value`](Self::replace_value)
    /// does not.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>> {
        self.ttl_of(plain(key.as_ref())?)
    }

    pub(super) fn ttl_of(&self, key: &[u8]) -> Result<Option<Duration>> {
        let expiry = self.expiry(key)?;
        Ok(expiry.and_then(|it| it.time_left(&*self.shared.clock)))
    }

    /// Like [`Db::deadline`](crate::Db::deadline), including this transaction's writes. Their TTLs count from now.
    pub fn deadline(&self, key: impl AsRef<[u8]>) -> Result<Option<SystemTime>> {
        self.deadline_of(plain(key.as_ref())?)
    }

    pub(super) fn deadline_of(&self, key: &[u8]) -> Result<Option<SystemTime>> {
        let expiry = self.expiry(key)?;
        Ok(expiry.and_then(|it| it.deadline(&*self.shared.clock)))
    }

    /// Returns whether a key exists, including this transaction's writes.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.exists(plain(key.as_ref())?)
    }

    pub(super) fn exists(&self, key: &[u8]) -> Result<bool> {
        match self.written(key) {
            Some(write) => Ok(write.value().is_some()),
            None => self.base()?.contains_key(key),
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
        Ok(TransactionIter::new(self.base()?, &self.pending, interval))
    }

    /// Counts the keys of a keyspace. The first call corrects the index's count by this transaction's writes, and later
    /// writes update the result.
    pub(super) fn count(&self, interval: Interval) -> Result<usize> {
        if let Some((_, count)) = self.counts.borrow().get(&interval.start) {
            return Ok(*count);
        }
        let count = self.scan(interval.clone())?.count_all()?;
        self.counts
            .borrow_mut()
            .insert(interval.start.clone(), (interval, count));
        Ok(count)
    }

    pub(super) fn pop_first_in(&self, mut interval: Interval) -> Result<Option<(Bytes, Bytes)>> {
        let first = self.scan(interval.clone())?.next().transpose()?;
        if let Some((key, _)) = &first {
            self.write(key, None)?;
            interval.skip_through(key, Direction::Backward);
        }
        // Otherwise, each call would pass the same overdue keys again.
        self.expire_at_commit(interval)?;
        Ok(first)
    }

    /// Makes the commit delete the overdue keys of `interval`, which this transaction does not see.
    fn expire_at_commit(&self, interval: Interval) -> Result<()> {
        if self.base()?.overdue.is_some() {
            self.deleted_ranges.borrow_mut().push(interval);
        }
        Ok(())
    }

    pub(super) fn retain_in(
        &self,
        interval: Interval,
        keep: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<usize> {
        self.delete_unless(self.scan(interval.clone())?, interval, keep)
    }

    /// Reads all pairs first, so that an unreadable one leaves the transaction unchanged.
    fn delete_unless(
        &self,
        pairs: TransactionIter<'_>,
        interval: Interval,
        mut keep: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<usize> {
        self.expire_at_commit(interval)?;
        let mut rejected = Vec::new();
        for pair in pairs {
            let (key, value) = pair?;
            rejected.extend((!keep(&key, &value)).then(|| key.to_vec()));
        }
        for key in &rejected {
            self.write(key, None)?;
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
        self.write(plain(key.as_ref())?, Some((value.as_ref(), Expiry::Never)))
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
        self.write(
            plain(key.as_ref())?,
            Some((value.as_ref(), Expiry::after(ttl)?)),
        )
    }

    /// See [`Db::put_with_deadline`](crate::Db::put_with_deadline). Until the commit, the transaction reads the value even
    /// if the deadline has passed.
    pub fn put_with_deadline(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: SystemTime,
    ) -> Result<()> {
        self.write(
            plain(key.as_ref())?,
            Some((value.as_ref(), Expiry::at(deadline)?)),
        )
    }

    /// See [`Db::replace_value`](crate::Db::replace_value). A key that this transaction can read is replaced, and is gone
    /// after the commit if its deadline has passed by then.
    pub fn replace_value(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool> {
        self.replace(plain(key.as_ref())?, value.as_ref())
    }

    pub(super) fn replace(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        let Some(expiry) = self.expiry(key)? else {
            return Ok(false);
        };
        self.write(key, Some((value, expiry))).map(|()| true)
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
        self.delete_key(plain(key.as_ref())?)
    }

    pub(super) fn delete_key(&self, key: &[u8]) -> Result<bool> {
        let existed = self.exists(key)?;
        // The write makes an overdue key expire now, whatever the backlog.
        let is_overdue = |base: &PinnedView| {
            base.overdue
                .as_ref()
                .map_or(Ok(None), |_| base.is_hidden(key))
        };
        if existed || is_overdue(self.base()?)? == Some(true) {
            self.write(key, None)?;
        }
        Ok(existed)
    }

    /// Deletes a range of keys, like [`Db::delete_range`](crate::Db::delete_range). Returns how many existed.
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

    pub(super) fn delete_interval(&self, interval: Interval) -> Result<usize> {
        let keys = self.scan(interval.clone())?.keys_only();
        self.delete_unless(keys, interval, |_, _| false)
    }

    /// Iterates over the committed keys of `interval`, including the overdue ones.
    pub(super) fn stored_keys(&self, interval: Interval) -> Result<Iter> {
        Ok(self.base()?.stored_keys(interval))
    }

    /// Deletes the first [stored keys](Self::stored_keys) of `interval`, until it reaches either limit. Returns their number
    /// and the last one.
    pub(super) fn delete_committed(
        &mut self,
        interval: Interval,
        max_keys: usize,
        max_bytes: usize,
    ) -> Result<(usize, Option<Bytes>)> {
        let (mut count, mut last) = (0, None);
        for pair in self.stored_keys(interval)? {
            let (key, _) = pair?;
            self.write(&key, None)?;
            (count, last) = (count + 1, Some(key));
            if count >= max_keys || self.pending.get_mut().writes().bytes() >= max_bytes {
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
    pub fn commit(self) -> Result<i64> {
        let mut writes = self.pending.into_inner().into_writes();
        let read_at = |base: &PinnedView| base.overdue.as_ref().map_or(0, |due| due.now_ms);
        writes.read_at_ms = self.base.get().map(read_at);
        writes.deleted_ranges = self.deleted_ranges.into_inner();
        // The view would prevent this commit from reusing disk space.
        drop(self.base);
        drop(self.base_guard);
        self.shared
            .commit_writes(self.lock, self.durability, writes)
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
        drop(self.base_guard);
        drop(self.lock);
        self.fence.wait()
    }
}

impl fmt::Debug for Transaction<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("writes", &self.pending.read().writes().len())
            .field("durability", &self.durability)
            .finish_non_exhaustive()
    }
}
