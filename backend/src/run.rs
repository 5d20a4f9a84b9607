//! Many rows in one buffer.
//!
//! A packed row costs 8 bytes in addition to its key and value, and no allocation. The open batch, the frozen batch
//! and the [`Batch`](crate::Batch) of the commit all share the same buffer.
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use crate::op::Op;

/// The offsets at which a row's key and value end.
type Ends = (u32, u32);

/// Memory that a packed row uses in addition to its key and value.
pub(crate) const BYTES_PER_PACKED_ROW: usize = size_of::<Ends>();

/// Rows with ascending keys, packed into one buffer, for [`Guard::put_run`](crate::Guard::put_run) and
/// [`Guard::delete_run`](crate::Guard::delete_run).
///
/// ```
/// use std::sync::Arc;
/// use varve_backend::{Backend, BackendOptions, Bucket, MemoryEngine, Run};
///
/// const COLORS: Bucket = Bucket::new("colors");
/// let backend = Backend::open(Arc::new(MemoryEngine::new()), BackendOptions::default())?;
/// let mut run = Run::with_capacity(2, 17);
/// run.push(b"grass", b"green");
/// run.push(b"sky", b"blue");
/// backend.begin().put_run(COLORS, run);
/// assert_eq!(backend.view().get(COLORS, b"sky")?, Some("blue".into()));
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Run {
    /// Buffers that ended at a key out of order, or at the limit of their offsets.
    closed: Vec<Buffer>,
    open: Buffer,
}

#[derive(Clone, Debug, Default)]
struct Buffer {
    data: Vec<u8>,
    ends: Vec<Ends>,
}

/// Where a row's key and value are in its buffer.
fn spans(ends: &[Ends], row: usize) -> (Range<usize>, Range<usize>) {
    let start = row.checked_sub(1).map_or(0, |before| ends[before].1);
    let (key_end, end) = (ends[row].0 as usize, ends[row].1 as usize);
    (start as usize..key_end, key_end..end)
}

impl Run {
    /// An empty run with capacity for `rows` rows whose keys and values total `bytes`. It grows as needed.
    pub fn with_capacity(rows: usize, bytes: usize) -> Self {
        Self {
            closed: Vec::new(),
            open: Buffer {
                data: Vec::with_capacity(bytes),
                ends: Vec::with_capacity(rows),
            },
        }
    }

    /// Appends a row. Its key should be greater than the previous one: any other order is correct, but slow.
    ///
    /// # Panics
    /// If this key and value total 4 GiB or more.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        let Buffer { data, ends } = &self.open;
        if let Some(last) = ends.len().checked_sub(1)
            && (data[spans(ends, last).0] >= *key
                || u32::try_from(data.len() + key.len() + value.len()).is_err())
        {
            self.closed.push(std::mem::take(&mut self.open));
        }
        let Buffer { data, ends } = &mut self.open;
        let mut append = |bytes: &[u8]| {
            data.extend_from_slice(bytes);
            u32::try_from(data.len()).expect("a row must be smaller than 4 GiB")
        };
        ends.push((append(key), append(value)));
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        let closed: usize = self.closed.iter().map(|buffer| buffer.ends.len()).sum();
        closed + self.open.ends.len()
    }

    /// Whether the run has no rows.
    pub fn is_empty(&self) -> bool {
        self.open.ends.is_empty()
    }

    /// The rows as puts or as deletes, in the order in which they apply.
    pub(crate) fn pack(self, deletes: bool) -> impl Iterator<Item = Packed> {
        let buffers = self.closed.into_iter().chain([self.open]);
        buffers
            .filter(|buffer| !buffer.ends.is_empty())
            .map(move |buffer| Packed {
                data: buffer.data.into_boxed_slice().into(),
                ends: buffer.ends.into_boxed_slice(),
                deletes,
            })
    }
}

/// One or more immutable rows with strictly ascending keys: all puts, or all deletes.
#[derive(Debug)]
pub(crate) struct Packed {
    data: Bytes,
    ends: Box<[Ends]>,
    pub(crate) deletes: bool,
}

impl Packed {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of the keys, and of the values that are put.
    pub(crate) fn bytes(&self) -> usize {
        if self.deletes {
            (0..self.len()).map(|row| self.key(row).len()).sum()
        } else {
            self.data.len()
        }
    }

    fn key(&self, row: usize) -> &[u8] {
        &self.data[spans(&self.ends, row).0]
    }

    pub(crate) fn first(&self) -> &[u8] {
        self.key(0)
    }

    pub(crate) fn last(&self) -> &[u8] {
        self.key(self.len() - 1)
    }

    /// A row's key and value; no value for a delete.
    pub(crate) fn row(&self, row: usize) -> (&[u8], Option<&[u8]>) {
        let (key, value) = spans(&self.ends, row);
        (&self.data[key], (!self.deletes).then(|| &self.data[value]))
    }

    /// A row's operation. Its value keeps the buffer alive.
    pub(crate) fn op(&self, row: usize) -> Op {
        if self.deletes {
            Op::Delete
        } else {
            Op::Put(self.data.slice(spans(&self.ends, row).1))
        }
    }

    /// A row as an individual operation.
    pub(crate) fn unpack(&self, row: usize) -> (Bytes, Op) {
        (self.data.slice(spans(&self.ends, row).0), self.op(row))
    }

    /// The number of leading rows whose keys satisfy `is_before`.
    fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        partition_point(self.len(), |row| is_before(self.key(row)))
    }
}

/// The first index below `len` that does not satisfy `is_before`, or `len`.
pub(crate) fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// Packed rows with disjoint key ranges, in key order, each with a tag.
#[derive(Debug)]
pub(crate) struct Runs<T>(Vec<(Arc<Packed>, T)>);

impl<T> Default for Runs<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Runs<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Packed>> {
        self.0.iter().map(|(run, _)| run)
    }

    /// The index of the first run that ends at or after `key`.
    fn seek(&self, key: &[u8]) -> usize {
        // Most keys are newer than every run.
        if self.0.last().is_none_or(|(run, _)| run.last() < key) {
            return self.0.len();
        }
        self.0.partition_point(|(run, _)| run.last() < key)
    }

    /// Adds a run, unless its key range overlaps another's. Returns whether it was added.
    pub(crate) fn try_insert(&mut self, run: &Arc<Packed>, tag: T) -> bool {
        let at = self.seek(run.first());
        let next = self.0.get(at);
        let fits = next.is_none_or(|(next, _)| run.last() < next.first());
        if fits {
            self.0.insert(at, (Arc::clone(run), tag));
        }
        fits
    }

    /// Removes the run whose key range contains `key`.
    pub(crate) fn take_around(&mut self, key: &[u8]) -> Option<Arc<Packed>> {
        let at = self.seek(key);
        let contains = self.0.get(at)?.0.first() <= key;
        contains.then(|| self.0.remove(at).0)
    }

    /// The run that has `key`, its tag, and the key's row.
    pub(crate) fn get(&self, key: &[u8]) -> Option<(&Packed, &T, usize)> {
        let (run, tag) = self.0.get(self.seek(key))?;
        if key < run.first() {
            return None;
        }
        let row = run.partition_point(|other| other < key);
        (run.key(row) == key).then_some((&**run, tag, row))
    }

    /// Each run whose key range overlaps the bounds, its tag, and its rows within the bounds.
    pub(crate) fn range(
        &self,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&Packed, &T, Range<usize>)> {
        let before_start = move |key: &[u8]| match start {
            Bound::Included(start) => key < start,
            Bound::Excluded(start) => key <= start,
            Bound::Unbounded => false,
        };
        let before_end = move |key: &[u8]| match end {
            Bound::Included(end) => key <= end,
            Bound::Excluded(end) => key < end,
            Bound::Unbounded => true,
        };
        let from = self.0.partition_point(|(run, _)| before_start(run.last()));
        let to = self.0.partition_point(|(run, _)| before_end(run.first()));
        self.0[from..to.max(from)].iter().map(move |(run, tag)| {
            let rows = run.partition_point(before_start)..run.partition_point(before_end);
            (&**run, tag, rows)
        })
    }
}
