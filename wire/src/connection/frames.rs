//! Frames that are not part of a request: settings, pings, windows, the end of things.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use std::time::Duration;

use bytes::BytesMut;

use super::{Connection, Event, Phase, Side, Stop};
use crate::frame::{self, FrameHead};
use crate::{Error, Reason, window};

/// Longest payload of data that is sent, whatever the client allows: other streams want their turn.
const MAX_DATA_BYTES: usize = 64 << 10;
/// An earlier reset is a rapid reset. A later one is a caller that stopped waiting, as all do during an outage.
const RAPID_RESET: Duration = Duration::from_millis(10);
/// The initial size of the peer's HPACK table.
const INITIAL_TABLE_BYTES: u32 = 4096;

impl Connection {
    /// Takes a frame.
    pub(super) fn take(
        &mut self,
        frame: FrameHead,
        payload: BytesMut,
    ) -> Result<Option<Event>, Error> {
        if self.phase != Phase::Settings {
            if frame.kind != frame::SETTINGS || frame.has(frame::ACK) {
                return Err(Error::protocol("the first frame is not SETTINGS"));
            }
            self.phase = Phase::Settings;
        }
        if self.block.stream != 0
            && (frame.kind != frame::CONTINUATION || frame.stream != self.block.stream)
        {
            return Err(Error::protocol("expected a CONTINUATION frame"));
        }
        let is_of_stream = match frame.kind {
            frame::SETTINGS | frame::PING | frame::GOAWAY => Some(false),
            frame::DATA | frame::HEADERS | frame::PRIORITY | frame::RST_STREAM => Some(true),
            frame::CONTINUATION => Some(true),
            _ => None,
        };
        if is_of_stream.is_some_and(|of_stream| of_stream == (frame.stream == 0)) {
            return Err(Error::protocol("invalid stream ID for this frame type"));
        }
        match frame.kind {
            frame::DATA => return self.data_frame(frame, payload),
            frame::HEADERS => return self.headers_frame(frame, payload),
            frame::CONTINUATION => return self.continuation_frame(frame, &payload),
            frame::PRIORITY => return self.priority_frame(frame, &payload),
            frame::RST_STREAM => return self.reset_frame(frame, &payload),
            frame::WINDOW_UPDATE => return self.window_frame(frame, &payload),
            frame::SETTINGS => self.settings_frame(frame, &payload)?,
            frame::PING => self.ping_frame(frame, &payload)?,
            frame::GOAWAY => return self.goaway_frame(&payload),
            frame::PUSH_PROMISE => return Err(Error::protocol("unexpected PUSH_PROMISE frame")),
            _ => self.bear(1)?,
        }
        Ok(None)
    }

    fn settings_frame(&mut self, frame: FrameHead, payload: &[u8]) -> Result<(), Error> {
        if frame.has(frame::ACK) {
            return if payload.is_empty() {
                Ok(())
            } else {
                Err(Error::frame_size("SETTINGS acknowledgement has a payload"))
            };
        }
        for (name, value) in frame::settings(payload)? {
            match name {
                frame::ENABLE_PUSH if value > 1 => {
                    return Err(Error::protocol("ENABLE_PUSH is neither 0 nor 1"));
                }
                frame::INITIAL_WINDOW_SIZE => self.resize_windows(value)?,
                frame::MAX_FRAME_SIZE => {
                    let bytes = usize::try_from(value).unwrap_or(usize::MAX);
                    if !(frame::MAX_PAYLOAD_BYTES..1 << 24).contains(&bytes) {
                        return Err(Error::protocol("MAX_FRAME_SIZE is out of range"));
                    }
                    self.max_data_bytes = bytes.min(MAX_DATA_BYTES);
                }
                frame::MAX_CONCURRENT_STREAMS => {
                    self.max_open = usize::try_from(value).unwrap_or(usize::MAX);
                }
                frame::HEADER_TABLE_SIZE if value < INITIAL_TABLE_BYTES => self.out.shrink_table(),
                _ => {}
            }
        }
        frame::put_head(self.out.buffer(), 0, frame::SETTINGS, frame::ACK, 0);
        self.bear(1)
    }

    /// Changes what may be sent on every stream.
    fn resize_windows(&mut self, size: u32) -> Result<(), Error> {
        let too_large = Error::flow_control("INITIAL_WINDOW_SIZE overflows a flow-control window");
        if size > window::MAX_BYTES {
            return Err(too_large);
        }
        let by = i64::from(size) - i64::from(self.stream_send);
        self.stream_send = size;
        if by == 0 {
            return Ok(());
        }
        for (id, stream) in self.streams.all() {
            if !stream.send.change(by) {
                return Err(too_large);
            }
            stream.line_up(id, &mut self.line);
        }
        self.bear(u32::try_from(self.streams.len() / 64).unwrap_or(u32::MAX))
    }

    fn ping_frame(&mut self, frame: FrameHead, payload: &[u8]) -> Result<(), Error> {
        let Ok(payload) = <[u8; 8]>::try_from(payload) else {
            return Err(Error::frame_size("PING payload must be 8 bytes"));
        };
        if frame.has(frame::ACK) {
            if self.stop == Stop::Announced && payload == frame::LAST_CALL {
                self.stop = Stop::Done;
                frame::put_goaway(self.out.buffer(), self.last, Reason::NO_ERROR, "");
            }
            return Ok(());
        }
        self.put_ping(payload, frame::ACK);
        if !self.pings.received(self.now, self.streams.len() > 0) {
            // The words by which clients of grpc-go know to ping less.
            return Err(Error::new(Reason::ENHANCE_YOUR_CALM, "too_many_pings"));
        }
        self.bear(1)
    }

    fn window_frame(&mut self, frame: FrameHead, payload: &[u8]) -> Result<Option<Event>, Error> {
        let by = frame::increment(payload)?;
        if frame.stream == 0 {
            return if by == 0 {
                Err(Error::protocol("WINDOW_UPDATE increment is zero"))
            } else if self.send.change(i64::from(by)) {
                Ok(None)
            } else {
                Err(Error::flow_control(
                    "connection flow-control window overflow",
                ))
            };
        }
        self.check_begun(frame.stream)?;
        let Some(id) = self.streams.find(frame.stream) else {
            return Ok(None);
        };
        if by == 0 {
            return self.refuse(frame.stream, Reason::PROTOCOL_ERROR);
        }
        if let Some(stream) = self.streams.get(id) {
            if !stream.send.change(i64::from(by)) {
                return self.refuse(frame.stream, Reason::FLOW_CONTROL_ERROR);
            }
            stream.line_up(id, &mut self.line);
        }
        Ok(None)
    }

    fn reset_frame(&mut self, frame: FrameHead, payload: &[u8]) -> Result<Option<Event>, Error> {
        let reason = Reason(frame::number(payload)?);
        self.check_begun(frame.stream)?;
        let Some(stream) = self.streams.find(frame.stream) else {
            return Ok(None);
        };
        let is_rapid = self.streams.get(stream).is_some_and(|open| {
            // Frames behind this one are mistakes, not late ones.
            open.is_received = true;
            !open.is_answered && self.now.saturating_sub(open.opened) < RAPID_RESET
        });
        self.close(stream);
        if is_rapid {
            self.bear(1)?;
        }
        Ok(Some(Event::Reset { stream, reason }))
    }

    /// The other side wants the connection to end.
    fn goaway_frame(&mut self, payload: &[u8]) -> Result<Option<Event>, Error> {
        let Some((last, reason)) = payload.split_first_chunk::<4>() else {
            return Err(Error::frame_size("truncated GOAWAY frame"));
        };
        let reason = reason
            .first_chunk()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes));
        self.farewell = Some(Reason(reason));
        if self.side == Side::Client {
            self.refused_after(frame::increment(last)?);
        }
        Ok(self.events.pop_front())
    }

    /// Priorities are read for their mistakes alone: the standard has given them up.
    fn priority_frame(&mut self, frame: FrameHead, payload: &[u8]) -> Result<Option<Event>, Error> {
        let Some((on, &[_weight])) = payload.split_first_chunk::<4>() else {
            return self.refuse(frame.stream, Reason::FRAME_SIZE_ERROR);
        };
        if frame::increment(on)? == frame.stream {
            return self.refuse(frame.stream, Reason::PROTOCOL_ERROR);
        }
        self.bear(1)?;
        Ok(None)
    }

    /// Refuses frames of a stream that the client has not opened.
    pub(super) fn check_begun(&self, stream: u32) -> Result<(), Error> {
        if stream > self.last {
            return Err(Error::protocol("frame received on an idle stream"));
        }
        Ok(())
    }
}
