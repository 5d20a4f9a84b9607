//! One commit: from a batch to blocks at the end of the log, and to the next version.
//!
//! Runs on the committer's thread under the writer's lock.
//!
//! # Commit
//! Buckets come and go; then each bucket's operations are parted: keys that are greater than all before become pairs
//! that stay where they are written, other puts go to memory and into the log for a restart, deletions of keys that
//! are there go into the log. The next version is made at the same time. One write, one sync, and it is shown.
//!
//! # Failure model
//! Readers see nothing until the sync has returned. A commit that lacks space or descriptors is truncated from the log.
//! After any other error it is unknown whether the commit is on disk; recovery keeps all of it or none.
use bytes::Bytes;
use varve_backend::{Batch, Bucket, Error, ErrorKind, Result, Stamp};
use varve_vfs::SyncAhead;

use crate::append::{Appender, max_len};
use crate::content::part::Added;
use crate::content::{Content, Edit};
use crate::format::block::{Blocks, HEADER_LEN, Kind, Place};
use crate::format::cells::CELL_BYTES;
use crate::format::gone;
use crate::format::pairs;
use crate::format::wire::{put_counted, put_u32};
use crate::log::{Head, put_stamp};
use crate::reserve::{Purpose, is_shortage};
use crate::store::{Closed, Store, Writer};
use crate::version::Buckets;

/// The body size of a block of records.
const BLOCK_BYTES: usize = CELL_BYTES - HEADER_LEN;

/// The most that a stamp's block takes, with its length and padding.
const STAMP_BYTES: u64 = (HEADER_LEN + Stamp::MAX_LEN + 8) as u64;

/// Blocks of a large commit that are written together, so that it needs no memory of its own size.
const WRITE_BYTES: usize = 256 << 10;
/// From so many bytes on a commit is synced beside its writing.
const SYNC_AHEAD_BYTES: u64 = 512 << 10;
/// A buffer that is larger is given back after a commit.
const KEEP_BUFFER: usize = 4 << 20;

/// A commit that is not written yet.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) buckets: Buckets,
    /// What is left to be written, and where.
    bytes: Vec<u8>,
    offset: u64,
    ahead: SyncAhead,
    searches: u64,
}

/// The blocks of a commit on their way to the log.
struct Output<'a> {
    log: &'a Appender,
    blocks: Blocks,
    ahead: SyncAhead,
}

impl Output<'_> {
    /// Writes the blocks if they are many.
    fn write_some(&mut self) -> Result<()> {
        let len = self.blocks.len();
        if len >= WRITE_BYTES {
            let log = self.log;
            self.blocks
                .hand_over(|bytes, offset| log.write_ahead(bytes, offset))?;
            self.ahead.wrote(&log.handle, len as u64);
        }
        Ok(())
    }
}

type Pair<'a> = (&'a [u8], &'a [u8]);

/// The operations on one bucket by what becomes of them.
#[derive(Default)]
struct Parted<'a> {
    growing: Vec<Pair<'a>>,
    loose: Vec<Pair<'a>>,
    gone: Vec<&'a [u8]>,
    edit: Edit,
}

impl Writer {
    /// Why nothing may be written, if so.
    pub(crate) fn refuse_if_unusable(&self, store: &Store) -> Result<()> {
        if store.options.read_only {
            let path = store.dir.clone();
            return Err(ErrorKind::ReadOnly { path }.into());
        }
        match &self.failure {
            Some(error) if error.is_closed() => Err(error.clone()),
            Some(first) => Err(ErrorKind::Poisoned {
                first: first.clone(),
            }
            .into()),
            None => Ok(()),
        }
    }

    /// Makes a batch durable and publishes it. The store stays usable only after a shortage.
    pub(crate) fn commit(&mut self, store: &Store, batch: &Batch) -> Result<()> {
        let result = store
            .reserve
            .spend(|| purpose(batch), || self.commit_or_undo(store, batch));
        if let Err(error) = &result {
            self.fail(error);
        }
        if self.failure.is_none() {
            store.refill_reserve();
        }
        result
    }

    fn commit_or_undo(&mut self, store: &Store, batch: &Batch) -> Result<()> {
        let result = self.prepare(store, batch).and_then(|prepared| {
            if let Some(prepared) = prepared {
                store.publish(self.write(store, prepared)?);
            }
            Ok(())
        });
        if result.as_ref().is_err_and(is_shortage)
            && let Some(log) = &mut self.log
        {
            // If only zeros are missing, the file's extension would complete the commit.
            let len = log.len;
            log.truncate()?;
            store.count_bytes(len, log.len);
        }
        result
    }

    /// Puts a commit together; `None` if it changes nothing.
    pub(crate) fn prepare(&mut self, store: &Store, batch: &Batch) -> Result<Option<Prepared>> {
        let stamp = batch.stamp().or(store.newest().buckets.stamp);
        self.make_room(store, most_bytes(batch) + stamp.map_or(0, |_| STAMP_BYTES))?;
        let Some(log) = &self.log else {
            return Ok(None);
        };
        let mut next = store.newest().buckets.clone();
        let place = Place {
            file: log.number(),
            offset: log.end,
        };
        let buffer = std::mem::take(&mut self.buffer);
        let mut out = Output {
            log,
            blocks: Blocks::new(buffer, place, log.commits + 1),
            ahead: SyncAhead::new("lsm-sync", SYNC_AHEAD_BYTES),
        };
        change_buckets(batch, &mut next, &mut self.next_bucket, &mut out.blocks);
        let mut searches = 0;
        for bucket in batch.buckets() {
            if let Some(content) = next.get_mut(bucket.as_bytes()) {
                let parted = part(batch, bucket, content)?;
                searches += parted.edit.searches();
                write(parted, content, store, &mut out)?;
            }
        }
        let Output {
            mut blocks, ahead, ..
        } = out;
        if blocks.end() == log.end && stamp == next.stamp {
            self.buffer = blocks.finish();
            return Ok(None);
        }
        // Every commit repeats it, so one without it is from a release that did not keep it up to date.
        if let Some(stamp) = stamp {
            put_stamp(&mut blocks, stamp);
        }
        next.stamp = stamp;
        let offset = blocks.offset();
        Ok(Some(Prepared {
            buckets: next,
            bytes: blocks.finish(),
            offset,
            ahead,
            searches,
        }))
    }

    /// Makes a commit durable. Returns what to show.
    pub(crate) fn write(&mut self, store: &Store, mut prepared: Prepared) -> Result<Buckets> {
        if let Some(log) = &mut self.log {
            let len = log.len;
            log.append(&prepared.bytes, prepared.offset)?;
            log.searches += prepared.searches;
            // The system tells of a failed write once: to these syncs or to the last one.
            let ahead = prepared.ahead.join();
            ahead.map_err(|e| Error::io("sync", &log.data.path, e))?;
            store.count_bytes(len, log.len);
        }
        if prepared.bytes.capacity() <= KEEP_BUFFER {
            self.buffer = prepared.bytes;
        }
        Ok(prepared.buckets)
    }

    /// Begins a new log if the commit does not fit into this one, or memory is full.
    fn make_room(&mut self, store: &Store, bytes: u64) -> Result<()> {
        let Some(log) = &self.log else { return Ok(()) };
        let is_full = log.end + bytes > log.capacity;
        let can_wait = log.end + bytes <= max_len(log.capacity);
        let newest = store.newest();
        let in_memory = newest.buckets.memory_bytes();
        let frozen = self.closed.is_some();
        if is_full || (in_memory > store.memory_limit() && !frozen && log.commits > 0) {
            match self.rotate(store, bytes) {
                // The next commit tries again.
                Err(error) if can_wait && is_shortage(&error) => {}
                rotated => rotated?,
            }
        }
        Ok(())
    }

    /// Closes the log and begins the next one, with room for `bytes`.
    pub(crate) fn rotate(&mut self, store: &Store, bytes: u64) -> Result<()> {
        let Some(log) = &self.log else { return Ok(()) };
        let head = Head {
            previous: log.number(),
            previous_commits: log.commits,
            stamp: store.newest().buckets.stamp,
            ..Head::default()
        };
        let options = &store.options;
        let capacity = options.segment_bytes.max(bytes + 4096);
        let number = store.take_number();
        let next = Appender::create(&store.fs, &store.dir, number, head, capacity, options.mmap);
        let next = next.inspect_err(|error| self.fail(error))?;
        store.count_bytes(0, next.len);
        self.closed_logs.extend(self.log.replace(next));
        let mut buckets = store.newest().buckets.clone();
        buckets.iter_mut().for_each(Content::close);
        self.closed = Some(Closed {
            buckets: buckets.clone(),
            replay_from: number,
            next_bucket: self.next_bucket,
        });
        store.publish(buckets);
        Ok(())
    }
}

/// How much of the reserve a batch may use on a full disk.
fn purpose(batch: &Batch) -> Purpose {
    let deletes =
        |bucket| batch.removes(bucket) || batch.rows(bucket).any(|(_, value)| value.is_none());
    if batch.buckets().any(deletes) {
        Purpose::Deletion
    } else {
        Purpose::Growth
    }
}

/// More bytes than the blocks of a batch can take.
fn most_bytes(batch: &Batch) -> u64 {
    let (mut names, mut buckets) = (0, 0);
    for bucket in batch.buckets() {
        names += 2 * bucket.as_bytes().len() + 32;
        buckets += 1;
    }
    let pairs = batch.bytes() + 12 * batch.len() + names;
    // Two blocks in a row hold more than one is meant to; a header and what fills up a block take less than 32.
    let blocks = 2 * pairs / BLOCK_BYTES + 4 * buckets + 2;
    (pairs + 32 * blocks) as u64
}

/// Buckets that come and go, before anything else of the batch.
fn change_buckets(batch: &Batch, next: &mut Buckets, next_id: &mut u32, blocks: &mut Blocks) {
    let mut count = 0;
    let mut record = |blocks: &mut Blocks, id: u32, name: &[u8]| {
        if count == 0 {
            blocks.begin(Kind::Buckets, 0, 0);
        }
        count += 1;
        put_u32(blocks.body(), id);
        put_counted(blocks.body(), name);
        blocks.set_count(count);
    };
    for bucket in batch.buckets() {
        let name = bucket.as_bytes();
        if batch.removes(bucket)
            && let Some(id) = next.remove(name)
        {
            record(blocks, id, &[]);
        }
        if batch.creates(bucket) && next.get(name).is_none() {
            let id = *next_id;
            *next_id += 1;
            record(blocks, id, name);
            next.insert(Bytes::from_static(name), Content::new(id));
        }
    }
}

fn part<'a>(batch: &'a Batch, bucket: Bucket, content: &mut Content) -> Result<Parted<'a>> {
    let mut parted = Parted::default();
    let appended = batch.trailing_puts(bucket).after(&content.greatest);
    let before = batch.ops_len(bucket) - appended.len();
    content.prefetch(before, batch.rows(bucket).take(before).map(|(key, _)| key));
    for (key, value) in batch.rows(bucket).take(before) {
        match value {
            Some(value) if *key > content.greatest[..] => parted.growing.push((key, value)),
            Some(value) => {
                content.put_loose(key, value, &mut parted.edit)?;
                parted.loose.push((key, value));
            }
            None => {
                if content.delete(key, &mut parted.edit)? {
                    parted.gone.push(key);
                }
            }
        }
    }
    parted.growing.extend(appended.iter());
    Ok(parted)
}

fn count(len: usize) -> u32 {
    u32::try_from(len).expect("a batch has fewer than 2^32 operations")
}

/// Appends the operations to the blocks, and takes in what stays where it is written. Blocks that are many go to the
/// file already.
fn write(
    parted: Parted<'_>,
    content: &mut Content,
    store: &Store,
    out: &mut Output<'_>,
) -> Result<()> {
    let mut added = Vec::new();
    let mut rest = &parted.growing[..];
    while !rest.is_empty() {
        let now = next_block(&mut rest);
        let (Some((first, _)), Some((last, _))) = (now.first(), now.last()) else {
            break;
        };
        let blocks = &mut out.blocks;
        let offset = blocks.end();
        blocks.begin(Kind::Pairs, content.id, count(now.len()));
        let raw_bytes = pairs::put(blocks.body(), now.iter().copied());
        added.push(Added {
            offset,
            span: u32::try_from(blocks.end() - offset).unwrap_or(u32::MAX),
            first,
            last,
            entries: count(now.len()),
            raw_bytes,
        });
        // The last block is kept: it says that the commit is whole.
        if !rest.is_empty() {
            out.write_some()?;
        }
    }
    content.append(&out.log.data, &store.cache, &added);
    let blocks = &mut out.blocks;
    let mut rest = &parted.loose[..];
    while !rest.is_empty() {
        let now = next_block(&mut rest);
        blocks.begin(Kind::Loose, content.id, count(now.len()));
        pairs::put(blocks.body(), now.iter().copied());
    }
    if !parted.gone.is_empty() {
        blocks.begin(Kind::Gone, content.id, count(parted.gone.len()));
        gone::put(blocks.body(), parted.gone.iter().copied());
    }
    content.memory.add(parted.edit.changes);
    Ok(())
}

/// Takes as many pairs as go into a block.
fn next_block<'a, 'b>(rest: &mut &'b [Pair<'a>]) -> &'b [Pair<'a>] {
    let (now, later) = rest.split_at(pairs::fitting(rest.iter().copied(), BLOCK_BYTES));
    *rest = later;
    now
}
