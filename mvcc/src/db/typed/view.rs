//! A typed keyspace inside a snapshot, a transaction or a batch.

use std::borrow::Borrow;
use std::fmt;
use std::time::{Duration, SystemTime};

use super::bounds::TypedBounds;
use super::iter::TypedIter;
use super::key::{AsKey, KeyPrefix, TypedKey};
use super::schema::Schema;
use super::value::ValueCodec;
use crate::db::batch::WriteBatch;
use crate::db::keyspace::{KeySource, KeyspaceView};
use crate::db::snapshot::Snapshot;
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

    /// Returns the value of a key and the revision of its last put, which is 0 for a transaction's own write.
    pub fn get_with_revision(&self, key: impl AsKey<K>) -> Result<Option<(V::Value, i64)>> {
        let Some(pair) = self.untyped.get_pair(self.schema.key(key))? else {
            return Ok(None);
        };
        let value = self.schema.decode_value(&pair.key, &pair.value)?;
        Ok(Some((value, pair.mod_revision)))
    }

    /// Returns whether a key exists.
    pub fn contains_key(&self, key: impl AsKey<K>) -> Result<bool> {
        self.untyped.contains_key(self.schema.key(key))
    }

    /// Iterates over all pairs, in key order.
    #[expect(
        clippy::iter_not_returning_iterator,
        reason = "it checks the keyspace first, like `range`"
    )]
    pub fn iter(&self) -> Result<TypedIter<K, V, S::Iter<'_>>> {
        self.range(..)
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

/// # Reading a snapshot
impl<K: TypedKey, V: ValueCodec> TypedView<K, V, &Snapshot> {
    /// See [`TypedKeyspace::history`](crate::TypedKeyspace::history).
    pub fn history<Q: AsKey<K>>(
        &self,
        key: Q,
    ) -> Result<impl DoubleEndedIterator<Item = Result<Version<V>>> + use<K, V, Q>> {
        let schema = self.schema.clone();
        Ok(self.untyped.history(schema.key(key))?.map(move |event| {
            let event = event?;
            Ok((event.revision(), schema.decode_event_value(&event)?))
        }))
    }
}

/// A revision, and the value unless it deleted the key.
pub(super) type Version<V> = (i64, Option<<V as ValueCodec>::Value>);

/// For the exclusive view, and for the shared one, which can write while its own iterator borrows it.
macro_rules! impl_for_transaction {
    ($($mut:tt)?) => {
        /// # In a transaction
        impl<K: TypedKey, V: ValueCodec> TypedView<K, V, &$($mut)? Transaction<'_>> {
            /// See [`Transaction::ttl`].
            pub fn ttl(&self, key: impl AsKey<K>) -> Result<Option<Duration>> {
                self.untyped.ttl(self.schema.key(key))
            }

            /// See [`Transaction::deadline`].
            pub fn deadline(&self, key: impl AsKey<K>) -> Result<Option<SystemTime>> {
                self.untyped.deadline(self.schema.key(key))
            }

            /// See [`Transaction::put`].
            pub fn put(&$($mut)? self, key: impl AsKey<K>, value: &V::Input) -> Result<()> {
                self.schema.check_put(&self.untyped, &self.untyped.source.put_types)?;
                self.untyped
                    .put(self.schema.key(key), self.schema.value(value)?)
            }

            /// See [`Transaction::put_with_ttl`].
            pub fn put_with_ttl(
                &$($mut)? self,
                key: impl AsKey<K>,
                value: &V::Input,
                ttl: Duration,
            ) -> Result<()> {
                self.schema.check_put(&self.untyped, &self.untyped.source.put_types)?;
                self.untyped
                    .put_with_ttl(self.schema.key(key), self.schema.value(value)?, ttl)
            }

            /// See [`Transaction::put_with_deadline`].
            pub fn put_with_deadline(
                &$($mut)? self,
                key: impl AsKey<K>,
                value: &V::Input,
                deadline: SystemTime,
            ) -> Result<()> {
                self.schema.check_put(&self.untyped, &self.untyped.source.put_types)?;
                self.untyped
                    .put_with_deadline(self.schema.key(key), self.schema.value(value)?, deadline)
            }

            /// See [`Transaction::replace_value`].
            pub fn replace_value(&$($mut)? self, key: impl AsKey<K>, value: &V::Input) -> Result<bool> {
                self.untyped
                    .replace_value(self.schema.key(key), self.schema.value(value)?)
            }

            /// Deletes a key. Returns whether it existed.
            pub fn delete(&$($mut)? self, key: impl AsKey<K>) -> Result<bool> {
                self.untyped.delete(self.schema.key(key))
            }
        }
    };
}

impl_for_transaction!(mut);
impl_for_transaction!();

// One impl serves both views, because a second would make the paths of these released methods ambiguous.
/// # Deleting ranges in a transaction
impl<'db, K: TypedKey, V: ValueCodec, S: KeySource + Borrow<Transaction<'db>>> TypedView<K, V, S> {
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
        self.untyped.pop_first()?;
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

    /// See [`WriteBatch::put_with_deadline`].
    pub fn put_with_deadline(
        &mut self,
        key: impl AsKey<K>,
        value: &V::Input,
        deadline: SystemTime,
    ) -> Result<()> {
        self.untyped
            .put_with_deadline(self.schema.key(key), self.schema.value(value)?, deadline)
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
