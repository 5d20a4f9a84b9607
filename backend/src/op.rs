//! One operation of a batch.
use bytes::Bytes;

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets the key's value.
    Put(Bytes),
    /// Deletes the key.
    Delete,
}

impl Op {
    /// The value of a put.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        match self {
            Self::Put(value) => Some(value),
            Self::Delete => None,
        }
    }
}
