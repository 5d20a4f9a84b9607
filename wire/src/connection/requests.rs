//! Frames that make up requests, and the data of answers: heads, data, trailers.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use bytes::{Bytes, BytesMut};

use super::{Connection, Event, OpenBlock, Side, Stop};
use crate::frame::{self, FrameHead};
use crate::head::{Flaw, HeadBuilder};
use crate::hpack::Block;
use crate::{Error, Reason};

/// Memory for a header block in parts that is kept for the next one.
const KEPT_BYTES: usize = 4096;

impl Connection {
    pub(super) fn headers_frame(
        &mut self,
        frame: FrameHead,
        mut payload: BytesMut,
    ) -> Result<Option<Event>, Error> {
        if frame.stream.is_multiple_of(2) {
            return Err(Error::protocol("client stream ID must be odd"));
        }
        frame.unpad(&mut payload)?;
        let depends_on = frame.take_priority(&mut payload)?;
        let ends_stream = frame.has(frame::END_STREAM);
        let mut block = OpenBlock {
            stream: frame.stream,
            ends_stream,
            depends_on,
            bytes: Vec::new(),
        };
        if frame.has(frame::END_HEADERS) {
            return self.block(&block, &payload);
        }
        block.bytes = std::mem::take(&mut self.block.bytes);
        block.bytes.extend_from_slice(&payload);
        self.block = block;
        Ok(None)
    }

    pub(super) fn continuation_frame(
        &mut self,
        frame: FrameHead,
        payload: &[u8],
    ) -> Result<Option<Event>, Error> {
        if self.block.stream == 0 {
            return Err(Error::protocol("unexpected CONTINUATION frame"));
        }
        let bytes = self.block.bytes.len() + payload.len();
        if u32::try_from(bytes).is_ok_and(|bytes| bytes <= self.options.max_head_bytes) {
            self.block.bytes.extend_from_slice(payload);
        } else {
            let what = "header block is too large";
            return Err(Error::new(Reason::ENHANCE_YOUR_CALM, what));
        }
        if !frame.has(frame::END_HEADERS) {
            self.bear(1)?;
            return Ok(None);
        }
        let mut block = std::mem::take(&mut self.block);
        let event = self.block(&block, &block.bytes);
        if block.bytes.capacity() <= KEPT_BYTES {
            block.bytes.clear();
            self.block.bytes = block.bytes;
        }
        event
    }

    /// Takes a whole header block: a request, or the trailers of one.
    fn block(&mut self, frame: &OpenBlock, block: &[u8]) -> Result<Option<Event>, Error> {
        let number = frame.stream;
        if self.side == Side::Client {
            return self.answer(number, frame.ends_stream, block);
        }
        if number <= self.last {
            return self.trailers(number, frame.ends_stream, block);
        }
        let head = self.heads.read(block, HeadBuilder::request)?;
        self.last = number;
        let head = match head {
            Ok(head) => head,
            Err(Flaw::Malformed) => return self.refuse(number, Reason::PROTOCOL_ERROR),
            Err(Flaw::TooLong) => {
                let answer = Block::response(431);
                self.out.block(number, answer.as_bytes(), true);
                return self.refuse(number, Reason::NO_ERROR);
            }
        };
        let is_short = frame.ends_stream && head.content_length().is_some_and(|bytes| bytes > 0);
        if is_short || frame.depends_on == Some(number) {
            return self.refuse(number, Reason::PROTOCOL_ERROR);
        }
        let streams = self.streams.len();
        let is_full = |most| usize::try_from(most).is_ok_and(|most| streams >= most);
        if self.stop == Stop::Done || self.options.max_streams.is_some_and(is_full) {
            return self.refuse(number, Reason::REFUSED_STREAM);
        }
        let (id, stream) = self.begin_stream(number);
        stream.is_received = frame.ends_stream;
        stream.expected = head.content_length();
        Ok(Some(Event::Head {
            stream: id,
            head,
            ends: frame.ends_stream,
        }))
    }

    /// Takes the end of a request. What its trailers say is of no use to gRPC.
    fn trailers(&mut self, number: u32, ends: bool, block: &[u8]) -> Result<Option<Event>, Error> {
        let are_trailers = self.heads.read_trailers(block)?;
        let Some(id) = self.streams.find(number) else {
            return if self.streams.was_left(number) {
                Ok(None)
            } else {
                let what = "HEADERS received on a closed stream";
                Err(Error::new(Reason::STREAM_CLOSED, what))
            };
        };
        let Some(stream) = self.streams.get(id) else {
            return Ok(None);
        };
        if stream.is_received {
            return self.refuse(number, Reason::STREAM_CLOSED);
        }
        if !are_trailers || !ends || stream.expected.is_some_and(|bytes| bytes > 0) {
            return self.refuse(number, Reason::PROTOCOL_ERROR);
        }
        stream.is_received = true;
        Ok(Some(Event::Data {
            stream: id,
            data: Bytes::new(),
            ends: true,
        }))
    }

    pub(super) fn data_frame(
        &mut self,
        frame: FrameHead,
        mut payload: BytesMut,
    ) -> Result<Option<Event>, Error> {
        self.check_begun(frame.stream)?;
        // At most a frame's length.
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        if !self.receive.take(length) {
            return Err(Error::flow_control(
                "DATA exceeds the connection flow-control window",
            ));
        }
        frame.unpad(&mut payload)?;
        let Some(id) = self.streams.find(frame.stream) else {
            self.give_back(length);
            return if self.side == Side::Client || self.streams.was_left(frame.stream) {
                Ok(None)
            } else {
                self.refuse(frame.stream, Reason::STREAM_CLOSED)
            };
        };
        let Some(stream) = self.streams.get(id) else {
            return Ok(None);
        };
        // Whatever ends the stream gives all of it back.
        stream.held += length;
        if stream.is_received {
            return self.refuse(frame.stream, Reason::STREAM_CLOSED);
        }
        if self.side == Side::Client && !stream.is_answered {
            return self.refuse(frame.stream, Reason::PROTOCOL_ERROR);
        }
        if !stream.receive.take(length) {
            return self.refuse(frame.stream, Reason::FLOW_CONTROL_ERROR);
        }
        let ends = frame.has(frame::END_STREAM);
        if let Some(expected) = stream.expected {
            let left = expected.checked_sub(u64::try_from(payload.len()).unwrap_or(u64::MAX));
            if left.is_none() || (ends && left != Some(0)) {
                return self.refuse(frame.stream, Reason::PROTOCOL_ERROR);
            }
            stream.expected = left;
        }
        stream.is_received = ends;
        let padding = length - u32::try_from(payload.len()).unwrap_or(length);
        if padding > 0 {
            self.release_number(id, padding);
        }
        if payload.is_empty() && !ends {
            self.bear(1)?;
            return Ok(None);
        }
        if ends && self.side == Side::Client {
            self.answered(id);
        }
        Ok(Some(Event::Data {
            stream: id,
            data: payload.freeze(),
            ends,
        }))
    }

    /// Ends a stream for a mistake of the other side, whether or not it was opened.
    pub(super) fn refuse(&mut self, number: u32, reason: Reason) -> Result<Option<Event>, Error> {
        frame::put_number(self.out.buffer(), frame::RST_STREAM, number, reason.0);
        let open = self.streams.find(number);
        match open {
            Some(stream) => self.close(stream),
            None => self.streams.leave(number),
        }
        self.bear(1)?;
        Ok(open.map(|stream| Event::Reset { stream, reason }))
    }
}
