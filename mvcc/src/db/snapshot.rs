//! Consistent reads at one revision.

use std::fmt;

use bytes::Bytes;

use super::bounds::{Interval, KeyBounds};
use super::history::History;
use super::iter::Iter;
use super::shared::PinnedView;
use super::stored_key::plain;
use crate::error::Result;
use crate::pair::Pair;

/// A read-only view of a [`Db`](crate::Db) at one revision. It is cheap to clone and does not block writers.
///
/// Later writes, TTL expiry, compactions and [`Db::close`](crate::Db::close) do not affect it. While a snapshot or
/// one of its iterators exists, the disk space of its data is not reused and the database stays locked.
///
/// Create one with [`Db::snapshot`](crate::Db::snapshot) or [`Db::snapshot_at`](crate::Db::snapshot_at).
#[derive(Clone)]
pub struct Snapshot(pub(super) PinnedView);

impl Snapshot {
    /// The revision that this snapshot reads.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let revision = db.put("color", "red")?;
    /// assert_eq!(db.snapshot()?.revision(), revision);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn revision(&self) -> i64 {
        self.0.revision
    }

    /// Returns the value of a key.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("color", "red")?;
    /// let snapshot = db.snapshot()?;
    /// db.delete("color")?;
    /// assert_eq!(snapshot.get("color")?, Some("red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.0.get(plain(key.as_ref())?)
    }

    /// Lends the value of a key to `read`, like [`Db::get_with`](crate::Db::get_with).
    pub fn get_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        self.0.get_with(plain(key.as_ref())?, read)
    }

    /// Returns the value of a key with its revisions and version.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let revision = db.put("color", "red")?;
    /// let pair = db.snapshot()?.get_pair("color")?.expect("it exists");
    /// assert_eq!(pair.mod_revision, revision);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get_pair(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.0.get_pair(plain(key.as_ref())?)
    }

    /// Returns whether a key exists.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.0.contains_key(plain(key.as_ref())?)
    }

    /// Iterates over a range of keys.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// for key in ["a", "b", "c"] {
    ///     db.put(key, "")?;
    /// }
    /// let keys: Vec<_> = db.snapshot()?.range("b"..).keys().rev().collect();
    /// assert_eq!(keys, ["c", "b"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn range(&self, range: impl KeyBounds) -> Iter {
        Iter::new(self.0.clone(), Interval::of(&range))
    }

    /// Iterates over the keys that start with `prefix`.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let first = db.put("user/ada", "admin")?;
    /// db.put("user/bob", "guest")?;
    /// assert_eq!(db.snapshot_at(first)?.prefix("user/").count(), 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        Iter::new(self.0.clone(), Interval::of_prefix(prefix.as_ref()))
    }

    /// Iterates over the versions of a key up to this snapshot's revision.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let first = db.put("color", "red")?;
    /// db.put("color", "blue")?;
    /// assert_eq!(db.snapshot_at(first)?.history("color").len(), 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn history(&self, key: impl AsRef<[u8]>) -> History {
        History::of_plain(self.0.clone(), key.as_ref())
    }

    /// The stored rows in etcd's [`schema`](crate::schema), for inspection tools. They can include later revisions.
    pub fn backend_view(&self) -> &varve_backend::View {
        self.0.view.backend_view()
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot")
            .field("revision", &self.0.revision)
            .finish_non_exhaustive()
    }
}
