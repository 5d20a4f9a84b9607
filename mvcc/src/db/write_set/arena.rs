//! The buffers that a transaction's keys and values are copied into.
//!
//! A commit consumes the writes in key order while it builds their rows. A large transaction therefore has one buffer
//! per key range, so that its buffers are freed one after another instead of all at the end.

use bytes::{Bytes, BytesMut};

/// The first buffers double up to this size.
const MAX_BUFFER_BYTES: usize = 64 << 10;
/// From this size on, the key space is divided.
const DIVIDE_BYTES: usize = 8 << 20;
const RANGES: usize = 32;
/// Large enough for the allocator to return it to the system, or reuse it for rows.
const RANGE_BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Arena {
    /// For the keys below the first range.
    buffer: BytesMut,
    /// Each range's first key and buffer.
    ranges: Vec<(Box<[u8]>, BytesMut)>,
    /// The size of all keys and values so far.
    pub(super) bytes: usize,
}

impl Arena {
    /// Divides the key space evenly among the ascending `keys`, once that is worth it.
    pub(super) fn divide<'a>(&mut self, keys: impl ExactSizeIterator<Item = &'a Bytes>) {
        if self.bytes >= DIVIDE_BYTES && self.ranges.is_empty() && keys.len() >= RANGES {
            let step = keys.len() / RANGES;
            let firsts = keys.step_by(step).skip(1);
            self.ranges = firsts
                .map(|key| (key[..].into(), BytesMut::new()))
                .collect();
        }
    }

    /// Whether copying `live_bytes` would free more than it copies, which bounds the cost per write.
    pub(super) fn is_mostly_unused(&self, live_bytes: usize) -> bool {
        self.bytes > 2 * live_bytes + MAX_BUFFER_BYTES
    }

    /// Returns the buffer for `key`, with space for `len` more bytes.
    pub(super) fn reserve(&mut self, key: &[u8], len: usize) -> &mut BytesMut {
        let after = self.ranges.partition_point(|(first, _)| **first <= *key);
        let (buffer, size) = match after.checked_sub(1) {
            Some(range) => (&mut self.ranges[range].1, RANGE_BUFFER_BYTES),
            None => (&mut self.buffer, self.bytes.min(MAX_BUFFER_BYTES)),
        };
        if buffer.capacity() < len {
            *buffer = BytesMut::with_capacity(len.max(size));
        }
        self.bytes += len;
        buffer
    }
}

pub(super) fn copy(buffer: &mut BytesMut, bytes: &[u8]) -> Bytes {
    buffer.extend_from_slice(bytes);
    buffer.split().freeze()
}

/// Copies a small key or value, which would otherwise keep all the replaced writes in its buffer.
pub(in crate::db) fn detach(bytes: Bytes) -> Bytes {
    if bytes.len() < RANGE_BUFFER_BYTES / 4 {
        return Bytes::copy_from_slice(&bytes);
    }
    bytes
}
