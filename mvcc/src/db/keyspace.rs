//! Named keyspaces, which are key prefixes.

mod catalog;
mod prefix;
mod source;
mod view;

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use self::prefix::Prefix;
pub use self::source::KeySource;
pub use self::view::KeyspaceView;
use super::batch::WriteBatch;
use super::bounds::{Interval, KeyBounds};
use super::handle::Db;
use super::iter::Iter;
use super::shared::Reader;
use super::snapshot::Snapshot;
use super::transaction::Transaction;
use super::watcher::Watcher;
use crate::error::Result;
use crate::pair::{Event, Pair};
use crate::watch::WatchOptions;

/// A named set of keys inside a [`Db`]. Create one with [`Db::keyspace`]; it is cheap to clone.
///
/// Its keys are separate from those of other keyspaces, and from the *plain* keys that the methods of [`Db`] read and write.
/// All of them share the database's revisions, transactions and compactions.
///
/// Each method is one operation on the database. To combine several, use a [view](KeyspaceView). For keys and values other
/// than bytes, see [`typed`](Self::typed).
///
/// ```
/// # let db = varve_mvcc::Db::in_memory()?;
/// let (users, emails) = (db.keyspace("users"), db.keyspace("emails"));
/// db.transaction(|tx| {
///     users.in_transaction(tx).put("ada", "admin")?;
///     emails.in_transaction(tx).put("ada@example.com", "ada")
/// })?;
/// assert_eq!(users.first()?, Some(("ada".into(), "admin".into())));
/// assert_eq!(users.len()?, 1);
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone)]
pub struct Keyspace {
    pub(super) db: Db,
    prefix: Prefix,
}

impl Db {
    /// Returns the keyspace with this name. It exists while it has keys, so nothing is written.
    pub fn keyspace(&self, name: &str) -> Keyspace {
        Keyspace {
            db: self.clone(),
            prefix: Prefix::of_name(name),
        }
    }
}

/// # Views
///
/// A view selects the keyspace by its name, so the snapshot or transaction can also belong to another database.
impl Keyspace {
    /// This keyspace in a snapshot.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let users = db.keyspace("users");
    /// let before = users.put("ada", "guest")?;
    /// users.put("ada", "admin")?;
    /// let snapshot = db.snapshot_at(before)?;
    /// assert_eq!(users.in_snapshot(&snapshot).get("ada")?, Some("guest".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_snapshot<'a>(&self, snapshot: &'a Snapshot) -> KeyspaceView<&'a Snapshot> {
        KeyspaceView::new(&self.prefix, snapshot)
    }

    /// This keyspace in a transaction, including the transaction's writes. To use several keyspaces at once, see
    /// [`in_transaction_ref`](Self::in_transaction_ref).
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let (queued, running) = (db.keyspace("queued"), db.keyspace("running"));
    /// queued.put("1", "build")?;
    /// db.transaction(|tx| match queued.in_transaction(tx).pop_first()? {
    ///     Some((id, job)) => running.in_transaction(tx).put(id, job),
    ///     None => Ok(()),
    /// })?;
    /// assert_eq!(db.keyspaces()?, ["running"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_transaction<'a, 'db>(
        &self,
        tx: &'a mut Transaction<'db>,
    ) -> KeyspaceView<&'a mut Transaction<'db>> {
        KeyspaceView::new(&self.prefix, tx)
    }

    /// Like [`in_transaction`](Self::in_transaction), but several such views can read and write at once. An iterator
    /// does not see the writes after its creation.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let (inbox, archive) = (db.keyspace("inbox"), db.keyspace("archive"));
    /// inbox.put("1", "hello")?;
    /// db.transaction(|tx| {
    ///     let (inbox, archive) = (inbox.in_transaction_ref(tx), archive.in_transaction_ref(tx));
    ///     for pair in inbox.range(..)? {
    ///         let (id, text) = pair?;
    ///         archive.put(&id, text)?;
    ///         inbox.delete(&id)?;
    ///     }
    ///     Ok(())
    /// })?;
    /// assert_eq!(db.keyspaces()?, ["archive"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_transaction_ref<'a, 'db>(
        &self,
        tx: &'a Transaction<'db>,
    ) -> KeyspaceView<&'a Transaction<'db>> {
        KeyspaceView::new(&self.prefix, tx)
    }

    /// This keyspace in a batch.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let (users, mut batch) = (db.keyspace("users"), varve_mvcc::WriteBatch::new());
    /// users.in_batch(&mut batch).put("ada", "admin")?;
    /// db.write(batch)?;
    /// assert!(users.contains_key("ada")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_batch<'a>(&self, batch: &'a mut WriteBatch) -> KeyspaceView<&'a mut WriteBatch> {
        KeyspaceView::new(&self.prefix, batch)
    }
}

/// # Reading and watching
impl Keyspace {
    /// The keyspace's name.
    pub fn name(&self) -> &str {
        self.prefix.name()
    }

    /// The stored form of `key`, which a client uses once the data is in a cluster. With an empty `key`, it is the prefix of
    /// the whole keyspace. The methods of [`Db`] reject it with [`Error::KeyspaceKey`](crate::Error::KeyspaceKey).
    pub fn key(&self, key: impl AsRef<[u8]>) -> Vec<u8> {
        self.prefix.key(key.as_ref())
    }

    /// See [`Db::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.db
            .read(&self.prefix.lookup_key(key.as_ref()), Reader::get)
    }

    /// See [`Db::get_with`].
    pub fn get_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        self.db.lend(&self.prefix.lookup_key(key.as_ref()), read)
    }

    /// See [`Db::get_pair`].
    pub fn get_pair(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.in_snapshot(&self.db.snapshot()?).get_pair(key)
    }

    /// See [`Db::contains_key`].
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.db
            .read(&self.prefix.lookup_key(key.as_ref()), Reader::contains_key)
    }

    /// See [`Db::ttl`].
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>> {
        let expiry = self.db.expiry(&self.prefix.lookup_key(key.as_ref()))?;
        Ok(expiry.time_left(&*self.db.shared().clock))
    }

    /// See [`Db::deadline`].
    pub fn deadline(&self, key: impl AsRef<[u8]>) -> Result<Option<SystemTime>> {
        let expiry = self.db.expiry(&self.prefix.lookup_key(key.as_ref()))?;
        Ok(expiry.deadline(&*self.db.shared().clock))
    }

    /// See [`Db::history`].
    pub fn history<K: AsRef<[u8]>>(
        &self,
        key: K,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Event>> + use<K>> {
        view::history(&self.prefix, &self.db.snapshot()?, key.as_ref())
    }

    /// See [`Db::range`].
    pub fn range(&self, range: impl KeyBounds) -> Result<Iter> {
        self.scan(Interval::of(&range))
    }

    /// See [`Db::prefix`].
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Iter> {
        self.scan(Interval::of_prefix(prefix.as_ref()))
    }

    fn scan(&self, interval: Interval) -> Result<Iter> {
        let iter = Iter::new(self.db.shared().pin()?, self.prefix.interval(interval));
        Ok(iter.without_prefix(self.prefix.len()))
    }

    /// See [`Db::len`].
    pub fn len(&self) -> Result<usize> {
        self.in_snapshot(&self.db.snapshot()?).len()
    }

    /// See [`Db::is_empty`].
    pub fn is_empty(&self) -> Result<bool> {
        self.in_snapshot(&self.db.snapshot()?).is_empty()
    }

    /// See [`Db::first`].
    pub fn first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next().transpose()
    }

    /// See [`Db::last`].
    pub fn last(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next_back().transpose()
    }

    /// See [`Db::watch`].
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watcher> {
        self.watch_with(WatchOptions::key(key.as_ref().to_vec()))
    }

    /// See [`Db::watch_prefix`]. An empty prefix watches the whole keyspace.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let jobs = db.keyspace("jobs");
    /// let mut watcher = jobs.watch_prefix("")?;
    /// db.keyspace("logs").put("1", "started")?;
    /// jobs.put("2", "build")?;
    /// assert_eq!(watcher.next().expect("the database is open")?.key(), "2");
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watcher> {
        self.watch_with(WatchOptions::prefix(prefix.as_ref().to_vec()))
    }

    /// See [`Db::watch_with`]. The keys in the options and in the events have no prefix, and an open range ends with the
    /// keyspace.
    pub fn watch_with(&self, options: WatchOptions) -> Result<Watcher> {
        let options = self.prefix.watch_options(options)?;
        self.db.subscribe(options, Some(self.prefix.len()))
    }
}

/// # Writing
impl Keyspace {
    /// See [`Db::put`].
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64> {
        let mut batch = WriteBatch::new();
        self.in_batch(&mut batch).put(key, value)?;
        self.db.write(batch)
    }

    /// See [`Db::put_with_ttl`].
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<i64> {
        let mut batch = WriteBatch::new();
        self.in_batch(&mut batch).put_with_ttl(key, value, ttl)?;
        self.db.write(batch)
    }

    /// See [`Db::put_with_deadline`].
    pub fn put_with_deadline(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: SystemTime,
    ) -> Result<i64> {
        let mut batch = WriteBatch::new();
        self.in_batch(&mut batch)
            .put_with_deadline(key, value, deadline)?;
        self.db.write(batch)
    }

    /// See [`Db::replace_value`].
    pub fn replace_value(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        self.db
            .transaction(|tx| self.in_transaction(tx).replace_value(key, value))
    }

    /// See [`Db::put_if_absent`].
    pub fn put_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        let key = self.prefix.nonempty_key(key.as_ref())?;
        self.db.write_if(&key, None, Some(value.as_ref()))
    }

    /// See [`Db::compare_and_swap`]. A swap removes any TTL.
    pub fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
        new: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let key = self.prefix.nonempty_key(key.as_ref())?;
        self.db
            .write_if(&key, Some(expected.as_ref()), Some(new.as_ref()))
    }

    /// See [`Db::compare_and_delete`].
    pub fn compare_and_delete(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let key = self.prefix.lookup_key(key.as_ref());
        self.db.write_if(&key, Some(expected.as_ref()), None)
    }

    /// See [`Db::delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.db
            .transaction(|tx| self.in_transaction(tx).delete(key))
    }

    /// See [`Db::delete_range`].
    pub fn delete_range(&self, range: impl KeyBounds) -> Result<usize> {
        self.db
            .transaction(|tx| self.in_transaction(tx).delete_range(range))
    }

    /// See [`Db::delete_prefix`].
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<usize> {
        self.db
            .transaction(|tx| self.in_transaction(tx).delete_prefix(prefix))
    }

    /// Deletes all keys atomically. Returns how many existed.
    ///
    /// Like any transaction, it holds its keys in memory. For a large keyspace, use [`Db::drop_keyspace`].
    pub fn clear(&self) -> Result<usize> {
        self.db.transaction(|tx| self.in_transaction(tx).clear())
    }

    /// See [`Db::pop_first`].
    pub fn pop_first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.db
            .transaction(|tx| self.in_transaction(tx).pop_first())
    }

    /// See [`Db::retain`].
    pub fn retain(&self, keep: impl FnMut(&[u8], &[u8]) -> bool) -> Result<usize> {
        self.db
            .transaction(|tx| self.in_transaction(tx).retain(keep))
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Keyspace").field(&self.prefix).finish()
    }
}
