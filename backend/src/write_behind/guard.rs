//! The writer's handle.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::{Published, Shared, View, Writer};
use crate::stamp::DeferredStamp;
use crate::{Bucket, Direction, ErrorKind, KeyRange, Op, Result, Run, Stamp};

/// Exclusive write access to a [`Backend`](super::Backend). When the guard is ended or dropped, its
/// operations become visible to new views atomically. They reach the engine in one commit.
pub struct Guard<'a> {
    shared: &'a Shared,
    writer: MutexGuard<'a, Writer>,
    published: Arc<Published>,
    seq: u64,
    ops_before: usize,
    dirty: bool,
}

impl std::fmt::Debug for Guard<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Guard")
            .field("seq", &self.seq)
            .finish_non_exhaustive()
    }
}

impl<'a> Guard<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        let writer = shared.writer.lock();
        let (published, seq) = {
            let published = shared.published.read();
            (Arc::clone(&published.0), published.1)
        };
        let ops_before = writer.ops;
        Self {
            shared,
            writer,
            published,
            seq: seq + 1,
            ops_before,
            dirty: false,
        }
    }

    /// Checks that this guard's writes can still be committed.
    ///
    /// The write methods are infallible: on a closed or failed backend their effect stays in memory, and only
    /// [`force_commit`](super::Backend::force_commit) and [`close`](super::Backend::close) report it.
    ///
    /// # Errors
    /// [`ErrorKind::Closed`], or the error that made the backend fail.
    pub fn check_writable(&self) -> Result<()> {
        match &self.shared.queue.lock().failure {
            Some(error) => Err(error.clone()),
            None if self.writer.closed => Err(ErrorKind::Closed.into()),
            None => Ok(()),
        }
    }

    /// Whether this guard has written anything.
    pub fn has_writes(&self) -> bool {
        self.dirty
    }

    fn count(&mut self, bytes: usize) {
        self.dirty = true;
        self.writer.ops += 1;
        self.writer.bytes += bytes;
    }

    /// Sets a key's value, and creates the bucket if it is missing.
    pub fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.count(key.len() + value.len());
        self.published.layers[0].write(bucket, key, Op::Put(value), self.seq);
    }

    /// Equivalent to one [`put`](Self::put) for each row of the run, but the rows are not copied or indexed. That needs
    /// a key range in which the open batch has no other operation.
    pub fn put_run(&mut self, bucket: Bucket, run: Run) {
        self.write_run(bucket, run, false);
    }

    /// Like [`put_run`](Self::put_run), but [deletes](Self::delete) the keys of the run. Its values are ignored.
    pub fn delete_run(&mut self, bucket: Bucket, run: Run) {
        self.write_run(bucket, run, true);
    }

    fn write_run(&mut self, bucket: Bucket, run: Run, deletes: bool) {
        for run in run.pack(deletes) {
            let rows = run.len();
            self.dirty = true;
            self.writer.ops += rows;
            self.writer.bytes += run.bytes();
            if self.published.layers[0].write_run(bucket, Arc::new(run), self.seq) {
                self.writer.packed += rows;
            }
        }
    }

    /// Deletes a key.
    pub fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.count(key.len());
        self.published.layers[0].write(bucket, key, Op::Delete, self.seq);
    }

    /// Like [`put`](Self::put), for a frequently overwritten key such as the consistent index.
    ///
    /// The open batch stores only the latest value, and counts it once towards the batch limit. A
    /// view created after the batch's first write of this key therefore also sees the batch's later
    /// values.
    pub fn put_latest(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        let bytes = key.len() + value.len();
        if self.published.layers[0].write_latest(bucket, key, Op::Put(value), self.seq) {
            self.count(bytes);
        }
        self.dirty = true;
    }

    /// Creates a bucket if it does not exist.
    pub fn create_bucket(&mut self, bucket: Bucket) {
        self.count(bucket.as_bytes().len());
        self.published.layers[0].create_bucket(bucket, self.seq);
    }

    /// A view that includes the operations of this guard so far (and, unlike other views, later ones).
    fn own_view(&self) -> View {
        View::new(Arc::clone(&self.published), self.seq)
    }

    /// Returns a key's value, including this guard's writes.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.own_view().get(bucket, key)
    }

    /// Like [`View::get_many`], including this guard's writes.
    #[doc(hidden)]
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
    ) -> Result<Vec<Option<Bytes>>> {
        self.own_view().get_many(bucket, keys)
    }

    /// Scans a range, including this guard's writes.
    pub fn scan(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let view = self.own_view();
        let mut scan = view.scan(bucket, range, direction)?;
        let mut pairs = Vec::new();
        while let Some(pair) = scan.next()? {
            pairs.push(pair);
        }
        Ok(pairs)
    }

    /// Tags all writes up to and including this guard's with a number, such as the Raft index. Tags
    /// must not decrease. [`durable_tag`](super::Backend::durable_tag) returns the tag once those
    /// writes are durable.
    pub fn set_tag(&mut self, tag: u64) {
        self.writer.tag = self.writer.tag.max(tag);
    }

    /// Replaces the store's [`Stamp`] in the commit that has this guard's writes. The open batch keeps only the latest one,
    /// and counts it once towards the batch limit.
    pub fn set_stamp(&mut self, stamp: Stamp) {
        self.defer_stamp(stamp, Bytes::new(), |stamp, _| stamp);
    }

    /// Like [`set_stamp`](Self::set_stamp), for a stamp that is expensive to compute. The committer calls
    /// `finish(seed, &payload)` only for the last one of each commit.
    pub fn defer_stamp(&mut self, seed: Stamp, payload: Bytes, finish: fn(Stamp, &[u8]) -> Stamp) {
        let stamp = DeferredStamp {
            seed,
            payload,
            finish,
        };
        if self.writer.stamp.replace(stamp).is_none() {
            self.count(Stamp::MAX_LEN);
        }
    }

    /// Appends `trailer` to the stamp of this commit and of all later ones, so that a second layer can mark the store.
    /// [`Stamp::split_trailer`] reads it. A stamp of over 40 bytes leaves no room for it.
    pub fn set_stamp_trailer(&mut self, trailer: [u8; 16]) {
        if self.writer.trailer.replace(trailer).is_none() {
            self.count(Stamp::MAX_LEN);
        }
    }

    /// Publishes the writes and releases the guard. Equivalent to dropping it.
    pub fn end(self) {}
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        if self.dirty {
            #[cfg(feature = "failpoints")]
            fail::fail_point!("beforeWritebackBuf");
            self.shared.published.write().1 = self.seq;
            #[cfg(feature = "failpoints")]
            fail::fail_point!("afterWritebackBuf");
        }
        let options = &self.shared.options;
        if self.writer.ops >= options.batch_limit || self.writer.bytes >= options.batch_bytes {
            self.shared.freeze(&mut self.writer);
            self.shared.wake.notify_one();
        } else if self.ops_before == 0 && self.writer.ops > 0 {
            self.shared.queue.lock().deadline = Some(Instant::now() + options.batch_interval);
            self.shared.wake.notify_one();
        } else if self.writer.ops == 0 && self.writer.tag > self.writer.frozen_tag {
            self.tag_without_operations();
        }
    }
}

impl Guard<'_> {
    /// A tag without operations is durable as soon as everything before it is.
    fn tag_without_operations(&mut self) {
        let mut queue = self.shared.queue.lock();
        let failed = queue.failure.is_some();
        match queue.frozen.last_mut() {
            Some(last) => last.tag = last.tag.max(self.writer.tag),
            None if !failed => {
                self.shared
                    .durable_tag
                    .store(self.writer.tag, Ordering::Release);
            }
            None => return,
        }
        self.writer.frozen_tag = self.writer.tag;
    }
}
