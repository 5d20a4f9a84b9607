//! Decides what to load from disk ahead of a read, in place of the kernel.
//!
//! The kernel's read-ahead is off for data files, because it would load hundreds of KiB for each lookup. Instead, each
//! thread tracks its recent reads as streams. A stream that advances and waits for the disk gets a growing window.
//! Streams belong to threads and not to cursors, because exports, iterators and compactions read a file through many
//! short scans or lookups. Reads of cached data make no system call.
use std::cell::{Cell, RefCell};
use std::ops::Range;

use varve_vfs::Map;

#[cfg(test)]
mod tests;

const PAGE_BYTES: usize = 4 << 10;
const MAX_WINDOW_BYTES: usize = 4 << 20;
/// A stream may reread this much without changing its direction.
const TRAIL_BYTES: usize = 64 << 10;
/// How often a stream checks whether it has reached data that is not cached.
const STREAM_PROBE_BYTES: usize = 16 << 10;
/// How often a single long read does.
const READ_PROBE_BYTES: usize = 128 << 10;
/// After a read has waited for the disk, this many more are expected to.
const COLD_READS: u8 = 4;
/// A scan needs one stream for each run of its bucket.
const STREAMS: usize = 16;

/// How likely it is that a read is followed by its neighbors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// A single lookup. Only several adjacent ones form a stream.
    Point,
    /// Part of a scan, or of a sorted batch of keys.
    Sequential,
}

impl Pattern {
    /// The largest gap between two reads of a stream.
    const fn max_gap(self) -> usize {
        match self {
            Self::Point => PAGE_BYTES,
            Self::Sequential => 128 << 10,
        }
    }
}

/// The disk operations of read-ahead.
pub(crate) trait Pages {
    fn waits_for_disk(&self, offset: usize) -> bool;
    fn will_need(&self, range: Range<usize>);
}

impl Pages for Map {
    fn waits_for_disk(&self, offset: usize) -> bool {
        Self::waits_for_disk(self, [offset])
    }

    fn will_need(&self, range: Range<usize>) {
        Self::will_need(self, range.start, range.len());
    }
}

/// A sequence of nearby reads in one file.
#[derive(Clone, Debug, Default)]
struct Stream {
    /// The address of the file's map.
    file: usize,
    /// The most recently read part of the file.
    recent: Range<usize>,
    is_backward: bool,
    /// The reads that advanced it, and by how many bytes.
    steps: usize,
    length: usize,
    /// The bytes after `recent` that are already requested.
    ahead: usize,
    is_cold: bool,
    /// The length at which to check for cold data next.
    next_probe: usize,
    last_use: u64,
}

impl Stream {
    fn new(file: usize, recent: Range<usize>) -> Self {
        Self {
            file,
            recent,
            ..Self::default()
        }
    }

    fn is_near(&self, file: usize, read: &Range<usize>, gap: usize) -> bool {
        self.file == file
            && read.start <= self.recent.end + gap
            && read.end + gap >= self.recent.start
    }

    /// Returns whether the read reaches new data.
    fn advance(&mut self, read: &Range<usize>) -> bool {
        let Range { start, end } = self.recent;
        let (is_backward, step) = if read.end > end {
            self.recent = start.max(read.start.saturating_sub(TRAIL_BYTES))..read.end;
            (false, read.end - end)
        } else if read.start < start {
            self.recent = read.start..end.min(read.end + TRAIL_BYTES);
            (true, start - read.start)
        } else {
            return false;
        };
        if is_backward != self.is_backward {
            *self = Self {
                is_backward,
                last_use: self.last_use,
                ..Self::new(self.file, self.recent.clone())
            };
        }
        self.steps += 1;
        self.length += step;
        self.ahead = self.ahead.saturating_sub(step);
        true
    }

    fn read_ahead(&mut self, pages: &impl Pages, read: &Range<usize>, pattern: Pattern) {
        let window = match pattern {
            Pattern::Point if self.steps < 4 => return,
            Pattern::Point => self.length,
            Pattern::Sequential => (4 * self.length).max(64 << 10),
        };
        let window = window.min(MAX_WINDOW_BYTES);
        if !self.is_cold && self.length >= self.next_probe {
            self.next_probe = self.length + STREAM_PROBE_BYTES;
            let newest = if self.is_backward {
                read.start
            } else {
                read.end - 1
            };
            self.is_cold = pages.waits_for_disk(newest);
        }
        if !self.is_cold || self.ahead > window / 2 {
            return;
        }
        pages.will_need(match (self.is_backward, self.ahead) {
            (false, 0) => read.start..read.end + window,
            (false, ahead) => read.end + ahead..read.end + window,
            (true, 0) => read.start.saturating_sub(window)..read.end,
            (true, ahead) => read.start.saturating_sub(window)..read.start.saturating_sub(ahead),
        });
        self.ahead = window;
    }
}

/// The streams of one thread.
#[derive(Debug, Default)]
struct Streams {
    all: [Stream; STREAMS],
    clock: u64,
}

impl Streams {
    fn follow(&mut self, pages: &impl Pages, file: usize, read: Range<usize>, pattern: Pattern) {
        self.clock += 1;
        let is_near = |stream: &&mut Stream| stream.is_near(file, &read, pattern.max_gap());
        let nearest = self.all.iter_mut().filter(is_near);
        if let Some(stream) = nearest.max_by_key(|stream| stream.last_use) {
            stream.last_use = self.clock;
            if stream.advance(&read) {
                stream.read_ahead(pages, &read, pattern);
            }
        } else if let Some(oldest) = self.all.iter_mut().min_by_key(|stream| stream.last_use) {
            *oldest = Stream::new(file, read);
            oldest.last_use = self.clock;
        }
    }
}

/// Records that this thread is about to read a range of the file, and requests the data that probably follows.
pub(crate) fn follow(map: &Map, read: Range<usize>, pattern: Pattern) {
    thread_local! {
        static THREAD: RefCell<Streams> = RefCell::default();
    }
    if !read.is_empty() {
        let file = std::ptr::from_ref(map).addr();
        THREAD.with_borrow_mut(|streams| streams.follow(map, file, read, pattern));
    }
}

pub(crate) const fn spans_pages(offset: u64, len: usize) -> bool {
    (offset % PAGE_BYTES as u64).saturating_add(len as u64) > PAGE_BYTES as u64
}

/// Requests a cold range of several pages at once, instead of one page per fault. After a cold read, it does not first
/// wait for one of the pages to find out.
pub(crate) fn load(pages: &impl Pages, read: Range<usize>) {
    thread_local! {
        /// What is left of [`COLD_READS`].
        static EXPECTED: Cell<u8> = const { Cell::new(0) };
    }
    let expected = EXPECTED.get();
    if expected > 0 {
        pages.will_need(read.clone());
    }
    // The first page is the likeliest to be cached on behalf of a neighbor.
    let rest = (read.start + 1).next_multiple_of(PAGE_BYTES)..read.end;
    let is_cold = rest
        .step_by(READ_PROBE_BYTES)
        .any(|at| pages.waits_for_disk(at));
    if is_cold && expected == 0 {
        pages.will_need(read);
    }
    EXPECTED.set(if is_cold {
        COLD_READS
    } else {
        expected.saturating_sub(1)
    });
}
