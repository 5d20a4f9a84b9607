//! How much space keys occupy: estimates from the index, and an exact scan of the stored versions.
use std::ops::ControlFlow;

use varve_backend::{Direction, KeyRange};

use crate::error::{Error, Result};
use crate::index::{Bounds, resident};
use crate::range::Keys;
use crate::read::ReadView;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;

/// The size of the keys that exist in a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeSize {
    /// The number of keys.
    pub keys: u64,
    /// The size of their current versions in a response.
    pub bytes: u64,
}

/// A version or tombstone that has not been compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredVersion<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// The revision that wrote it.
    pub revision: i64,
    /// Its size before compression, without the engine's overhead.
    pub bytes: u64,
    /// Whether it is the key's current version.
    pub is_live: bool,
}

impl ReadView {
    /// Measures a range in logarithmic time. `end` is as in [`RangeOptions`](crate::store::RangeOptions).
    ///
    /// The byte count can reflect overwrites that are newer than this view.
    pub fn range_size(&self, key: &[u8], end: &[u8]) -> RangeSize {
        let index = &self.published.index;
        let (keys, bytes) = resident(match Keys::of(key, end) {
            Keys::Range(bounds) => index.size(bounds),
            Keys::One(key) => index.size(Bounds {
                start: key,
                end: Some(&[key, &[0]].concat()),
            }),
        });
        RangeSize {
            keys: keys as u64,
            bytes,
        }
    }

    /// Calls `visit` with each stored version of the keys under `prefix`, in revision order from `since`.
    ///
    /// This reads the versions of all keys, whatever the prefix.
    ///
    /// # Errors
    /// The database could not be read.
    pub fn visit_versions(
        &self,
        prefix: &[u8],
        since: i64,
        visit: &mut dyn FnMut(StoredVersion<'_>) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut scan = || {
            let range = KeyRange::from(RowKey::put(Revision::new(since.max(0), 0)).encode());
            let mut rows = self.view.scan(KEY, &range, Direction::Forward)?;
            while let Some((row_key, stored)) = rows.next()? {
                let row = RowKey::decode(&row_key)?;
                if row.revision.main > self.revision() {
                    break;
                }
                let key = &stored[Record::of_row(row, &stored)?.key];
                if !key.starts_with(prefix) {
                    continue;
                }
                let current = self.with_index(|index| index.get(key, self.revision()))?;
                let version = StoredVersion {
                    key,
                    revision: row.revision.main,
                    bytes: (row_key.len() + stored.len()) as u64,
                    is_live: current.is_some_and(|found| found.revision == row.revision),
                };
                if visit(version).is_break() {
                    break;
                }
            }
            Ok(())
        };
        Error::heard(&self.view, scan())
    }
}
