//! A few bytes that are stored with a commit, outside its buckets.
use std::fmt;

use bytes::Bytes;

/// Precedes a trailer.
const MARKER: &[u8] = b"\xfftrailer";

/// An opaque value that an engine stores atomically with a commit, such as the identity of the last applied log entry.
///
/// Set it with [`Batch::set_stamp`](crate::Batch::set_stamp) or [`Guard::set_stamp`](crate::Guard::set_stamp), and read it
/// with [`Snapshot::stamp`](crate::Snapshot::stamp). Later commits, reclaiming and checkpoints keep it until it is
/// replaced. It is not part of an export, and is lost when a program that does not know stamps commits to the store.
///
/// ```
/// use varve_backend::{Batch, Engine, MemoryEngine, Stamp};
///
/// let engine = MemoryEngine::new();
/// let mut batch = Batch::new();
/// batch.set_stamp(Stamp::from_array(7u64.to_be_bytes()));
/// engine.commit(&batch)?;
/// assert_eq!(engine.snapshot()?.stamp(), batch.stamp());
/// assert!(engine.snapshot()?.buckets()?.is_empty());
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    len: usize,
    /// Zeros after `len`.
    bytes: [u8; Self::MAX_LEN],
}

impl Stamp {
    /// The maximum length in bytes.
    pub const MAX_LEN: usize = 64;

    /// Returns `None` if `bytes` is longer than [`MAX_LEN`](Self::MAX_LEN).
    pub fn new(bytes: &[u8]) -> Option<Self> {
        (bytes.len() <= Self::MAX_LEN).then(|| Self::copy_of(bytes))
    }

    /// Does not compile if `N` exceeds [`MAX_LEN`](Self::MAX_LEN).
    pub const fn from_array<const N: usize>(bytes: [u8; N]) -> Self {
        const { assert!(N <= Self::MAX_LEN) };
        Self::copy_of(&bytes)
    }

    const fn copy_of(source: &[u8]) -> Self {
        let (len, mut bytes) = (source.len(), [0; Self::MAX_LEN]);
        bytes.split_at_mut(len).0.copy_from_slice(source);
        Self { len, bytes }
    }

    /// The bytes that the stamp was created from.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// Separates the stamp that was set from its [trailer](crate::Guard::set_stamp_trailer), if it has one.
    pub fn split_trailer(self) -> (Self, Option<[u8; 16]>) {
        let split = self.as_bytes().split_last_chunk();
        match split.and_then(|(rest, trailer)| Some((rest.strip_suffix(MARKER)?, trailer))) {
            Some((stamp, trailer)) => (Self::copy_of(stamp), Some(*trailer)),
            None => (self, None),
        }
    }

    /// Replaces the given parts of `previous`. The trailer is dropped if it does not fit.
    pub(crate) fn updated(
        previous: Option<Self>,
        stamp: Option<Self>,
        trailer: Option<[u8; 16]>,
    ) -> Self {
        let previous = previous.unwrap_or(Self::from_array([])).split_trailer();
        let stamp = stamp.unwrap_or(previous.0);
        let trailer = trailer.or(previous.1);
        trailer
            .and_then(|trailer| Self::new(&[stamp.as_bytes(), MARKER, &trailer].concat()))
            .unwrap_or(stamp)
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Stamp(\"{}\")", self.as_bytes().escape_ascii())
    }
}

/// A stamp that is computed only if it is the last one before a commit.
#[derive(Clone)]
pub(crate) struct DeferredStamp {
    pub(crate) seed: Stamp,
    pub(crate) payload: Bytes,
    pub(crate) finish: fn(Stamp, &[u8]) -> Stamp,
}

impl DeferredStamp {
    pub(crate) fn compute(&self) -> Stamp {
        (self.finish)(self.seed, &self.payload)
    }
}
