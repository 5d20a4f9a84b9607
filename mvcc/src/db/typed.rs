//! Typed keyspaces: a layer over [`Keyspace`] that encodes keys and values.

mod bounds;
#[cfg(feature = "serde")]
mod cbor;
mod custom;
mod iter;
mod key;
mod schema;
mod tuple;
mod value;
mod view;

use std::fmt;
use std::time::{Duration, SystemTime};

pub use self::bounds::TypedBounds;
#[cfg(feature = "serde")]
pub use self::cbor::Cbor;
pub use self::iter::TypedIter;
pub use self::key::{AsKey, Encoder, KeyPrefix, TypedKey};
use self::schema::Schema;
pub use self::value::{CodecError, ValueCodec};
pub use self::view::TypedView;
use self::view::Version;
use super::batch::WriteBatch;
use super::keyspace::Keyspace;
use super::snapshot::Snapshot;
use super::transaction::Transaction;
use super::watcher::Watcher;
use crate::error::Result;
use crate::pair::Event;

/// A [`Keyspace`] with keys of type `K`, and values that the codec `V` converts. Create one with [`Keyspace::typed`]; it
/// is cheap to clone.
///
/// The types are stored with each key. If the keyspace has keys of other types or untyped ones, operations return
/// [`Error::WrongType`](crate::Error::WrongType) instead of overlooking them or adding to them. The only exception is a
/// lookup that finds its key. An empty keyspace accepts any types.
///
/// ```
/// use varve_mvcc::Error;
///
/// # let db = varve_mvcc::Db::in_memory()?;
/// let readings = db.keyspace("readings").typed::<(String, i64), i32>();
/// readings.put(("oslo", 1), &4)?;
/// readings.put(("oslo", -1), &-2)?;
/// readings.put(("rome", 0), &17)?;
///
/// let oldest = readings.prefix(("oslo",))?.next().transpose()?;
/// assert_eq!(oldest, Some((("oslo".into(), -1), -2)));
///
/// let mistaken = db.keyspace("readings").typed::<u64, i32>();
/// assert!(matches!(mistaken.get(1), Err(Error::WrongType { .. })));
/// # Ok::<(), Error>(())
/// ```
pub struct TypedKeyspace<K, V> {
    untyped: Keyspace,
    schema: Schema<K, V>,
}

impl Keyspace {
    /// Returns this keyspace with a [key type](TypedKey) and a [value codec](ValueCodec). Nothing is read or written.
    pub fn typed<K: TypedKey, V: ValueCodec>(&self) -> TypedKeyspace<K, V> {
        TypedKeyspace {
            untyped: self.clone(),
            schema: Schema::new(self.name()),
        }
    }
}

/// # Views
impl<K: TypedKey, V: ValueCodec> TypedKeyspace<K, V> {
    /// See [`Keyspace::in_snapshot`].
    pub fn in_snapshot<'a>(&self, snapshot: &'a Snapshot) -> Result<TypedView<K, V, &'a Snapshot>> {
        TypedView::checked(&self.schema, self.untyped.in_snapshot(snapshot))
    }

    /// See [`Keyspace::in_transaction`]. To use several keyspaces at once, see [`in_transaction_ref`](Self::in_transaction_ref).
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let visits = db.keyspace("visits").typed::<String, u64>();
    /// db.transaction(|tx| {
    ///     let mut visits = visits.in_transaction(tx)?;
    ///     let count = visits.get("/home")?.unwrap_or(0);
    ///     visits.put("/home", &(count + 1))
    /// })?;
    /// assert_eq!(visits.get("/home")?, Some(1));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_transaction<'a, 'db>(
        &self,
        tx: &'a mut Transaction<'db>,
    ) -> Result<TypedView<K, V, &'a mut Transaction<'db>>> {
        TypedView::checked(&self.schema, self.untyped.in_transaction(tx))
    }

    /// See [`Keyspace::in_transaction_ref`].
    pub fn in_transaction_ref<'a, 'db>(
        &self,
        tx: &'a Transaction<'db>,
    ) -> Result<TypedView<K, V, &'a Transaction<'db>>> {
        TypedView::checked(&self.schema, self.untyped.in_transaction_ref(tx))
    }

    /// See [`Keyspace::in_batch`].
    ///
    /// A batch cannot read, so the type is checked now and not at the commit. If the keyspace gets another type in between,
    /// it ends up with both, and later operations report that.
    pub fn in_batch<'a>(
        &self,
        batch: &'a mut WriteBatch,
    ) -> Result<TypedView<K, V, &'a mut WriteBatch>> {
        self.check()?;
        Ok(TypedView {
            schema: self.schema.clone(),
            untyped: self.untyped.in_batch(batch),
        })
    }

    fn check(&self) -> Result<()> {
        self.read(|_| Ok(()))
    }

    fn read<T>(&self, read: impl FnOnce(TypedView<K, V, &Snapshot>) -> Result<T>) -> Result<T> {
        read(self.in_snapshot(&self.untyped.db.snapshot()?)?)
    }

    /// Runs `write` in a transaction. Returns its result and the revision after it.
    fn write<T>(
        &self,
        write: impl FnOnce(&mut TypedView<K, V, &mut Transaction<'_>>) -> Result<T>,
    ) -> Result<(T, i64)> {
        let mut tx = self.untyped.db.begin()?;
        let output = write(&mut self.in_transaction(&mut tx)?)?;
        Ok((output, tx.commit()?))
    }
}

/// # Reading
impl<K: TypedKey, V: ValueCodec> TypedKeyspace<K, V> {
    /// Returns the value of a key.
    pub fn get(&self, key: impl AsKey<K>) -> Result<Option<V::Value>> {
        let encoded = self.schema.key(&key);
        let decode = |value: &[u8]| self.schema.decode_value(&encoded, value);
        match self.untyped.get_with(&encoded, decode)? {
            // The key names the types, so a hit needs no other check.
            Some(value) => value.map(Some),
            None => self.read(|view| view.get(key)),
        }
    }

    /// Returns the value of a key and the revision of its last put. A later transaction can compare that with
    /// [`TypedView::get_with_revision`] to detect a change.
    pub fn get_with_revision(&self, key: impl AsKey<K>) -> Result<Option<(V::Value, i64)>> {
        self.read(|view| view.get_with_revision(key))
    }

    /// Iterates over the versions of a key that have not been compacted, oldest first. Each is a revision and the value, or
    /// `None` for a deletion.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let prices = db.keyspace("prices").typed::<String, f64>();
    /// prices.put("tea", &2.5)?;
    /// prices.delete("tea")?;
    /// let versions = prices.history("tea")?.collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(versions, [(2, Some(2.5)), (3, None)]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn history<Q: AsKey<K>>(
        &self,
        key: Q,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Version<V>>> + use<K, V, Q>> {
        self.read(|view| view.history(key))
    }

    /// Returns whether a key exists.
    pub fn contains_key(&self, key: impl AsKey<K>) -> Result<bool> {
        Ok(self.untyped.contains_key(self.schema.key(&key))?
            || self.read(|view| view.contains_key(key))?)
    }

    /// See [`Db::ttl`](crate::Db::ttl).
    pub fn ttl(&self, key: impl AsKey<K>) -> Result<Option<Duration>> {
        self.check()?;
        self.untyped.ttl(self.schema.key(key))
    }

    /// See [`Db::deadline`](crate::Db::deadline).
    pub fn deadline(&self, key: impl AsKey<K>) -> Result<Option<SystemTime>> {
        self.check()?;
        self.untyped.deadline(self.schema.key(key))
    }

    /// Iterates over all pairs, in key order.
    #[expect(
        clippy::iter_not_returning_iterator,
        reason = "it checks the keyspace first, like `range`"
    )]
    pub fn iter(&self) -> Result<TypedIter<K, V>> {
        self.range(..)
    }

    /// Iterates over a [range of keys](TypedBounds) at the current revision. `..` covers the keyspace.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let floors = db.keyspace("floors").typed::<i32, String>();
    /// for (number, name) in [(2, "roof"), (-1, "cellar"), (0, "lobby")] {
    ///     floors.put(number, name)?;
    /// }
    /// let lower = floors.range(..=0)?.collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(lower, [(-1, "cellar".into()), (0, "lobby".into())]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn range(&self, range: impl TypedBounds<K>) -> Result<TypedIter<K, V>> {
        self.read(|view| view.range(range))
    }

    /// Iterates over the tuples that have the leading elements `prefix`. If the keys are strings or byte strings, it
    /// iterates over those that start with `prefix`.
    pub fn prefix(&self, prefix: impl KeyPrefix<K>) -> Result<TypedIter<K, V>> {
        self.read(|view| view.prefix(prefix))
    }

    /// The number of keys.
    pub fn len(&self) -> Result<usize> {
        self.read(|view| view.len())
    }

    /// Whether the keyspace has no keys.
    pub fn is_empty(&self) -> Result<bool> {
        self.read(|view| view.is_empty())
    }

    /// The pair with the lowest key.
    pub fn first(&self) -> Result<Option<(K, V::Value)>> {
        self.read(|view| view.first())
    }

    /// The pair with the highest key.
    pub fn last(&self) -> Result<Option<(K, V::Value)>> {
        self.read(|view| view.last())
    }
}

/// # Writing
///
/// Each method is one transaction.
impl<K: TypedKey, V: ValueCodec> TypedKeyspace<K, V> {
    /// See [`Db::put`](crate::Db::put).
    pub fn put(&self, key: impl AsKey<K>, value: &V::Input) -> Result<i64> {
        Ok(self.write(|view| view.put(key, value))?.1)
    }

    /// See [`Db::put_with_ttl`](crate::Db::put_with_ttl).
    pub fn put_with_ttl(&self, key: impl AsKey<K>, value: &V::Input, ttl: Duration) -> Result<i64> {
        Ok(self.write(|view| view.put_with_ttl(key, value, ttl))?.1)
    }

    /// See [`Db::put_with_deadline`](crate::Db::put_with_deadline).
    pub fn put_with_deadline(
        &self,
        key: impl AsKey<K>,
        value: &V::Input,
        deadline: SystemTime,
    ) -> Result<i64> {
        Ok(self
            .write(|view| view.put_with_deadline(key, value, deadline))?
            .1)
    }

    /// See [`Db::replace_value`](crate::Db::replace_value).
    pub fn replace_value(&self, key: impl AsKey<K>, value: &V::Input) -> Result<bool> {
        Ok(self.write(|view| view.replace_value(key, value))?.0)
    }

    /// See [`Db::put_if_absent`](crate::Db::put_if_absent).
    pub fn put_if_absent(&self, key: impl AsKey<K>, value: &V::Input) -> Result<bool> {
        let written = self
            .write(|view| Ok(!view.contains_key(&key)? && view.put(key, value).map(|()| true)?));
        Ok(written?.0)
    }

    /// Like [`Db::compare_and_swap`](crate::Db::compare_and_swap), but compares the decoded value. A swap removes any TTL.
    pub fn compare_and_swap(
        &self,
        key: impl AsKey<K>,
        expected: &V::Input,
        new: &V::Input,
    ) -> Result<bool>
    where
        V::Value: PartialEq<V::Input>,
    {
        let swapped = self.write(|view| match view.get(&key)? {
            Some(value) if value == *expected => view.put(key, new).map(|()| true),
            _ => Ok(false),
        });
        Ok(swapped?.0)
    }

    /// Like [`Db::compare_and_delete`](crate::Db::compare_and_delete), but compares the decoded value.
    pub fn compare_and_delete(&self, key: impl AsKey<K>, expected: &V::Input) -> Result<bool>
    where
        V::Value: PartialEq<V::Input>,
    {
        let deleted = self.write(|view| match view.get(&key)? {
            Some(value) if value == *expected => view.delete(key),
            _ => Ok(false),
        });
        Ok(deleted?.0)
    }

    /// Deletes a key. Returns whether it existed.
    pub fn delete(&self, key: impl AsKey<K>) -> Result<bool> {
        Ok(self.write(|view| view.delete(key))?.0)
    }

    /// Deletes a range of keys. Returns how many existed.
    pub fn delete_range(&self, range: impl TypedBounds<K>) -> Result<usize> {
        Ok(self.write(|view| view.delete_range(range))?.0)
    }

    /// Deletes the keys that [`prefix`](Self::prefix) returns. Returns how many existed.
    pub fn delete_prefix(&self, prefix: impl KeyPrefix<K>) -> Result<usize> {
        Ok(self.write(|view| view.delete_prefix(prefix))?.0)
    }

    /// Deletes the pair with the lowest key, and returns it. A pair that cannot be decoded stays.
    #[allow(
        clippy::redundant_closure_for_method_calls,
        reason = "the method's path would fix its lifetimes"
    )]
    pub fn pop_first(&self) -> Result<Option<(K, V::Value)>> {
        Ok(self.write(|view| view.pop_first())?.0)
    }
}

/// # Watching, and the stored bytes
impl<K: TypedKey, V: ValueCodec> TypedKeyspace<K, V> {
    /// Watches one key. Pass the events to [`decode_event`](Self::decode_event).
    pub fn watch(&self, key: impl AsKey<K>) -> Result<Watcher> {
        self.check()?;
        self.untyped.watch(self.schema.key(key))
    }

    /// Watches the keys that [`prefix`](Self::prefix) would return. Pass the events to [`decode_event`](Self::decode_event).
    pub fn watch_prefix(&self, prefix: impl KeyPrefix<K>) -> Result<Watcher> {
        self.check()?;
        self.untyped.watch_prefix(self.schema.prefix(prefix))
    }

    /// Watches every key. Pass the events to [`decode_event`](Self::decode_event).
    pub fn watch_all(&self) -> Result<Watcher> {
        self.check()?;
        self.untyped.watch_prefix("")
    }

    /// Returns an event's key, and its value unless it is a deletion. It accepts the events of any watcher or history of this
    /// keyspace, so watch from an earlier revision through the [untyped](Self::untyped) keyspace.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let jobs = db.keyspace("jobs").typed::<u64, String>();
    /// let mut watcher = jobs.watch_all()?;
    /// jobs.put(7, "build")?;
    /// let event = watcher.next().expect("the database is open")?;
    /// assert_eq!(jobs.decode_event(&event)?, (7, Some("build".into())));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn decode_event(&self, event: &Event) -> Result<(K, Option<V::Value>)> {
        let key = self.schema.decode_key(event.key())?;
        Ok((key, self.schema.decode_event_value(event)?))
    }

    /// The same keyspace as bytes, for example to [clear](Keyspace::clear) it.
    pub fn untyped(&self) -> &Keyspace {
        &self.untyped
    }

    /// The key in the [untyped](Self::untyped) keyspace.
    pub fn encode_key(&self, key: impl AsKey<K>) -> Vec<u8> {
        self.schema.key(key)
    }

    /// The start of the keys that [`prefix`](Self::prefix) returns, in the [untyped](Self::untyped) keyspace.
    /// [`Keyspace::key`] converts it to a prefix for a client of a cluster that has the database's data.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let readings = db.keyspace("readings").typed::<(String, u64), f32>();
    /// readings.put(("oslo", 9), &-2.5)?;
    /// readings.put(("oslofjord", 9), &1.0)?;
    /// let start = readings.encode_prefix(("oslo",));
    /// assert_eq!(readings.untyped().prefix(start)?.count(), 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn encode_prefix(&self, prefix: impl KeyPrefix<K>) -> Vec<u8> {
        self.schema.prefix(prefix)
    }

    /// The inverse of [`encode_key`](Self::encode_key).
    pub fn decode_key(&self, key: impl AsRef<[u8]>) -> Result<K> {
        self.schema.decode_key(key.as_ref())
    }
}

impl<K, V> Clone for TypedKeyspace<K, V> {
    fn clone(&self) -> Self {
        Self {
            untyped: self.untyped.clone(),
            schema: self.schema.clone(),
        }
    }
}

impl<K, V> fmt::Debug for TypedKeyspace<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedKeyspace").field(&self.schema).finish()
    }
}
