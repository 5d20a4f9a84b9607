//! The write methods of `Db`: single operations and transactions.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::batch::{Commit, WriteBatch};
use super::bounds::{Interval, KeyBounds};
use super::handle::Db;
use super::stored_key::plain;
use super::transaction::Transaction;
use super::ttl::Expiry;
use crate::error::{Error, Result};

/// # Writing
///
/// Each method is one transaction, and is durable on return unless
/// [configured otherwise](crate::DbOptions::durability).
impl Db {
    /// Sets the value of a key and removes any TTL. Returns the new revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("name", "Ada")?;
    /// let revision = db.put(7_u64.to_be_bytes(), vec![1, 2, 3])?;
    /// assert_eq!(revision, 3);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64> {
        let mut batch = WriteBatch::new();
        batch.put(key, value)?;
        self.write(batch)
    }

    /// Sets the value of a key that expires after `ttl`. Returns the new revision.
    ///
    /// Reads stop returning the key at its deadline. A background thread deletes it then, or after any open
    /// transaction, and watchers see an ordinary deletion. That precedes any later write of the key.
    /// The deadline is in system time and survives reopening.
    /// Another put replaces or removes its TTL, and [`replace_value`](Self::replace_value) keeps it.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let watcher = db.watch("session")?;
    /// db.put_with_ttl("session", "ada", Duration::from_millis(10))?;
    /// let expiry = watcher.skip(1).next().expect("the database is open")?;
    /// assert_eq!(expiry.value(), None);
    /// assert_eq!(db.get("session")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<i64> {
        let mut batch = WriteBatch::new();
        batch.put_with_ttl(key, value, ttl)?;
        self.write(batch)
    }

    /// Like [`put_with_ttl`](Self::put_with_ttl), with an absolute time, which is rounded up to a millisecond. If that has
    /// passed at the commit, this deletes the key instead.
    ///
    /// ```
    /// # use std::time::{Duration, SystemTime};
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let new_year_2100 = SystemTime::UNIX_EPOCH + Duration::from_secs(4_102_444_800);
    /// db.put_with_deadline("license", "valid", new_year_2100)?;
    /// assert_eq!(db.deadline("license")?, Some(new_year_2100));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put_with_deadline(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: SystemTime,
    ) -> Result<i64> {
        let mut batch = WriteBatch::new();
        batch.put_with_deadline(key, value, deadline)?;
        self.write(batch)
    }

    /// Changes the value of a key, and keeps its deadline. Returns `false`, and writes nothing, if the key does not exist.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put_with_ttl("session", "guest", std::time::Duration::from_secs(600))?;
    /// let deadline = db.deadline("session")?;
    /// assert!(db.replace_value("session", "admin")?);
    /// assert_eq!(db.deadline("session")?, deadline);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn replace_value(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        self.transaction(|tx| tx.replace_value(key, value))
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// assert!(db.delete("color")?);
    /// assert!(!db.delete("color")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.transaction(|tx| tx.delete(key))
    }

    /// Commits a batch as one revision. Returns that, or the current one if no key changed.
    pub fn write(&self, batch: WriteBatch) -> Result<i64> {
        let (writes, shared) = (batch.into_writes()?, self.after_batches());
        shared.commit_writes(shared.lock_writes()?, shared.durability, writes)
    }

    /// Like [`write`](Self::write), but does not block. A background thread commits batches in the order of these calls,
    /// with one sync for all that are waiting.
    ///
    /// The queue holds 64 MiB. A call that finds it full blocks as `write` would, until the queued batches have committed.
    /// Await the results to stay below that.
    ///
    /// Later writes, transactions, [`flush`](Self::flush), backups and closing wait for the batch. Reads and snapshots do not.
    ///
    /// ```
    /// async fn save(db: &varve_mvcc::Db) -> varve_mvcc::Result<i64> {
    ///     let mut batch = varve_mvcc::WriteBatch::new();
    ///     batch.put("color", "red")?;
    ///     db.write_async(batch).await
    /// }
    /// ```
    pub fn write_async(&self, batch: WriteBatch) -> Commit {
        batch
            .into_writes()
            .map_or_else(Commit::failed, |writes| self.submit(writes))
    }

    /// Deletes the pair with the lowest key, and returns it.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("job/1", "build")?;
    /// assert_eq!(db.pop_first()?, Some(("job/1".into(), "build".into())));
    /// assert_eq!(db.pop_first()?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn pop_first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.transaction(|tx| tx.pop_first_in(Interval::of(&..)))
    }

    /// Deletes the pairs for whose key and value `keep` returns false. Returns how many there were.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("job/1", "done")?;
    /// db.put("job/2", "queued")?;
    /// assert_eq!(db.retain(|_key, value| value != b"done")?, 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn retain(&self, keep: impl FnMut(&[u8], &[u8]) -> bool) -> Result<usize> {
        self.transaction(|tx| tx.retain_in(Interval::of(&..), keep))
    }

    /// Deletes a range of keys. Returns how many existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// for day in ["03-01", "03-02", "04-01"] {
    ///     db.put(day, "")?;
    /// }
    /// assert_eq!(db.delete_range(.."04-01")?, 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete_range(&self, range: impl KeyBounds) -> Result<usize> {
        self.transaction(|tx| tx.delete_range(range))
    }

    /// Deletes the keys that start with `prefix`, which is all keys outside the keyspaces if it is empty. Returns how many existed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("job/1", "")?;
    /// db.put("job/2", "")?;
    /// assert_eq!(db.delete_prefix("job/")?, 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<usize> {
        self.transaction(|tx| tx.delete_prefix(prefix))
    }

    /// Sets a key to `new` if its value is `expected`, and removes any TTL. Returns whether it matched.
    ///
    /// To keep the TTL, use a transaction, and pass [`Transaction::ttl`] to [`Transaction::put_with_ttl`].
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("state", "queued")?;
    /// assert!(db.compare_and_swap("state", "queued", "running")?);
    /// assert!(!db.compare_and_swap("state", "queued", "canceled")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
        new: impl AsRef<[u8]>,
    ) -> Result<bool> {
        self.write_if(
            plain(key.as_ref())?,
            Some(expected.as_ref()),
            Some(new.as_ref()),
        )
    }

    /// Deletes a key if its value is `expected`. Returns whether it matched.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("owner", "ada")?;
    /// assert!(!db.compare_and_delete("owner", "bob")?);
    /// assert!(db.compare_and_delete("owner", "ada")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn compare_and_delete(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
    ) -> Result<bool> {
        self.write_if(plain(key.as_ref())?, Some(expected.as_ref()), None)
    }

    /// Creates a key if it does not exist. Returns whether it was created.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// assert!(db.put_if_absent("owner", "ada")?);
    /// assert!(!db.put_if_absent("owner", "bob")?);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn put_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        self.write_if(plain(key.as_ref())?, None, Some(value.as_ref()))
    }

    pub(super) fn write_if(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<bool> {
        new.map_or(Ok(()), |value| crate::record::check_size(key, value))?;
        let tx = self.begin()?;
        if tx.value(key)?.as_deref() != expected {
            return tx.abort().map(|()| false);
        }
        match new {
            Some(value) => tx.write(key, Some((value, Expiry::Never)))?,
            None => drop(tx.delete_key(key)?),
        }
        tx.commit().map(|_| true)
    }

    /// Begins a transaction, after any other one has ended. It rolls back unless it is committed.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut tx = db.begin()?;
    /// tx.put("from", "90")?;
    /// tx.put("to", "10")?;
    /// tx.commit()?;
    /// assert_eq!(db.range(..)?.count(), 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn begin(&self) -> Result<Transaction<'_>> {
        Transaction::begin(self.after_batches())
    }

    /// Runs `f` once in a transaction. Commits if it returns `Ok`, and rolls back if it returns `Err` or panics.
    ///
    /// To return your own error type, use [`try_transaction`](Self::try_transaction).
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("draft", "text")?;
    /// db.transaction(|tx| {
    ///     let text = tx.get("draft")?.unwrap_or_default();
    ///     tx.delete("draft")?;
    ///     tx.put("published", text)
    /// })?;
    /// assert_eq!(db.get("published")?, Some("text".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn transaction<T>(&self, f: impl FnOnce(&mut Transaction<'_>) -> Result<T>) -> Result<T> {
        self.try_transaction(f)
    }

    /// Like [`transaction`](Self::transaction), with any error type that can hold an [`Error`].
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let result: Result<(), Box<dyn std::error::Error>> = db.try_transaction(|tx| {
    ///     tx.put("order/1", "placed")?;
    ///     tx.get("stock/widget")?.ok_or("out of stock")?;
    ///     Ok(())
    /// });
    /// assert!(result.is_err());
    /// assert_eq!(db.get("order/1")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn try_transaction<T, E: From<Error>>(
        &self,
        f: impl FnOnce(&mut Transaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut tx = self.begin()?;
        let output = f(&mut tx);
        match output {
            Ok(_) => tx.commit().map(drop)?,
            Err(_) => tx.abort()?,
        }
        output
    }
}
