//! Evaluates ranges and comparisons for [`ReadView`](crate::store::ReadView) and [`WriteTxn`](crate::store::WriteTxn).
//!
//! The index decides which keys match. Rows are read only for values and leases.

use bytes::Bytes;

use crate::compare::Comparison;
use crate::error::{Error, Result};
use crate::index::{IndexView, Version, resident};
use crate::pair::Pair;
use crate::range::{Keys, Located, RangeOptions, RangeResult};
use crate::record;
use crate::revision::{Revision, RowKey};
use crate::rows::{Rows, load};

mod select;
#[cfg(test)]
mod tests;

use select::{Extent, Selection};

/// Rows that are asked for at once.
const ROWS_AT_ONCE: usize = 256;

/// One consistent picture of the store to ask.
pub(crate) struct Query<'a> {
    pub index: &'a IndexView,
    pub rows: &'a dyn Rows,
    /// Current revision.
    pub revision: i64,
    pub compacted: i64,
}

impl Query<'_> {
    /// The revision to read at.
    fn at(&self, asked: i64) -> Result<i64> {
        if asked > self.revision {
            return Err(Error::FutureRevision);
        }
        let at = if asked <= 0 { self.revision } else { asked };
        if at < self.compacted {
            return Err(Error::Compacted);
        }
        Ok(at)
    }

    /// Calls `each` with the versions that a range returns, in order.
    fn select(&self, options: &RangeOptions, each: impl FnMut(Version<'_>)) -> Result<Extent> {
        let at = self.at(options.revision)?;
        let selection = Selection {
            index: self.index,
            rows: self.rows,
            options,
            at,
            is_current: at == self.revision && !self.index.has_abandoned_writes,
        };
        selection.run(each)
    }

    pub(crate) fn locate(&self, o: &RangeOptions) -> Result<Located> {
        let mut revisions = Vec::new();
        let Extent { count, more } = self.select(o, |v| revisions.push(v.found.revision))?;
        Ok(Located {
            revisions,
            count,
            more,
            revision: self.revision,
        })
    }

    /// See [`ReadView::answer_bytes`](crate::store::ReadView::answer_bytes).
    pub(crate) fn answer_bytes(&self, o: &RangeOptions) -> Result<Option<u64>> {
        let now = self.at(o.revision)? == self.revision;
        let Keys::Range(bounds) = Keys::of(&o.key, &o.end) else {
            return Ok(None);
        };
        let limit = usize::try_from(o.limit).ok().filter(|limit| *limit > 0);
        if !now || o.keys_only || o.is_filtered() || (limit.is_some() && !o.is_by_key()) {
            return Ok(None);
        }
        let limit = if o.count_only { Some(0) } else { limit };
        let limit = limit.unwrap_or(usize::MAX);
        Ok(self.index.weight(bounds, limit, self.revision)?)
    }

    /// The pair of one key at `revision`, 0 for the current one.
    pub(crate) fn get(&self, key: &[u8], revision: i64) -> Result<Option<Pair>> {
        let at = self.at(revision)?;
        let Some(found) = self.index.get(key, at)? else {
            return Ok(None);
        };
        Pair::decode(&load(self.rows, found.revision)?).map(Some)
    }

    pub(crate) fn range(&self, o: &RangeOptions) -> Result<RangeResult> {
        if o.keys_only {
            return self.keys(o);
        }
        // A point read, the most common request, has nothing to order or limit.
        if o.end.is_empty() && !o.count_only && !o.is_filtered() {
            let found = self.index.get(&o.key, self.at(o.revision)?)?;
            let kv = found.map(|found| load(self.rows, found.revision));
            return Ok(RangeResult {
                kvs: kv.transpose()?.map_or_else(Vec::new, |kv| vec![kv]),
                count: i64::from(found.is_some()),
                more: false,
                revision: self.revision,
            });
        }
        let located = self.locate(o)?;
        let mut kvs = Vec::with_capacity(located.revisions.len());
        self.load_each(&located.revisions, false, &mut |kv| kvs.push(kv))?;
        Ok(RangeResult {
            kvs,
            count: located.count,
            more: located.more,
            revision: located.revision,
        })
    }

    /// A range without values. Only the keys that may have a lease are read from their rows.
    fn keys(&self, o: &RangeOptions) -> Result<RangeResult> {
        let (mut encoded, mut ends, mut leased) = (Vec::new(), Vec::new(), Vec::new());
        let Extent { count, more } = self.select(o, |Version { key, found, .. }| {
            if found.unleased {
                let (revision, created) = (found.revision, found.created);
                record::append_put(
                    key.parts(),
                    &[],
                    revision,
                    created,
                    found.version,
                    0,
                    &mut encoded,
                );
            } else {
                leased.push(found.revision);
            }
            ends.push(encoded.len());
        })?;
        let mut loaded = Vec::with_capacity(leased.len());
        self.load_each(&leased, true, &mut |kv| loaded.push(kv))?;
        let (mut loaded, mut encoded, mut start) = (loaded.into_iter(), Bytes::from(encoded), 0);
        let kvs = ends
            .into_iter()
            .map(|end| match end - std::mem::replace(&mut start, end) {
                0 => loaded
                    .next()
                    .expect("each key that was not encoded was loaded"),
                len => encoded.split_to(len),
            });
        Ok(RangeResult {
            kvs: kvs.collect(),
            count,
            more,
            revision: self.revision,
        })
    }

    /// See [`ReadView::compare`](crate::store::ReadView::compare).
    pub(crate) fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> bool {
        resident(comparison.holds(self.index, Keys::of(key, end), self.revision))
    }

    pub(crate) fn load_each(
        &self,
        revisions: &[Revision],
        keys_only: bool,
        f: &mut dyn FnMut(Bytes),
    ) -> Result<()> {
        if let [revision] = revisions {
            f(self.load(*revision, keys_only)?);
            return Ok(());
        }
        for part in revisions.chunks(ROWS_AT_ONCE) {
            let keys: Vec<_> = part.iter().map(|r| RowKey::put(*r).to_array()).collect();
            for (revision, row) in part.iter().zip(self.rows.rows(&keys)?) {
                let revision = *revision;
                let row = row.ok_or(Error::MissingRow { revision })?;
                f(if keys_only {
                    record::without_value(RowKey::put(revision), &row)?
                } else {
                    row
                });
            }
        }
        Ok(())
    }

    pub(crate) fn load(&self, revision: Revision, keys_only: bool) -> Result<Bytes> {
        let row = load(self.rows, revision)?;
        if keys_only {
            return record::without_value(RowKey::put(revision), &row);
        }
        Ok(row)
    }
}
