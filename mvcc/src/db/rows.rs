//! Loads stored rows as pairs that the application can keep indefinitely.

use bytes::Bytes;
use varve_backend::View;

use crate::error::{Error, Result};
use crate::pair::Pair;
use crate::read::ReadView;
use crate::revision::Revision;
use crate::rows;

/// Engines may return rows of this size as references into a memory map. Such a row would block the reuse
/// of disk space and keep the database locked after it is closed, so it is copied.
const MAPPED_ROW_BYTES: usize = 2048;

pub(super) fn decode(view: &View, row: &Bytes) -> Result<Pair> {
    let pair = if row.len() < MAPPED_ROW_BYTES {
        Pair::decode(row)
    } else {
        Pair::decode(&Bytes::copy_from_slice(row))
    };
    Error::heard(view, pair)
}

pub(super) fn load(view: &View, revision: Revision) -> Result<Pair> {
    decode(view, &Error::heard(view, rows::load(view, revision))?)
}

/// The version of `key` at revision `at`, which must be readable in `view`.
pub(super) fn get(view: &ReadView, key: &[u8], at: i64) -> Result<Option<Pair>> {
    match view.published.index.get(key, at) {
        Some(found) if !key.is_empty() => load(&view.view, found.revision).map(Some),
        _ => Ok(None),
    }
}
