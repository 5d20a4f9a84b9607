//! The operations of one commit.
//!
//! Built by the committer thread of [`Backend`](crate::Backend) or by hand (tools, tests); read by
//! engines. Operations are kept sorted by bucket and key, and the last one on a key wins, so an engine
//! can apply a batch in one pass.
//!
//! # Invariants
//! No individual operation lies in the key range of a packed run. A run that would break this is unpacked.
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::op::Op;
use crate::ordered::OrderedMap;
use crate::puts::Puts;
use crate::run::{Packed, Runs};
use crate::{Bucket, Stamp};

#[cfg(test)]
mod tests;

/// The operations of one commit.
///
/// ```
/// use varve_backend::{Batch, Bucket, Engine, MemoryEngine};
///
/// const COLORS: Bucket = Bucket::new("colors");
/// let engine = MemoryEngine::new();
/// let mut batch = Batch::new();
/// batch.put(COLORS, "sky".into(), "blue".into());
/// batch.put(COLORS, "sky".into(), "black".into()); // the last one wins
/// batch.delete(COLORS, "grass".into()); // no error if it is missing
/// engine.commit(&batch)?;
/// assert_eq!(engine.snapshot()?.get(COLORS, b"sky")?, Some("black".into()));
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Debug, Default)]
pub struct Batch {
    buckets: Vec<BucketOps>,
    /// The bucket of the operation before: mostly that of the next one too.
    last: usize,
    bytes: usize,
    /// An operation has a key or a value of an impossible length.
    unfit: bool,
    stamp: Option<Stamp>,
}

#[derive(Debug)]
struct BucketOps {
    bucket: Bucket,
    removes: bool,
    creates: bool,
    /// `ops` has or had a delete.
    deletes: bool,
    ops: OrderedMap<Op>,
    runs: Runs<()>,
    /// `ops` and `runs` merged, once an engine has asked for owned keys and values.
    unpacked: OnceLock<Vec<(Bytes, Op)>>,
}

fn cost(value: Option<&[u8]>) -> usize {
    value.map_or(0, <[u8]>::len)
}

impl BucketOps {
    fn len(&self) -> usize {
        self.ops.len() + self.runs.iter().map(|run| run.len()).sum::<usize>()
    }

    /// The individual operations and the rows of the runs, in key order.
    fn merged<'a, T>(
        &'a self,
        individual: impl Fn(&'a Bytes, &'a Op) -> T,
        packed: impl Fn(&'a Packed, usize) -> T,
    ) -> impl Iterator<Item = T> {
        let mut ops = self.ops.iter().peekable();
        let mut runs = self.runs.iter().peekable();
        let mut row = 0;
        std::iter::from_fn(move || {
            let Some(&run) = runs.peek() else {
                return ops.next().map(|(key, op)| individual(key, op));
            };
            if row == 0
                && let Some((key, op)) = ops.next_if(|(key, _)| key[..] < *run.first())
            {
                return Some(individual(key, op));
            }
            let item = packed(run, row);
            row += 1;
            if row == run.len() {
                runs.next();
                row = 0;
            }
            Some(item)
        })
    }

    fn rows(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.merged(|key, op| (&key[..], op.value()), Packed::row)
    }

    fn unpacked(&self) -> &[(Bytes, Op)] {
        self.unpacked.get_or_init(|| {
            let mut all = Vec::with_capacity(self.len());
            all.extend(self.merged(|key, op| (key.clone(), op.clone()), Packed::unpack));
            all
        })
    }

    /// Records an operation, and returns the cost of the one it replaces.
    fn set(&mut self, key: Bytes, op: Op) -> Option<usize> {
        match op {
            Op::Put(_) => self.creates = true,
            Op::Delete => self.deletes = true,
        }
        let mut replaced = None;
        let replace = |old: &mut Op, op| {
            replaced = Some(cost(old.value()));
            *old = op;
        };
        self.ops.upsert(key, op, replace, |op| op);
        replaced
    }
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    fn slot(&mut self, bucket: Bucket) -> &mut BucketOps {
        let is_last = |b: &BucketOps| std::ptr::eq(b.bucket.name(), bucket.name());
        if !self.buckets.get(self.last).is_some_and(is_last) {
            self.last = self.place(bucket);
        }
        let slot = &mut self.buckets[self.last];
        slot.unpacked.take();
        slot
    }

    /// Where a bucket stands, or is put.
    fn place(&mut self, bucket: Bucket) -> usize {
        match self.buckets.binary_search_by(|b| b.bucket.cmp(&bucket)) {
            Ok(i) => i,
            Err(i) => {
                let fresh = BucketOps {
                    bucket,
                    removes: false,
                    creates: false,
                    deletes: false,
                    ops: OrderedMap::default(),
                    runs: Runs::default(),
                    unpacked: OnceLock::new(),
                };
                self.buckets.insert(i, fresh);
                i
            }
        }
    }

    fn find(&self, bucket: Bucket) -> Option<&BucketOps> {
        let at = self
            .buckets
            .binary_search_by(|b| b.bucket.cmp(&bucket))
            .ok()?;
        Some(&self.buckets[at])
    }

    /// Creates a bucket if it does not exist.
    pub fn create_bucket(&mut self, bucket: Bucket) {
        self.slot(bucket).creates = true;
    }

    /// Deletes a bucket and its contents, including earlier operations in this batch. Later
    /// operations on it start from an empty bucket.
    pub fn delete_bucket(&mut self, bucket: Bucket) {
        let slot = self.slot(bucket);
        slot.removes = true;
        slot.creates = false;
        let freed: usize = slot.rows().map(|(k, value)| k.len() + cost(value)).sum();
        slot.ops.clear();
        slot.runs = Runs::default();
        self.bytes -= freed;
    }

    /// Sets a key's value, and creates the bucket if it is missing.
    pub fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.push(bucket, key, Op::Put(value));
    }

    /// Deletes a key. A missing key is not an error, and no bucket is created.
    pub fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.push(bucket, key, Op::Delete);
    }

    /// Replaces the store's stamp in this commit.
    pub fn set_stamp(&mut self, stamp: Stamp) {
        self.stamp = Some(stamp);
    }

    /// The new stamp. Without one, the commit keeps the store's.
    pub fn stamp(&self) -> Option<Stamp> {
        self.stamp
    }

    fn push(&mut self, bucket: Bucket, key: Bytes, op: Op) {
        let (key_len, added) = (key.len(), cost(op.value()));
        self.unfit |= !fits((&key, op.value()));
        let slot = self.slot(bucket);
        if let Some(run) = slot.runs.take_around(&key) {
            for (key, op) in (0..run.len()).map(|row| run.unpack(row)) {
                slot.set(key, op);
            }
        }
        self.bytes = match slot.set(key, op) {
            Some(replaced) => self.bytes + added - replaced,
            None => self.bytes + added + key_len,
        };
    }

    /// Adds the rows of a run, without copying them unless other operations lie in its key range.
    pub(crate) fn push_run(&mut self, bucket: Bucket, run: &Arc<Packed>) {
        let slot = self.slot(bucket);
        if !slot.ops.has_between(run.first(), run.last()) && slot.runs.try_insert(run, ()) {
            slot.creates |= !run.deletes;
            self.bytes += run.bytes();
            self.unfit |= !(0..run.len()).all(|row| fits(run.row(row)));
            return;
        }
        for (key, op) in (0..run.len()).map(|row| run.unpack(row)) {
            self.push(bucket, key, op);
        }
    }

    /// The buckets this batch touches, in order of their names.
    pub fn buckets(&self) -> impl Iterator<Item = Bucket> {
        self.buckets.iter().map(|b| b.bucket)
    }

    /// Whether the bucket must be deleted before its operations are applied.
    pub fn removes(&self, bucket: Bucket) -> bool {
        self.find(bucket).is_some_and(|b| b.removes)
    }

    /// Whether the bucket must exist afterwards.
    pub fn creates(&self, bucket: Bucket) -> bool {
        self.find(bucket).is_some_and(|b| b.creates)
    }

    /// The operations on one bucket in key order, one per key.
    ///
    /// If the batch has packed [`Run`](crate::Run)s, the first call allocates 64 bytes per operation. An engine that
    /// copies keys and values should use [`rows`](Self::rows).
    pub fn ops(&self, bucket: Bucket) -> impl Iterator<Item = (&Bytes, &Op)> {
        let found = self.find(bucket);
        let plain = found.filter(|b| b.runs.is_empty());
        let unpacked = found.filter(|b| !b.runs.is_empty());
        let unpacked = unpacked.into_iter().flat_map(BucketOps::unpacked);
        let plain = plain.into_iter().flat_map(|b| b.ops.iter());
        plain.chain(unpacked.map(|(key, op)| (key, op)))
    }

    /// The same operations as borrowed keys and values, without allocating. A delete has no value.
    pub fn rows(&self, bucket: Bucket) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.find(bucket).into_iter().flat_map(BucketOps::rows)
    }

    /// Returns [`ops`](Self::ops) as one slice, if they are all puts and were added in ascending
    /// key order.
    pub fn ascending_puts(&self, bucket: Bucket) -> Option<&[(Bytes, Op)]> {
        let b = self.find(bucket).filter(|b| !b.deletes)?;
        let ops = b.ops.as_run()?;
        if b.runs.is_empty() {
            return Some(ops);
        }
        b.runs.iter().all(|run| !run.deletes).then(|| b.unpacked())
    }

    /// A suffix of [`rows`](Self::rows) that consists of puts, for engines with a fast path for appends.
    ///
    /// If the operations outside of packed runs are puts that arrived in ascending order, this is everything after the
    /// last deleted key. Otherwise it is empty.
    pub fn trailing_puts(&self, bucket: Bucket) -> Puts<'_> {
        let found = self.find(bucket).filter(|b| !b.deletes);
        let puts = found.and_then(|b| Some(Puts::new(b.ops.as_run()?, &b.runs)));
        puts.unwrap_or_default()
    }

    /// Reserves capacity for `operations` operations with ascending keys on a bucket. This only
    /// avoids reallocation.
    pub fn reserve(&mut self, bucket: Bucket, operations: usize) {
        self.slot(bucket).ops.reserve(operations);
    }

    /// Number of keys of one bucket with an operation.
    pub fn ops_len(&self, bucket: Bucket) -> usize {
        self.find(bucket).map_or(0, BucketOps::len)
    }

    /// Number of keys with an operation, over all buckets.
    pub fn len(&self) -> usize {
        self.buckets.iter().map(BucketOps::len).sum()
    }

    /// Whether committing this batch changes nothing.
    pub fn is_empty(&self) -> bool {
        let is_empty =
            |b: &BucketOps| !b.creates && !b.removes && b.ops.is_empty() && b.runs.is_empty();
        self.stamp.is_none() && self.buckets.iter().all(is_empty)
    }

    /// The total size of all keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Checks the size limits. Engines must call this before they write anything.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if a bucket name or key is empty or longer
    /// than [`MAX_KEY_LEN`](crate::MAX_KEY_LEN), or a value is longer than
    /// [`MAX_VALUE_LEN`](crate::MAX_VALUE_LEN).
    pub fn validate(&self) -> crate::Result<()> {
        for b in &self.buckets {
            check_key("bucket name", b.bucket.as_bytes())?;
            if !self.unfit {
                continue;
            }
            for (key, value) in b.rows() {
                check_key("key", key)?;
                if cost(value) > crate::MAX_VALUE_LEN {
                    return Err(crate::Error::invalid(format!(
                        "value of {} bytes in bucket {} exceeds the limit of {} bytes",
                        cost(value),
                        b.bucket,
                        crate::MAX_VALUE_LEN
                    )));
                }
            }
        }
        Ok(())
    }
}

fn fits((key, value): (&[u8], Option<&[u8]>)) -> bool {
    fits_key(key) && cost(value) <= crate::MAX_VALUE_LEN
}

fn fits_key(key: &[u8]) -> bool {
    (1..=crate::MAX_KEY_LEN).contains(&key.len())
}

fn check_key(what: &str, key: &[u8]) -> crate::Result<()> {
    if !fits_key(key) {
        return Err(crate::Error::invalid(format!(
            "{what} of {} bytes must be 1 to {} bytes long",
            key.len(),
            crate::MAX_KEY_LEN
        )));
    }
    Ok(())
}
