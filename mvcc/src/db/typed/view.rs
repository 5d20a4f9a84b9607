//! A typed keyspace inside a snapshot, a transaction or a batch.

use std::fmt;
use std::time::Duration;

use super::bounds::TypedBounds;
use super::iter::TypedIter;
use super::key::{AsKey, KeyPrefix, TypedKey};
use super::schema::Schema;
use super::value::ValueCodec;
use crate::db::batch::WriteBatch;
use crate::db::keyspace::{KeySource, KeyspaceView};
use crate::db::transaction::Transaction;
use crate::error::Result;

/// The typed form of a [`KeyspaceView`]: one [`TypedKeyspace`](crate::TypedKeyspace) inside a snapshot, a transaction or a
/// batch.
///
/// Creating it checks the keyspace's type once, so keep it for a series of operations.
pub struct TypedView<K, V, S> {
    pub(super) schema: Schema<K, V>,
    pub(super) untyped: KeyspaceView<S>,
}

/// # Reading
impl<K: TypedKey, V: ValueCodec, S: KeySource> TypedView<K, V, S> {
    /// The view borrows its source, so nothing else can add a key of another type.
    pub(super) fn checked(schema: &Schema<K, V>, untyped: KeyspaceView<S>) -> Result<Self> {
        schema.check(&untyped)?;
        let schema = schema.clone();
        Ok(Self { schema, untyped })
    }

    /// Returns the value of a key.
    pub fn get(&self, key: impl AsKey<K>) -> Result<Option<V::Value>> {
        let key = self.schema.key(key);
        let value = self.untyped.get(&key)?;
        value
            .map(|value| self.schema.decode_value(&key, &value))
            .transpose()
    }

    /// Returns whether a key exists.
    pub fn contains_key(&self, key: impl AsKey<K>) -> Result<bool> {
        self.untyped.contains_key(self.schema.key(key))
    }

    /// See [`TypedKeyspace::range`](crate::TypedKeyspace::range).
    pub fn range(&self, range: impl TypedBounds<K>) -> Result<TypedIter<K, V, S::Iter<'_>>> {
        let pairs = self.untyped.range(self.schema.bounds(range))?;
        let schema = self.schema.clone();
        Ok(TypedIter { schema, pairs })
    }

    /// See [`TypedKeyspace::prefix`](crate::TypedKeyspace::prefix).
    pub fn prefix(&self, prefix: impl KeyPrefix<K>) -> Result<TypedIter<K, V, S::Iter<'_>>> {
        let pairs = self.untyped.prefix(self.schema.prefix(prefix))?;
        let schema = self.schema.clone();
        Ok(TypedIter { schema, pairs })
    }

    /// The number of keys.
    pub fn len(&self) -> Result<usize> {
        self.untyped.len()
    }

    /// Whether the keyspace has no keys.
    pub fn is_empty(&self) -> Result<bool> {
        self.untyped.is_empty()
    }

    /// The pair with the lowest key.
    pub fn first(&self) -> Result<Option<(K, V::Value)>> {
        self.range(..)?.next().transpose()
    }

    /// The pair with the highest key.
    pub fn last(&self) -> Result<Option<(K, V::Value)>> {
        self.range(..)?.next_back().transpose()
    }
}

/// # Writing in a transaction
impl<K: TypedKey, V: ValueCodec> TypedView<K, V, &mut Transaction<'_>> {
    /// See [`Transaction::put`].
    pub fn put(&mut self, key: impl AsKey<K>, value: &V::Input) -> Result<()> {
        self.untyped
            .put(self.schema.key(key), self.schema.value(value)?)
    }

    /// See [`Transaction::put_with_ttl`].
    pub fn put_with_ttl(
        &mut self,
        key: impl AsKey<K>,
        value: &V::Input,
        ttl: Duration,
    ) -> Result<()> {
        self.untyped
            .put_with_ttl(self.schema.key(key), self.schema.value(value)?, ttl)
    }

    /// Deletes a key. Returns whether it existed.
    pub fn delete(&mut self, key: impl AsKey<K>) -> Result<bool> {
        self.untyped.delete(self.schema.key(key))
    }

    /// Deletes a range of keys. Returns how many existed.
    pub fn delete_range(&mut self, range: impl TypedBounds<K>) -> Result<usize> {
        self.untyped.delete_range(self.schema.bounds(range))
    }

    /// Deletes the keys that [`prefix`](Self::prefix) returns. Returns how many existed.
    pub fn delete_prefix(&mut self, prefix: impl KeyPrefix<K>) -> Result<usize> {
        self.untyped.delete_prefix(self.schema.prefix(prefix))
    }

    /// Deletes the pair with the lowest key, and returns it. A pair that cannot be decoded stays.
    pub fn pop_first(&mut self) -> Result<Option<(K, V::Value)>> {
        let Some((key, value)) = self.untyped.first()? else {
            return Ok(None);
        };
        let pair = self.schema.decode_pair(&key, &value)?;
        self.untyped.delete(key)?;
        Ok(Some(pair))
    }
}

/// # Writing in a batch
impl<K: TypedKey, V: ValueCodec> TypedView<K, V, &mut WriteBatch> {
    /// See [`WriteBatch::put`].
    pub fn put(&mut self, key: impl AsKey<K>, value: &V::Input) -> Result<()> {
        self.untyped
            .put(self.schema.key(key), self.schema.value(value)?)
    }

    /// See [`WriteBatch::put_with_ttl`].
    pub fn put_with_ttl(
        &mut self,
        key: impl AsKey<K>,
        value: &V::Input,
        ttl: Duration,
    ) -> Result<()> {
        self.untyped
            .put_with_ttl(self.schema.key(key), self.schema.value(value)?, ttl)
    }

    /// See [`WriteBatch::delete`].
    pub fn delete(&mut self, key: impl AsKey<K>) {
        self.untyped.delete(self.schema.key(key));
    }
}

impl<K, V, S> fmt::Debug for TypedView<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedView").field(&self.schema).finish()
    }
}
