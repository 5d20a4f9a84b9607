//! Revisions, and the keys of the `key` bucket made of them.
//!
//! Called by everything in this crate, on any thread.

use std::fmt;

mod row_key;

pub use row_key::RowKey;
pub(crate) use row_key::RowKeyBytes;

/// The position of a write in history: a transaction number and an index within the transaction.
///
/// A new store is at main revision 1. Its first write has main 2, sub 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// Number of the write transaction.
    pub main: i64,
    /// Number of the change inside the transaction, from 0.
    pub sub: i64,
}

impl Revision {
    /// A revision from its two numbers.
    pub const fn new(main: i64, sub: i64) -> Self {
        Self { main, sub }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}
