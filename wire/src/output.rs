//! Bytes on their way out: small ones side by side in one buffer, large ones as the slices they came as.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use crate::frame;

/// Shorter data is copied: a place in the write's list costs more than the copy.
const COPY_BYTES: usize = 1024;
/// A larger buffer is not kept once it is written.
const KEPT_BYTES: usize = 64 << 10;
/// The HPACK instruction that sets the dynamic table's size to zero.
const EMPTY_TABLE: &[u8] = &[0x20];

/// What waits for the socket.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// Complete pieces, in order.
    pieces: VecDeque<Bytes>,
    /// What comes after them.
    tail: BytesMut,
    /// Bytes in `pieces`.
    before: usize,
    /// The frame of data that the tail ends with, if it can grow.
    open: Option<OpenFrame>,
    /// Whether the next header block must begin with a dynamic table size update.
    shrinks_table: bool,
}

/// A frame of data at the end of the tail.
#[derive(Debug)]
struct OpenFrame {
    stream: u32,
    /// Where in the tail its head stands.
    at: usize,
    /// Where in the tail it ends. Whatever is written there closes it.
    end: usize,
}

impl Output {
    /// Where frames are written.
    pub(crate) const fn buffer(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Confirms a smaller HPACK table in the next header block (RFC 7541, section 4.2). Decoders require that, even
    /// though no block uses the table.
    pub(crate) const fn shrink_table(&mut self) {
        self.shrinks_table = true;
    }

    /// Appends a header block.
    pub(crate) fn block(&mut self, stream: u32, block: &[u8], ends: bool) {
        if std::mem::take(&mut self.shrinks_table) {
            frame::put_block(&mut self.tail, stream, &[EMPTY_TABLE, block].concat(), ends);
        } else {
            frame::put_block(&mut self.tail, stream, block, ends);
        }
    }

    /// Appends a frame of data, or lets the stream's last one grow if nothing follows it. Small pieces of an answer
    /// become one frame so. No frame gets more than `max_bytes`, which `data` has not.
    pub(crate) fn data(&mut self, stream: u32, data: Bytes, max_bytes: usize) {
        if data.len() >= COPY_BYTES {
            frame::put_head(&mut self.tail, data.len(), frame::DATA, 0, stream);
            self.push(data);
            return;
        }
        let mut frame = OpenFrame {
            stream,
            at: self.tail.len(),
            end: 0,
        };
        let last = self.open.take().filter(|last| {
            let length = last.end - last.at - frame::HEAD_BYTES + data.len();
            last.stream == stream && last.end == self.tail.len() && length <= max_bytes
        });
        match last {
            Some(last) => frame.at = last.at,
            None => frame::put_head(&mut self.tail, data.len(), frame::DATA, 0, stream),
        }
        self.tail.extend_from_slice(&data);
        frame.end = self.tail.len();
        frame::set_length(&mut self.tail[frame.at..]);
        self.open = Some(frame);
    }

    /// Ends a stream with its last frame of data, if nothing follows that frame yet.
    #[must_use]
    pub(crate) fn end(&mut self, stream: u32) -> bool {
        let last = self.open.take();
        let last = last.filter(|last| last.stream == stream && last.end == self.tail.len());
        last.is_some_and(|last| frame::set_ends(&mut self.tail[last.at..]))
    }

    /// Appends data of a frame whose head is written.
    pub(crate) fn push(&mut self, data: Bytes) {
        if data.len() < COPY_BYTES {
            self.tail.extend_from_slice(&data);
            return;
        }
        self.open = None;
        let tail = self.tail.split().freeze();
        for piece in [tail, data] {
            if !piece.is_empty() {
                self.before += piece.len();
                self.pieces.push_back(piece);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.before + self.tail.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Fills `slices` with what comes first. Returns how many there are.
    pub(crate) fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = Some(&self.tail[..]).filter(|tail| !tail.is_empty());
        let pieces = self.pieces.iter().map(|piece| &piece[..]).chain(tail);
        let mut count = 0;
        for (slice, piece) in slices.iter_mut().zip(pieces) {
            *slice = IoSlice::new(piece);
            count += 1;
        }
        count
    }

    /// Drops the first `bytes`, which are written.
    pub(crate) fn advance(&mut self, mut bytes: usize) {
        self.open = None;
        while let Some(first) = self.pieces.front_mut() {
            let written = bytes.min(first.len());
            first.advance(written);
            self.before -= written;
            bytes -= written;
            if !first.is_empty() {
                return;
            }
            self.pieces.pop_front();
        }
        if bytes < self.tail.len() {
            self.tail.advance(bytes);
        } else if self.tail.capacity() > KEPT_BYTES {
            self.tail = BytesMut::new();
        } else {
            self.tail.clear();
        }
    }
}

#[cfg(test)]
mod tests;
