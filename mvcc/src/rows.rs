//! Loads the rows that the index refers to.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::revision::{Revision, RowKey, RowKeyBytes};

/// Where rows come from: a reader's view or a transaction's own picture.
pub(crate) trait Rows {
    fn row(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// The same for several keys at once.
    fn rows(&self, keys: &[RowKeyBytes]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.row(key.as_ref())).collect()
    }
}

/// The row of a put that the index knows.
pub(crate) fn load(rows: &dyn Rows, revision: Revision) -> Result<Bytes> {
    rows.row(RowKey::put(revision).to_array().as_ref())?
        .ok_or(Error::MissingRow { revision })
}
