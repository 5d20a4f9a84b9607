//! The keys of the `key` bucket.
//!
//! # Layout
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 8 | main revision, big endian |
//! | 8 | 1 | `_` |
//! | 9 | 8 | sub revision, big endian |
//! | 17 | 0 or 1 | `t` when the record is a tombstone |
//!
//! Both numbers are non-negative, so the order of the bytes is the order of the revisions
//! (docs/formats/mvcc-keys.md).

use bytes::Bytes;

use super::Revision;
use crate::error::{Error, Result};

#[cfg(test)]
mod tests;

const MAIN_END: usize = 8;
const SUB_START: usize = MAIN_END + 1;
const PUT_LEN: usize = SUB_START + 8;
const TOMBSTONE_LEN: usize = PUT_LEN + 1;
const _: () = assert!(PUT_LEN == 17 && TOMBSTONE_LEN == 18);

const SEPARATOR: u8 = b'_';
const TOMBSTONE_MARK: u8 = b't';

/// Key of one row of the `key` bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowKey {
    /// Revision of the row.
    pub revision: Revision,
    /// Whether the row records a deletion.
    pub tombstone: bool,
}

impl RowKey {
    /// Row of a put.
    pub const fn put(revision: Revision) -> Self {
        Self {
            revision,
            tombstone: false,
        }
    }

    /// Row of a deletion.
    pub const fn tombstone(revision: Revision) -> Self {
        Self {
            revision,
            tombstone: true,
        }
    }

    /// The stored key, in a buffer on the stack.
    #[inline]
    pub(crate) fn to_array(self) -> RowKeyBytes {
        let mut bytes = [0; TOMBSTONE_LEN];
        bytes[..MAIN_END].copy_from_slice(&self.revision.main.to_be_bytes());
        bytes[MAIN_END] = SEPARATOR;
        bytes[SUB_START..PUT_LEN].copy_from_slice(&self.revision.sub.to_be_bytes());
        bytes[PUT_LEN] = TOMBSTONE_MARK;
        RowKeyBytes {
            bytes,
            len: if self.tombstone {
                TOMBSTONE_LEN
            } else {
                PUT_LEN
            },
        }
    }

    /// Encodes the key for storage.
    pub fn encode(self) -> Bytes {
        Bytes::copy_from_slice(self.to_array().as_ref())
    }

    /// Decodes a stored key.
    ///
    /// # Errors
    /// [`Error::BadRowKey`] if the length or a marker byte is invalid, or a revision is negative.
    pub fn decode(key: &[u8]) -> Result<Self> {
        let bad = |what| Error::BadRowKey {
            key: Bytes::copy_from_slice(key),
            what,
        };
        let tombstone = match key.len() {
            PUT_LEN => false,
            TOMBSTONE_LEN if key[PUT_LEN] == TOMBSTONE_MARK => true,
            TOMBSTONE_LEN => return Err(bad("expected the tombstone marker 't' at offset 17")),
            _ => return Err(bad("expected 17 or 18 bytes")),
        };
        if key[MAIN_END] != SEPARATOR {
            return Err(bad("expected the separator '_' at offset 8"));
        }
        let number = |at: usize| {
            let bytes = key[at..at + 8].try_into().expect("a slice of eight bytes");
            i64::from_be_bytes(bytes)
        };
        let revision = Revision::new(number(0), number(SUB_START));
        if revision.main < 0 || revision.sub < 0 {
            return Err(bad("expected non-negative revisions"));
        }
        Ok(Self {
            revision,
            tombstone,
        })
    }
}

/// A row key on the stack.
pub(crate) struct RowKeyBytes {
    bytes: [u8; TOMBSTONE_LEN],
    len: usize,
}

impl AsRef<[u8]> for RowKeyBytes {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}
