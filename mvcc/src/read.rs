//! Reading: an immutable picture of the store.
//!
//! Taken and used on any thread; holds no lock.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::{Bucket, View};

use crate::compare::Comparison;
use crate::error::{Error, Result};
use crate::index::{IndexView, Loaded, Pager, Unreadable};
use crate::pair::Pair;
use crate::query::Query;
use crate::range::{Located, RangeOptions, RangeResult};
use crate::rebuild::rebuild;
use crate::revision::{Revision, RowKeyBytes};
use crate::rows::Rows;
use crate::schema::KEY;

/// What the last ended transaction left, published as one.
#[derive(Debug)]
pub(crate) struct Published {
    pub index: IndexView,
    pub revision: i64,
    pub compacted: i64,
    /// How often the whole content was replaced before.
    pub epoch: u64,
    /// Replaces `index` for the readers that find it unreadable.
    pub rebuilt: Mutex<Option<Arc<IndexView>>>,
}

/// A snapshot of the store at one revision. Later compactions do not affect it.
///
/// It pins its data in memory and in the engine until it is dropped.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::store::{RangeOptions, Store};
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
    /// Runs `read` on the index. If a node is unreadable, it runs again on an index that is rebuilt from this view's rows.
    #[inline]
    pub(crate) fn with_index<T>(&self, mut read: impl FnMut(&IndexView) -> Loaded<T>) -> Result<T> {
        let mut rebuilt = None;
        loop {
            match read(rebuilt.as_deref().unwrap_or(&self.published.index)) {
                Ok(found) => return Ok(found),
                Err(Unreadable) => rebuilt = Some(self.rebuilt_index()?),
            }
        }
    }

    /// The first one uses a temporary file. If that fails too, the second one stays in memory.
    #[cold]
    fn rebuilt_index(&self) -> Result<Arc<IndexView>> {
        let mut rebuilt = self.published.rebuilt.lock();
        let pager = match &*rebuilt {
            Some(index) if !index.is_broken() => return Ok(Arc::clone(index)),
            Some(_) => Pager::new(None, None),
            None => self.published.index.pager().temporary(),
        };
        let replayed = rebuild(&self.view, &pager, self.published.revision, None);
        let index = Arc::new(Error::heard(&self.view, replayed)?.index.view());
        Ok(Arc::clone(rebuilt.insert(index)))
    }

    /// Like [`with_index`](Self::with_index), for a query that also reads rows.
    #[inline]
    fn ask<T>(&self, ask: impl Fn(Query<'_>) -> Result<T>) -> Result<T> {
        self.with_index(|index| {
            match ask(Query {
                index,
                ..self.query()
            }) {
                Err(error) if index.is_broken() && error.is_corruption() => Err(Unreadable),
                answer => Ok(answer),
            }
        })?
    }

    fn query(&self) -> Query<'_> {
        Query {
            index: &self.published.index,
            rows: &self.view,
            revision: self.published.revision,
            compacted: self.published.compacted,
        }
    }

    /// The revision of this view.
    pub fn revision(&self) -> i64 {
        self.published.revision
    }

    /// This view's compaction revision, or -1 if there is none.
    pub fn compact_revision(&self) -> i64 {
        self.published.compacted
    }

    /// The newest version of a key, `None` when there is no such key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.get_at(key, 0)
    }

    /// Returns a key's version as of `revision`. Fails like [`range`](Self::range).
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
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
        self.ask(|query| query.get(key.as_ref(), revision))
    }

    /// Reads a range.
    ///
    /// # Errors
    /// [`Error::Compacted`](crate::Error::Compacted) if the requested revision is below the
    /// compaction revision, and [`Error::FutureRevision`](crate::Error::FutureRevision) if it is
    /// above the view's revision.
    pub fn range(&self, options: &RangeOptions) -> Result<RangeResult> {
        Error::heard(&self.view, self.ask(|query| query.range(options)))
    }

    /// Whether a comparison holds for every key of a range, given in the notation of [`RangeOptions::end`]. If the range
    /// has no keys, the field counts as 0, as in etcd's transactions. No rows are read.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// use std::cmp::Ordering;
    /// use varve_mvcc::store::{Comparison, KeyField};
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

    /// Finds the rows that [`range`](Self::range) would return, using 16 bytes per row. Pass them
    /// to [`load`](Self::load) to stream a large response. Fails like `range`.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// use varve_mvcc::Pair;
    /// use varve_mvcc::store::RangeOptions;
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
        Error::heard(&self.view, self.ask(|query| query.locate(options)))
    }

    /// Returns the encoded size of a range's key-value pairs as a repeated protobuf field,
    /// including each one-byte tag and length prefix. It uses only the index, and reads no rows.
    ///
    /// Returns `None` for a single key, a past revision, filters, a keys-only request, a limit in
    /// any order but key order, or if keys were overwritten after the view was created. Fails like
    /// [`range`](Self::range).
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::{RangeOptions, Store};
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
        self.ask(|query| query.answer_bytes(options))
    }

    /// Calls `f` with the encoded `mvccpb.KeyValue` of each located row, in order. With a
    /// concurrent writer, this is cheaper than repeated calls to [`load`](Self::load).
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

    /// Reads a value from any bucket in this snapshot.
    pub fn get_raw(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.view.get(bucket, key)?)
    }

    /// The underlying backend view, for scanning other buckets.
    pub fn backend_view(&self) -> &View {
        &self.view
    }
}
