//! Reading: an immutable picture of the store.
//!
//! Taken and used on any thread; holds no lock.

use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Bucket, View};

use crate::compare::Comparison;
use crate::error::{Error, Result};
use crate::index::IndexView;
use crate::pair::Pair;
use crate::query::Query;
use crate::range::{Located, RangeOptions, RangeResult};
use crate::revision::{Revision, RowKeyBytes};
use crate::rows::{Rows, load};
use crate::schema::KEY;

/// What the last ended transaction left, published as one.
#[derive(Debug)]
pub(crate) struct Published {
    pub index: IndexView,
    pub revision: i64,
    pub compacted: i64,
    /// How often the whole content was replaced before.
    pub epoch: u64,
}

/// The store as of one revision. Compactions that are accepted later do not disturb it.
///
/// It keeps what it can see in memory and in the engine for as long as it lives.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::{RangeOptions, Store};
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// let before = store.read();
/// let mut txn = store.write();
/// txn.put("color".into(), "red".into(), 0)?;
/// txn.end();
///
/// assert_eq!(before.get("color")?, None); // a view never changes
/// let found = store.read().range(&RangeOptions::prefix("co"))?;
/// assert_eq!(found.pairs()?[0].value, "red");
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct ReadView {
    pub(crate) published: Arc<Published>,
    pub(crate) view: View,
}

impl Rows for View {
    fn row(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.get(KEY, key)?)
    }

    fn rows(&self, keys: &[RowKeyBytes]) -> Result<Vec<Option<Bytes>>> {
        Ok(self.get_many(KEY, keys)?)
    }
}

impl ReadView {
    fn query(&self) -> Query<'_> {
        Query {
            index: &self.published.index,
            rows: &self.view,
            revision: self.published.revision,
            compacted: self.published.compacted,
        }
    }

    /// The pair of `key` just before main revision `main`, where it is not compacted away.
    pub(crate) fn previous(&self, key: &[u8], main: i64) -> Result<Option<Bytes>> {
        let at = main - 1;
        if at < self.published.compacted {
            return Ok(None);
        }
        match self.published.index.get(key, at) {
            Some(found) => Ok(Some(load(&self.view, found.revision)?)),
            None => Ok(None),
        }
    }

    /// The revision of this view.
    pub fn revision(&self) -> i64 {
        self.published.revision
    }

    /// The newest compaction this view knows, -1 for none.
    pub fn compact_revision(&self) -> i64 {
        self.published.compacted
    }

    /// The newest version of a key, `None` when there is no such key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.query().get(key.as_ref(), 0)
    }

    /// The version of a key that was the newest at `revision`. [`Error::Compacted`](crate::Error::Compacted)
    /// and [`Error::FutureRevision`](crate::Error::FutureRevision) as for [`range`](Self::range).
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::Store;
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// for value in ["red", "green"] {
    ///     let mut txn = store.write();
    ///     txn.put("color".into(), value.into(), 0)?;
    ///     txn.end();
    /// }
    /// let view = store.read();
    /// let before = view.get_at("color", view.revision() - 1)?;
    /// assert_eq!(before.map(|pair| pair.value), Some("red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn get_at(&self, key: impl AsRef<[u8]>, revision: i64) -> Result<Option<Pair>> {
        self.query().get(key.as_ref(), revision)
    }

    /// Reads a range. [`Error::Compacted`](crate::Error::Compacted) below the compaction revision,
    /// [`Error::FutureRevision`](crate::Error::FutureRevision) above the view's.
    pub fn range(&self, options: &RangeOptions) -> Result<RangeResult> {
        Error::heard(&self.view, self.query().range(options))
    }

    /// Whether a comparison holds for every key of a range, given in the notation of [`RangeOptions::end`]. If the range
    /// has no keys, the field counts as 0, as in etcd's transactions. No rows are read.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::Store;
    /// use std::cmp::Ordering;
    /// use varve_mvcc::{Comparison, KeyField};
    ///
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// let unchanged = Comparison::new(KeyField::ModRevision, Ordering::is_le, store.revision());
    /// assert!(store.read().compare(b"/a/", b"/a0", &unchanged));
    /// let mut txn = store.write();
    /// txn.put("/a/1".into(), "x".into(), 0)?;
    /// txn.end();
    /// assert!(!store.read().compare(b"/a/", b"/a0", &unchanged));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> bool {
        self.query().compare(key, end, comparison)
    }

    /// The first half of [`range`](Self::range): which rows, how many, whether more. With
    /// [`load`](Self::load) a long answer can be streamed instead of built. 16 bytes per row.
    /// Errors: as for [`range`](Self::range).
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::Store;
    /// use varve_mvcc::{Pair, RangeOptions};
    ///
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// # let mut txn = store.write();
    /// # txn.put("/a/1".into(), "x".into(), 0)?;
    /// # txn.put("/a/2".into(), "y".into(), 0)?;
    /// # txn.end();
    /// let view = store.read();
    /// let located = view.locate(&RangeOptions::prefix("/a/"))?;
    /// let mut bytes = 0;
    /// for revision in located.revisions {
    ///     bytes += Pair::decode(&view.load(revision, false)?)?.value.len(); // one pair in memory at a time
    /// }
    /// assert_eq!(bytes, 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn locate(&self, options: &RangeOptions) -> Result<Located> {
        Error::heard(&self.view, self.query().locate(options))
    }

    /// Bytes that the pairs of a range take as a repeated field of a message: each with a tag of one byte and its own
    /// length before it. The index knows it, however long the range is: nothing is read.
    ///
    /// `None` where only reading tells: for a single key, a past revision, filters, keys without values, a limit in any
    /// other order than that of the keys, and if pairs were overwritten since the view was taken. Errors: as for
    /// [`range`](Self::range).
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::{RangeOptions, Store};
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// # let mut txn = store.write();
    /// # txn.put("/a/1".into(), "x".into(), 0)?;
    /// # txn.end();
    /// let view = store.read();
    /// let all = RangeOptions::prefix("/a/");
    /// let pair = &view.range(&all)?.kvs[0];
    /// assert_eq!(view.answer_bytes(&all)?, Some(1 + 1 + pair.len() as u64));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn answer_bytes(&self, options: &RangeOptions) -> Result<Option<u64>> {
        self.query().answer_bytes(options)
    }

    /// Calls `f` with the encoded `mvccpb.KeyValue` of each of several located rows, in their order.
    /// Cheaper than one after the other beside a writer.
    pub fn load_each(
        &self,
        revisions: &[Revision],
        keys_only: bool,
        f: &mut dyn FnMut(Bytes),
    ) -> Result<()> {
        Error::heard(&self.view, self.query().load_each(revisions, keys_only, f))
    }

    /// The encoded `mvccpb.KeyValue` of a located row.
    pub fn load(&self, revision: Revision, keys_only: bool) -> Result<Bytes> {
        Error::heard(&self.view, self.query().load(revision, keys_only))
    }

    /// A value of any bucket, as of the same moment.
    pub fn get_raw(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.view.get(bucket, key)?)
    }

    /// The backend's view behind this one, to scan other buckets.
    pub fn backend_view(&self) -> &View {
        &self.view
    }
}
