//! The reads that snapshots and transactions have in common.

use bytes::Bytes;

use crate::db::bounds::Interval;
use crate::db::iter::Iter;
use crate::db::merge::TransactionIter;
use crate::db::snapshot::Snapshot;
use crate::db::transaction::Transaction;
use crate::error::Result;
use crate::pair::Pair;

/// What a [`KeyspaceView`](crate::KeyspaceView) can read from: a [`Snapshot`] or a [`Transaction`].
///
/// Use it as a bound for code that works with both. It cannot be implemented outside this crate.
pub trait KeySource {
    /// The iterator of a range.
    type Iter<'a>: DoubleEndedIterator<Item = Result<(Bytes, Bytes)>>
    where
        Self: 'a;

    #[doc(hidden)]
    fn value_of(&self, key: &[u8]) -> Result<Option<Bytes>>;

    #[doc(hidden)]
    fn has(&self, key: &[u8]) -> Result<bool>;

    #[doc(hidden)]
    fn pair_of(&self, key: &[u8]) -> Result<Option<Pair>>;

    /// Removes `prefix_len` bytes from the front of each key.
    #[doc(hidden)]
    fn pairs_in(&self, span: Span, prefix_len: usize) -> Result<Self::Iter<'_>>;

    #[doc(hidden)]
    fn first_key_in(&self, span: Span) -> Result<Option<Bytes>>;

    #[doc(hidden)]
    fn count_in(&self, span: Span) -> Result<usize>;
}

/// A range of the database's keys.
#[derive(Debug)]
#[allow(unnameable_types, reason = "it seals `KeySource`")]
pub struct Span(pub(super) Interval);

impl KeySource for &Snapshot {
    type Iter<'a>
        = Iter
    where
        Self: 'a;

    fn value_of(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn pair_of(&self, key: &[u8]) -> Result<Option<Pair>> {
        self.0.get_pair(key)
    }

    fn has(&self, key: &[u8]) -> Result<bool> {
        self.0.contains_key(key)
    }

    fn pairs_in(&self, span: Span, prefix_len: usize) -> Result<Iter> {
        Ok(Iter::new(self.0.clone(), span.0).without_prefix(prefix_len))
    }

    fn first_key_in(&self, span: Span) -> Result<Option<Bytes>> {
        self.pairs_in(span, 0)?.keys().try_next()
    }

    fn count_in(&self, span: Span) -> Result<usize> {
        self.pairs_in(span, 0)?.keys().try_count()
    }
}

macro_rules! impl_for_transaction {
    ($($reference:ty),*) => {$(
        impl KeySource for $reference {
            type Iter<'a> = TransactionIter<'a> where Self: 'a;

            fn value_of(&self, key: &[u8]) -> Result<Option<Bytes>> {
                self.value(key)
            }

            fn pair_of(&self, key: &[u8]) -> Result<Option<Pair>> {
                self.pair(key)
            }

            fn has(&self, key: &[u8]) -> Result<bool> {
                self.exists(key)
            }

            fn pairs_in(&self, span: Span, prefix_len: usize) -> Result<TransactionIter<'_>> {
                Ok(self.scan(span.0)?.without_prefix(prefix_len))
            }

            fn first_key_in(&self, span: Span) -> Result<Option<Bytes>> {
                Ok(self.scan(span.0)?.keys_only().next().transpose()?.map(|(key, _)| key))
            }

            fn count_in(&self, span: Span) -> Result<usize> {
                self.count(span.0)
            }
        }
    )*};
}

impl_for_transaction!(&Transaction<'_>, &mut Transaction<'_>);
