//! One operation of a batch.
use bytes::Bytes;

/// What happens to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// The key has this value afterwards.
    Put(Bytes),
    /// The key is absent afterwards.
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
