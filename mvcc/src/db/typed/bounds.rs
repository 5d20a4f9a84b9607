//! Ranges of typed keys.

use std::ops::{
    Bound, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive,
};

use super::key::KeyPrefix;

/// A range of keys of type `K`, in any of the forms of [`KeyBounds`](crate::KeyBounds).
///
/// The bounds of a range of tuples can have only the leading elements: `(1,)..=(3,)` covers every key whose first element
/// is 1, 2 or 3.
pub trait TypedBounds<K> {
    /// The lower and upper bound.
    fn typed_bounds(&self) -> [Bound<&dyn KeyPrefix<K>>; 2];
}

macro_rules! impl_typed_bounds {
    ($($range:ty),*) => {$(
        impl<K, P: KeyPrefix<K>> TypedBounds<K> for $range {
            fn typed_bounds(&self) -> [Bound<&dyn KeyPrefix<K>>; 2] {
                let bounds: [Bound<&P>; 2] = [self.start_bound(), self.end_bound()];
                bounds.map(|bound| bound.map(|key| key as &dyn KeyPrefix<K>))
            }
        }
    )*};
}

impl_typed_bounds!(
    Range<P>,
    RangeInclusive<P>,
    RangeFrom<P>,
    RangeTo<P>,
    RangeToInclusive<P>,
    (Bound<P>, Bound<P>)
);

impl<K> TypedBounds<K> for RangeFull {
    fn typed_bounds(&self) -> [Bound<&dyn KeyPrefix<K>>; 2] {
        [Bound::Unbounded; 2]
    }
}
