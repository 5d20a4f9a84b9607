//! A keyspace inside a snapshot, a transaction or a batch.

use std::borrow::Borrow;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::prefix::Prefix;
use super::source::{KeySource, Span};
use crate::db::batch::WriteBatch;
use crate::db::bounds::{Interval, KeyBounds};
use crate::db::history::History;
use crate::db::snapshot::Snapshot;
use crate::db::transaction::Transaction;
use crate::db::ttl::Expiry;
use crate::error::Result;
use crate::pair::{Event, Pair};

/// One [`Keyspace`](crate::Keyspace) inside a snapshot, a transaction or a batch.
///
/// Its keys have no prefix, and no range leaves the keyspace. A view is as cheap to create as a clone of the keyspace.
///
/// | `S` | Created by | Can |
/// |---|---|---|
/// | `&Snapshot` | [`in_snapshot`](crate::Keyspace::in_snapshot) | Read |
/// | `&mut Transaction` | [`in_transaction`](crate::Keyspace::in_transaction) | Read and write |
/// | `&Transaction` | [`in_transaction_ref`](crate::Keyspace::in_transaction_ref) | Read and write, while other views and iterators exist |
/// | `&mut WriteBatch` | [`in_batch`](crate::Keyspace::in_batch) | Write |
///
/// ```rust
/// use varve_mvcc::{Db, Result};
///
/// fn main() -> Result<()> {
///     let db = Db::in_memory()?;
///     let (queued, running) = (db.keyspace("queued"), db.keyspace("running"));
///     queued.put("1", "build")?;
///     let before = db.snapshot()?;
///
///     db.transaction(|tx| {
///         let (queued, running) = (queued.in_transaction_ref(tx), running.in_transaction_ref(tx));
///         for pair in queued.range(..)? {
///             let (id, job) = pair?;
///             running.put(&id, job)?;
///             queued.delete(&id)?;
///         }
///         Ok(())
///     })?;
///
///     assert!(queued.is_empty()?);
///     assert_eq!(queued.in_snapshot(&before).len()?, 1);
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct KeyspaceView<S> {
    prefix: Prefix,
    pub(in crate::db) source: S,
}

impl<S> KeyspaceView<S> {
    pub(super) fn new(prefix: &Prefix, source: S) -> Self {
        let prefix = prefix.clone();
        Self { prefix, source }
    }
}

/// # Reading
impl<S: KeySource> KeyspaceView<S> {
    /// Returns the value of a key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.source.value_of(&self.prefix.lookup_key(key.as_ref()))
    }

    /// See [`Snapshot::get_pair`] and [`Transaction::get_pair`].
    pub fn get_pair(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        let pair = self.source.pair_of(&self.prefix.lookup_key(key.as_ref()))?;
        Ok(pair.map(|pair| pair.without_prefix(self.prefix.len())))
    }

    /// Returns whether a key exists.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.source.has(&self.prefix.lookup_key(key.as_ref()))
    }

    /// Iterates over a range of keys. `..` covers the keyspace.
    pub fn range(&self, range: impl KeyBounds) -> Result<S::Iter<'_>> {
        self.scan(Interval::of(&range))
    }

    /// Iterates over the keys that start with `prefix`.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<S::Iter<'_>> {
        self.scan(Interval::of_prefix(prefix.as_ref()))
    }

    fn scan(&self, interval: Interval) -> Result<S::Iter<'_>> {
        let span = Span(self.prefix.interval(interval));
        self.source.pairs_in(span, self.prefix.len())
    }

    /// The number of keys.
    pub fn len(&self) -> Result<usize> {
        self.source.count_in(Span(self.prefix.all()))
    }

    /// Whether the keyspace has no keys.
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.first_key(..)?.is_none())
    }

    /// The pair with the lowest key.
    pub fn first(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next().transpose()
    }

    /// The pair with the highest key.
    pub fn last(&self) -> Result<Option<(Bytes, Bytes)>> {
        self.range(..)?.next_back().transpose()
    }

    pub(in crate::db) fn first_key(&self, range: impl KeyBounds) -> Result<Option<Bytes>> {
        let span = Span(self.prefix.interval(Interval::of(&range)));
        let key = self.source.first_key_in(span)?;
        Ok(key.map(|key| key.slice(self.prefix.len()..)))
    }
}

/// # Reading a snapshot
impl KeyspaceView<&Snapshot> {
    /// See [`Snapshot::get_with`].
    pub fn get_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        self.source
            .0
            .get_with(&self.prefix.lookup_key(key.as_ref()), read)
    }

    /// See [`Snapshot::history`].
    pub fn history<K: AsRef<[u8]>>(
        &self,
        key: K,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Event>> + use<K>> {
        history(&self.prefix, self.source, key.as_ref())
    }
}

pub(super) fn history(
    prefix: &Prefix,
    snapshot: &Snapshot,
    key: &[u8],
) -> Result<impl DoubleEndedIterator<Item = Result<Event>> + use<>> {
    let events = History::new(snapshot.0.clone(), &prefix.lookup_key(key));
    let len = prefix.len();
    Ok(events.map(move |event| Ok(event?.without_prefix(len))))
}

/// For the exclusive view, and for the shared one, which can write while its own iterator borrows it.
macro_rules! impl_for_transaction {
    ($($mut:tt)?) => {
        /// # In a transaction
        impl KeyspaceView<&$($mut)? Transaction<'_>> {
            /// See [`Transaction::ttl`].
            pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>> {
                self.source.ttl_of(&self.prefix.lookup_key(key.as_ref()))
            }

            /// See [`Transaction::deadline`].
            pub fn deadline(&self, key: impl AsRef<[u8]>) -> Result<Option<SystemTime>> {
                self.source.deadline_of(&self.prefix.lookup_key(key.as_ref()))
            }

            /// See [`Transaction::put`].
            pub fn put(&$($mut)? self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
                let key = self.prefix.nonempty_key(key.as_ref())?;
                self.source.write(&key, Some((value.as_ref(), Expiry::Never)))
            }

            /// See [`Transaction::put_with_ttl`].
            pub fn put_with_ttl(
                &$($mut)? self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                ttl: Duration,
            ) -> Result<()> {
                let key = self.prefix.nonempty_key(key.as_ref())?;
                self.source.write(&key, Some((value.as_ref(), Expiry::after(ttl)?)))
            }

            /// See [`Transaction::put_with_deadline`].
            pub fn put_with_deadline(
                &$($mut)? self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                deadline: SystemTime,
            ) -> Result<()> {
                let key = self.prefix.nonempty_key(key.as_ref())?;
                self.source.write(&key, Some((value.as_ref(), Expiry::at(deadline)?)))
            }

            /// See [`Transaction::replace_value`].
            pub fn replace_value(&$($mut)? self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
                self.source.replace(&self.prefix.nonempty_key(key.as_ref())?, value.as_ref())
            }

            /// Deletes a key. Returns whether it existed.
            pub fn delete(&$($mut)? self, key: impl AsRef<[u8]>) -> Result<bool> {
                self.source.delete_key(&self.prefix.lookup_key(key.as_ref()))
            }
        }
    };
}

impl_for_transaction!(mut);
impl_for_transaction!();

// One impl serves both views, because a second would make the paths of these released methods ambiguous.
/// # Deleting ranges in a transaction
impl<'db, S: KeySource + Borrow<Transaction<'db>>> KeyspaceView<S> {
    /// Deletes a range of keys. Returns how many existed.
    pub fn delete_range(&mut self, range: impl KeyBounds) -> Result<usize> {
        let interval = self.prefix.interval(Interval::of(&range));
        self.source.borrow().delete_interval(interval)
    }

    /// Deletes the keys that start with `prefix`. Returns how many existed.
    pub fn delete_prefix(&mut self, prefix: impl AsRef<[u8]>) -> Result<usize> {
        let interval = self.prefix.interval(Interval::of_prefix(prefix.as_ref()));
        self.source.borrow().delete_interval(interval)
    }

    /// Deletes all keys. Returns how many existed.
    pub fn clear(&mut self) -> Result<usize> {
        self.source.borrow().delete_interval(self.prefix.all())
    }

    /// Deletes the pair with the lowest key, and returns it.
    pub fn pop_first(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let popped = self.source.borrow().pop_first_in(self.prefix.all())?;
        Ok(popped.map(|(key, value)| (key.slice(self.prefix.len()..), value)))
    }

    /// Deletes the pairs for whose key and value `keep` returns false. Returns how many there were.
    pub fn retain(&mut self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Result<usize> {
        let keep = |key: &[u8], value: &[u8]| keep(&key[self.prefix.len()..], value);
        self.source.borrow().retain_in(self.prefix.all(), keep)
    }
}

/// # Writing in a batch
impl KeyspaceView<&mut WriteBatch> {
    /// See [`WriteBatch::put`].
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let key = self.prefix.nonempty_key(key.as_ref())?;
        self.source.writes.put(&key, value.as_ref(), Expiry::Never)
    }

    /// See [`WriteBatch::put_with_ttl`].
    pub fn put_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        let key = self.prefix.nonempty_key(key.as_ref())?;
        self.source
            .writes
            .put(&key, value.as_ref(), Expiry::after(ttl)?)
    }

    /// See [`WriteBatch::put_with_deadline`].
    pub fn put_with_deadline(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: SystemTime,
    ) -> Result<()> {
        let key = self.prefix.nonempty_key(key.as_ref())?;
        self.source
            .writes
            .put(&key, value.as_ref(), Expiry::at(deadline)?)
    }

    /// See [`WriteBatch::delete`].
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.source
            .writes
            .delete(&self.prefix.lookup_key(key.as_ref()));
    }
}
