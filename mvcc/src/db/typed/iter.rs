//! Decodes the pairs of a range.

use std::fmt;
use std::iter::{FusedIterator, Take};

use bytes::Bytes;

use super::key::TypedKey;
use super::schema::Schema;
use super::value::ValueCodec;
use crate::db::iter::Iter;
use crate::db::merge::TransactionIter;
use crate::error::Result;

/// A lazy, double-ended iterator over the `(key, value)` pairs of a [`TypedKeyspace`](crate::TypedKeyspace), in key order.
///
/// A pair that cannot be decoded yields [`Error::Decode`](crate::Error::Decode), and the iteration continues after it. Any
/// other error ends the iteration.
#[must_use = "iterators are lazy"]
pub struct TypedIter<K, V, I = Iter> {
    pub(super) schema: Schema<K, V>,
    pub(super) pairs: I,
}

impl<K: TypedKey, V: ValueCodec, I> TypedIter<K, V, I> {
    fn decode(&self, pair: Result<(Bytes, Bytes)>) -> Result<(K, V::Value)> {
        let (key, value) = pair?;
        self.schema.decode_pair(&key, &value)
    }
}

impl<K: TypedKey, V: ValueCodec> TypedIter<K, V> {
    /// [`Iterator::take`], except that it looks up the first `limit` pairs together.
    pub fn take(self, limit: usize) -> Take<Self> {
        let pairs = self.pairs.expecting(limit);
        Iterator::take(Self { pairs, ..self }, limit)
    }

    /// Iterates over the remaining keys, without reading or decoding their values.
    pub fn keys(self) -> impl DoubleEndedIterator<Item = Result<K>> {
        self.pairs
            .keys_only()
            .map(move |pair| self.schema.decode_key(&pair?.0))
    }
}

impl<K: TypedKey, V: ValueCodec> TypedIter<K, V, TransactionIter<'_>> {
    /// Iterates over the remaining keys, without reading or decoding their values.
    pub fn keys(self) -> impl DoubleEndedIterator<Item = Result<K>> {
        self.pairs
            .keys_only()
            .map(move |pair| self.schema.decode_key(&pair?.0))
    }
}

impl<K, V, I> Iterator for TypedIter<K, V, I>
where
    K: TypedKey,
    V: ValueCodec,
    I: DoubleEndedIterator<Item = Result<(Bytes, Bytes)>>,
{
    type Item = Result<(K, V::Value)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.pairs.next().map(|pair| self.decode(pair))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V, I> DoubleEndedIterator for TypedIter<K, V, I>
where
    K: TypedKey,
    V: ValueCodec,
    I: DoubleEndedIterator<Item = Result<(Bytes, Bytes)>>,
{
    fn next_back(&mut self) -> Option<Self::Item> {
        self.pairs.next_back().map(|pair| self.decode(pair))
    }
}

impl<K, V, I> FusedIterator for TypedIter<K, V, I>
where
    K: TypedKey,
    V: ValueCodec,
    I: DoubleEndedIterator<Item = Result<(Bytes, Bytes)>> + FusedIterator,
{
}

impl<K, V, I> fmt::Debug for TypedIter<K, V, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedIter").field(&self.schema).finish()
    }
}
