//! Named keyspaces, which are key prefixes.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use super::bounds::{Interval, KeyBounds};
use super::handle::Db;
use super::iter::Iter;
use crate::error::{Error, Result};

/// No UTF-8 text begins with this.
const MARK: &[u8] = b"\xffks";

/// A named set of keys inside a [`Db`]. Create one with [`Db::keyspace`]; it is cheap to clone.
///
/// Its keys are ordinary keys with a [prefix](Self::key) that its methods add and remove. All keyspaces therefore share
/// the database's revisions and transactions, and the database's own ranges include them.
///
/// ```
/// # let db = varve_mvcc::Db::in_memory()?;
/// let (users, emails) = (db.keyspace("users"), db.keyspace("emails"));
/// db.transaction(|tx| {
///     tx.put(users.key("ada"), "admin")?;
///     tx.put(emails.key("ada@example.com"), "ada")
/// })?;
/// assert_eq!(users.range(..)?.keys().collect::<Vec<_>>(), ["ada"]);
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone)]
pub struct Keyspace {
    db: Db,
    prefix: Bytes,
}

impl Db {
    /// Returns the keyspace with this name. It exists while it has keys, so nothing is written.
    pub fn keyspace(&self, name: &str) -> Keyspace {
        // A name cannot contain 0xff, so no keyspace's prefix begins with another's.
        let prefix = [MARK, name.as_bytes(), b"\xff"].concat().into();
        Keyspace {
            db: self.clone(),
            prefix,
        }
    }
}

impl Keyspace {
    /// The database's key for `key`, for use in transactions, batches, snapshots and watches. With an empty `key`, it is
    /// the prefix of the whole keyspace.
    pub fn key(&self, key: impl AsRef<[u8]>) -> Vec<u8> {
        [&self.prefix, key.as_ref()].concat()
    }

    fn nonempty_key(&self, key: &[u8]) -> Result<Vec<u8>> {
        if key.is_empty() {
            Err(Error::EmptyKey)
        } else {
            Ok(self.key(key))
        }
    }

    /// See [`Db::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.db.get(self.key(key))
    }

    /// See [`Db::contains_key`].
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.db.contains_key(self.key(key))
    }

    /// See [`Db::put`].
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64> {
        self.db.put(self.nonempty_key(key.as_ref())?, value)
    }

    /// See [`Db::put_with_ttl`].
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<i64> {
        self.db
            .put_with_ttl(self.nonempty_key(key.as_ref())?, value, ttl)
    }

    /// See [`Db::delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.db.delete(self.key(key))
    }

    /// Deletes all keys. Returns how many existed.
    pub fn clear(&self) -> Result<usize> {
        self.db.delete_prefix(&self.prefix)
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
        let iter = Iter::new(self.db.shared().pin()?, interval.under(&self.prefix));
        Ok(iter.without_prefix(self.prefix.len()))
    }

    /// See [`Db::len`].
    pub fn len(&self) -> Result<usize> {
        Ok(self.range(..)?.keys().count())
    }

    /// See [`Db::is_empty`].
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.range(..)?.keys().next().is_none())
    }

    /// See [`Db::first`].
    pub fn first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next().transpose()
    }

    /// See [`Db::last`].
    pub fn last(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next_back().transpose()
    }

    /// See [`Db::pop_first`].
    pub fn pop_first(&self) -> Result<Option<(Bytes, Bytes)>> {
        let popped = self.db.transaction(|tx| tx.pop_first_in(self.all()))?;
        Ok(popped.map(|(key, value)| (key.slice(self.prefix.len()..), value)))
    }

    /// See [`Db::retain`].
    pub fn retain(&self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Result<usize> {
        let keep = |key: &[u8], value: &[u8]| keep(&key[self.prefix.len()..], value);
        self.db.transaction(|tx| tx.retain_in(self.all(), keep))
    }

    fn all(&self) -> Interval {
        Interval::of(&..).under(&self.prefix)
    }
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.prefix[MARK.len()..self.prefix.len() - 1];
        f.debug_tuple("Keyspace")
            .field(&String::from_utf8_lossy(name))
            .finish()
    }
}
