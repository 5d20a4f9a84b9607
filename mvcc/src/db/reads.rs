//! The read and watch methods of `Db`.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::bounds::{Interval, KeyBounds};
use super::handle::Db;
use super::history::History;
use super::iter::Iter;
use super::shared::Reader;
use super::snapshot::Snapshot;
use super::stored_key::plain;
use super::subscriptions::Subscription;
use super::ttl::Expiry;
use super::watcher::Watcher;
use crate::error::{Error, Result};
use crate::pair::Pair;
use crate::watch::WatchOptions;

/// # Reading and watching
impl Db {
    /// Returns the value of a key.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// assert_eq!(db.get("color")?, Some("red".into()));
    /// assert_eq!(db.get("shape")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.read(plain(key.as_ref())?, Reader::get)
    }

    /// Lends the value of a key to `read`, which saves [`get`](Self::get)'s copy. No lock is held during the call.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// assert_eq!(db.get_with("color", <[u8]>::len)?, Some(3));
    /// assert_eq!(db.get_with("shape", <[u8]>::len)?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        self.lend(plain(key.as_ref())?, read)
    }

    pub(super) fn lend<T>(&self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        self.shared().await_base_of(key)?;
        self.shared().pin_visible()?.get_with(key, read)
    }

    /// Returns the value of a key with its revisions and version.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let created = db.put("color", "red")?;
    /// let modified = db.put("color", "blue")?;
    /// let pair = db.get_pair("color")?.expect("it exists");
    /// assert_eq!((pair.create_revision, pair.mod_revision, pair.version), (created, modified, 2));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get_pair(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.read(plain(key.as_ref())?, Reader::get_pair)
    }

    /// Returns whether a key exists, usually without reading its value.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// assert!(db.contains_key("color")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.read(plain(key.as_ref())?, Reader::contains_key)
    }

    pub(super) fn read<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(&Reader, &[u8]) -> Result<T>,
    ) -> Result<T> {
        self.shared().await_base_of(key)?;
        let store = self.shared().store()?;
        read(&self.shared().read(&store), key)
    }

    /// The number of keys outside the [keyspaces](Self::keyspace), from the index's counts. `range(..)?.keys().count()` does the same for any range.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("b", "2")?;
    /// db.put("a", "1")?;
    /// assert_eq!(db.len()?, 2);
    /// assert_eq!(db.first()?, Some(("a".into(), "1".into())));
    /// assert_eq!(db.last()?, Some(("b".into(), "2".into())));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn len(&self) -> Result<usize> {
        self.range(..)?.try_count()
    }

    /// Whether the database has no keys outside the [keyspaces](Self::keyspaces).
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.range(..)?.keys().try_next()?.is_none())
    }

    /// The pair with the lowest key.
    pub fn first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next().transpose()
    }

    /// The pair with the highest key.
    pub fn last(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next_back().transpose()
    }

    /// Returns the time until a key expires, or `None` if it does not exist or has no TTL.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put_with_ttl("session", "ada", Duration::from_secs(600))?;
    /// assert!(db.ttl("session")?.is_some());
    /// db.put("session", "bob")?;
    /// assert_eq!(db.ttl("session")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>> {
        Ok(self
            .expiry(plain(key.as_ref())?)?
            .time_left(&*self.shared().clock))
    }

    /// Returns the time at which a key expires, or `None` if it does not exist or has no TTL. See
    /// [`put_with_deadline`](Self::put_with_deadline).
    pub fn deadline(&self, key: impl AsRef<[u8]>) -> Result<Option<SystemTime>> {
        Ok(self
            .expiry(plain(key.as_ref())?)?
            .deadline(&*self.shared().clock))
    }

    pub(super) fn expiry(&self, key: &[u8]) -> Result<Expiry> {
        let lease = self
            .read(key, Reader::get_pair)?
            .map_or(0, |pair| pair.lease);
        Ok(self.shared().deadlines.expiry_of(lease))
    }

    /// Iterates over a range of keys at the current revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// for key in ["a", "b", "c"] {
    ///     db.put(key, "value")?;
    /// }
    /// for pair in db.range("a".."c")?.rev() {
    ///     let (key, value) = pair?;
    ///     assert!(key == "b" || key == "a");
    /// }
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn range(&self, range: impl KeyBounds) -> Result<Iter> {
        Ok(Iter::new(self.shared().pin()?, Interval::of(&range)))
    }

    /// Iterates over the keys that start with `prefix`, at the current revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("user/ada", "admin")?;
    /// db.put("zone/eu", "up")?;
    /// assert_eq!(db.prefix("user/")?.keys().collect::<Vec<_>>(), ["user/ada"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Iter> {
        let interval = Interval::of_prefix(prefix.as_ref());
        Ok(Iter::new(self.shared().pin()?, interval))
    }

    /// Iterates over the puts and deletions of a key that have not been compacted, oldest first.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// db.delete("color")?;
    /// let events = db.history("color")?.collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(events[0].value(), Some(&"red".into()));
    /// assert_eq!(events[1].value(), None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn history(&self, key: impl AsRef<[u8]>) -> Result<History> {
        Ok(History::new(self.shared().pin()?, plain(key.as_ref())?))
    }

    /// Returns a consistent view of the current revision, for several reads. Like every read, it does not wait for
    /// [`write_async`](Self::write_async), so await a batch that it must include.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let snapshot = db.snapshot()?;
    /// db.put("color", "red")?;
    /// assert_eq!(snapshot.get("color")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn snapshot(&self) -> Result<Snapshot> {
        self.shared().pin().map(Snapshot)
    }

    /// Returns a view of an earlier revision: [`Error::Compacted`] below the [oldest](Self::oldest_revision) one,
    /// and [`Error::FutureRevision`] above the current one. It includes the keys that have expired since.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let before = db.put("color", "red")?;
    /// db.put("color", "blue")?;
    /// assert_eq!(db.snapshot_at(before)?.get("color")?, Some("red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn snapshot_at(&self, revision: i64) -> Result<Snapshot> {
        let mut pinned = self.shared().pin()?;
        if revision > pinned.revision {
            return Err(Error::FutureRevision);
        }
        if revision < pinned.view.compact_revision().max(1) {
            return Err(Error::Compacted);
        }
        (pinned.revision, pinned.overdue) = (revision, None);
        Ok(Snapshot(pinned))
    }

    /// The current revision. A new database is at revision 1.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// assert_eq!(db.revision(), 1);
    /// db.put("color", "red")?;
    /// assert_eq!(db.revision(), 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn revision(&self) -> i64 {
        // If the sync fails, so does the transaction's commit.
        drop(self.shared().await_base());
        self.shared().visible()
    }

    /// The oldest readable revision: that of the last compaction, or 1.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let revision = db.put("color", "red")?;
    /// db.compact(revision)?;
    /// assert_eq!(db.oldest_revision()?, revision);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn oldest_revision(&self) -> Result<i64> {
        self.shared().oldest_revision()
    }

    /// Watches one key for changes after the current revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut watcher = db.watch("color")?;
    /// db.put("color", "red")?;
    /// let event = watcher.next().expect("the database is open")?;
    /// assert_eq!(event.value(), Some(&"red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watcher> {
        self.watch_with(WatchOptions::key(key.as_ref().to_vec()))
    }

    /// Watches the keys that start with `prefix` for changes after the current revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut watcher = db.watch_prefix("job/")?;
    /// db.put("job/1", "build")?;
    /// assert_eq!(watcher.next().expect("the database is open")?.key(), "job/1");
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watcher> {
        self.watch_with(WatchOptions::prefix(prefix.as_ref().to_vec()))
    }

    /// Watches with a start revision, a key range, filters or previous values. Returns [`Error::Compacted`] if
    /// the start revision has been compacted.
    ///
    /// To follow a snapshot without missing a change, start at the revision after it:
    ///
    /// ```
    /// # use varve_mvcc::WatchOptions;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let snapshot = db.snapshot()?;
    /// db.put("config/level", "debug")?;
    /// let options = WatchOptions::prefix("config/").since(snapshot.revision() + 1);
    /// let event = db.watch_with(options)?.next().expect("the database is open")?;
    /// assert_eq!(event.key(), "config/level");
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn watch_with(&self, options: WatchOptions) -> Result<Watcher> {
        if options.end.is_empty() {
            plain(&options.key)?;
        }
        self.subscribe(options, None)
    }

    /// Watches plain keys, or those of the keyspace whose prefix has `prefix_len` bytes.
    pub(super) fn subscribe(
        &self,
        options: WatchOptions,
        prefix_len: Option<usize>,
    ) -> Result<Watcher> {
        let shared = self.shared();
        if shared.is_concurrent_reader {
            let reason =
                "a concurrent reader stays at one revision, so it cannot watch; reopen it instead";
            return Err(varve_backend::Error::invalid(reason).into());
        }
        shared.await_base()?;
        let store = shared.store()?;
        Subscription::new(&shared.subscriptions, &store, options, prefix_len).map(Watcher)
    }
}
