//! Sending on a stream: response headers, flow-controlled data and trailers.

use bytes::Bytes;

use super::{Connection, Event, FILL_BYTES, MAX_UNWRITTEN_BYTES, Side};
use crate::frame;
use crate::hpack::Block;
use crate::line::Line;
use crate::streams::{End, Stream};
use crate::{Reason, StreamId};

/// Streams with no more data than this go before others.
const SHORT_BYTES: usize = 16 << 10;
/// Frames of less data than this lead nowhere if only the client's window made them so small.
const TINY_BYTES: usize = 256;

/// These methods do nothing on a closed stream, because the peer can reset a stream at any time.
impl Connection {
    /// Sends response headers. With `ends`, the response has no body or trailers.
    pub fn head(&mut self, stream: StreamId, head: &Block, ends: bool) {
        let Some(open) = self.streams.get(stream) else {
            return;
        };
        open.is_answered = true;
        self.pings.answered();
        self.out.block(stream.number(), head.as_bytes(), ends);
        if ends {
            self.end(stream);
        }
    }

    /// Sends body data, or queues it until the flow-control windows and the output have space.
    pub fn data(&mut self, stream: StreamId, data: Bytes) {
        let Some(open) = self.streams.get(stream) else {
            return;
        };
        let length = data.len();
        if length == 0 {
            return;
        }
        let most = open.send.open().min(self.send.open());
        let is_now = open.queue.is_empty()
            && length <= most.min(self.max_data_bytes)
            && self.out.len() < MAX_UNWRITTEN_BYTES;
        if is_now {
            open.send.take(length);
            self.send.take(length);
            self.pings.answered();
            self.patience.earn();
            self.out.data(stream.number(), data, self.max_data_bytes);
        } else {
            open.queued_bytes += length;
            open.queue.push_back(data);
            open.line_up(stream, &mut self.line);
        }
    }

    /// Ends a request or response after its queued data, with optional trailers.
    pub fn finish(&mut self, stream: StreamId, trailers: Option<&Block>) {
        let Some(open) = self.streams.get(stream) else {
            return;
        };
        if !open.queue.is_empty() {
            open.end = End::Data;
            if let Some(trailers) = trailers {
                open.end = End::Trailers;
                open.trailers.extend_from_slice(trailers.as_bytes());
            }
            return;
        }
        let number = stream.number();
        match trailers {
            Some(block) => {
                self.out.block(number, block.as_bytes(), true);
            }
            None if self.out.end(number) => {}
            None => {
                let out = self.out.buffer();
                frame::put_head(out, 0, frame::DATA, frame::END_STREAM, number);
            }
        }
        self.end(stream);
    }

    /// Resets a stream with `RST_STREAM`, and discards its queued data.
    pub fn reset(&mut self, stream: StreamId, reason: Reason) {
        if self.streams.get(stream).is_some() {
            let out = self.out.buffer();
            frame::put_number(out, frame::RST_STREAM, stream.number(), reason.0);
            self.close(stream);
        }
    }

    /// Returns the size of a stream's send queue. [`Event::Sent`] reports when it becomes empty.
    pub fn queued_bytes(&mut self, stream: StreamId) -> usize {
        self.streams.get(stream).map_or(0, |open| open.queued_bytes)
    }

    /// Returns `bytes` of received data to the flow-control windows, so that the peer can send more.
    pub fn release(&mut self, stream: StreamId, bytes: usize) {
        self.release_number(stream, u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// Releases all data of a stream from the connection's window only. The stream's own window stays closed until
    /// [`release`](Self::release), so a slow reader stalls no other stream. The caller must bound the memory.
    pub fn release_from_connection(&mut self, stream: StreamId) {
        if let Some(open) = self.streams.get(stream) {
            let bytes = open.held - open.detached;
            open.detached = open.held;
            self.give_back(bytes);
        }
    }

    pub(super) fn release_number(&mut self, stream: StreamId, bytes: u32) {
        // The end of a stream has released its data already.
        let Some(open) = self.streams.get(stream) else {
            return;
        };
        let bytes = bytes.min(open.held);
        open.held -= bytes;
        let detached = bytes.min(open.detached);
        open.detached -= detached;
        if !open.is_received
            && let Some(increment) = open.receive.release(bytes)
        {
            let out = self.out.buffer();
            frame::put_number(out, frame::WINDOW_UPDATE, stream.number(), increment);
        }
        self.give_back(bytes - detached);
    }

    /// Releases bytes of the connection's window.
    pub(super) fn give_back(&mut self, bytes: u32) {
        if let Some(increment) = self.receive.release(bytes) {
            frame::put_number(self.out.buffer(), frame::WINDOW_UPDATE, 0, increment);
        }
    }

    /// Frames data of those in line, as far as windows and the socket allow.
    pub(super) fn fill(&mut self) {
        while self.out.len() < FILL_BYTES
            && self.send.open() > 0
            && self.error.is_none()
            && let Some(id) = self.line.pop()
        {
            let Some(stream) = self.streams.get(id) else {
                continue;
            };
            stream.is_in_line = false;
            let most = stream.send.open().min(self.send.open());
            let length = stream.queued_bytes.min(most).min(self.max_data_bytes);
            if length == 0 {
                continue;
            }
            stream.send.take(length);
            self.send.take(length);
            self.pings.answered();
            let is_last = length == stream.queued_bytes;
            let is_tiny = !is_last && length < TINY_BYTES;
            if !is_tiny {
                self.patience.earn();
            }
            let ends = is_last && stream.end == End::Data;
            let flags = if ends { frame::END_STREAM } else { 0 };
            frame::put_head(self.out.buffer(), length, frame::DATA, flags, id.number());
            let mut left = length;
            while let Some(piece) = stream.take_piece(left) {
                left -= piece.len();
                self.out.push(piece);
            }
            if !is_last {
                stream.line_up(id, &mut self.line);
                if is_tiny && let Err(error) = self.bear(1) {
                    self.fail(error);
                }
                continue;
            }
            match stream.end {
                End::Open => self.events.push_back(Event::Sent { stream: id }),
                End::Data => self.end(id),
                End::Trailers => {
                    self.out.block(id.number(), &stream.trailers, true);
                    self.end(id);
                }
            }
        }
    }

    /// Closes a stream whose answer is complete. A request's waits for the answer.
    fn end(&mut self, stream: StreamId) {
        if self.side == Side::Client {
            if let Some(open) = self.streams.get(stream) {
                open.is_sent = true;
            }
            return;
        }
        self.patience.earn();
        if self
            .streams
            .get(stream)
            .is_some_and(|open| !open.is_received)
        {
            // The client need not go on with its request.
            let out = self.out.buffer();
            frame::put_number(out, frame::RST_STREAM, stream.number(), Reason::NO_ERROR.0);
        }
        self.close(stream);
    }

    pub(super) fn close(&mut self, stream: StreamId) {
        let is_in_line = self.streams.get(stream).is_some_and(|open| open.is_in_line);
        let held = self.streams.close(stream);
        self.give_back(held);
        if is_in_line && self.line.closed_one() {
            self.line.retain(|id| self.streams.get(id).is_some());
        }
    }
}

impl Stream {
    /// Gets into the line if there is something to send and a window for it.
    pub(super) fn line_up(&mut self, id: StreamId, line: &mut Line) {
        if !self.is_in_line && self.queued_bytes > 0 && self.send.open() > 0 {
            self.is_in_line = true;
            line.push(id, self.queued_bytes <= SHORT_BYTES);
        }
    }

    /// Takes at most `bytes` of what waits, in one piece; `None` if that is nothing.
    fn take_piece(&mut self, bytes: usize) -> Option<Bytes> {
        let first = self.queue.front_mut().filter(|_| bytes > 0)?;
        let piece = if first.len() <= bytes {
            self.queue.pop_front()?
        } else {
            first.split_to(bytes)
        };
        self.queued_bytes -= piece.len();
        Some(piece)
    }
}
