//! The client side: sending requests and receiving response headers.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use super::{Connection, Event, Side, Stop};
use crate::frame;
use crate::head::HeadBuilder;
use crate::hpack::Block;
use crate::streams::Stream;
use crate::window::{self, ReceiveWindow, SendWindow};
use crate::{Error, Options, Reason, StreamId};

impl Connection {
    /// Creates the client side of a new connection, and queues the connection preface and its SETTINGS frame.
    ///
    /// Only the window sizes and the header size limit in `options` apply. The server's pings are not limited.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use bytes::BytesMut;
    /// use varve_wire::hpack::Block;
    /// use varve_wire::{Connection, Event, Options};
    ///
    /// let mut client = Connection::client(Options::default());
    /// let asked = client.open(&Block::post("/greet").with(":scheme", "http"), true);
    ///
    /// // The server responds with its settings and status 200 on stream 1.
    /// let mut input = BytesMut::from(&b"\0\0\0\x04\0\0\0\0\0"[..]);
    /// input.extend_from_slice(b"\0\0\x01\x01\x05\0\0\0\x01\x88");
    /// let Some(Event::Head { stream, head, ends }) = client.next(&mut input, Duration::ZERO)? else {
    ///     panic!("no answer");
    /// };
    /// assert_eq!((Some(stream), head.status(), ends), (asked, Some(200), true));
    /// # Ok::<(), varve_wire::Error>(())
    /// ```
    pub fn client(options: Options) -> Self {
        let options = Options {
            min_ping_interval: None,
            max_idle_frames: u32::MAX,
            ..options
        };
        Self::of(Side::Client, options)
    }

    /// Opens a stream and sends request headers. With `ends`, the request has no body.
    ///
    /// Returns `None` if no stream can be opened now. If [`opens_later`](Self::opens_later) is true, retry after a stream
    /// has closed.
    pub fn open(&mut self, head: &Block, ends: bool) -> Option<StreamId> {
        if self.is_full() || !self.opens_later() {
            return None;
        }
        self.last = if self.last == 0 { 1 } else { self.last + 2 };
        let number = self.last;
        let (id, stream) = self.begin_stream(number);
        stream.is_sent = ends;
        self.out.block(number, head.as_bytes(), ends);
        Some(id)
    }

    /// Returns whether the server's limit on concurrent streams is reached.
    pub fn is_full(&self) -> bool {
        self.streams.len() >= self.max_open
    }

    /// Returns whether this client can still open streams, now or after one closes. It cannot after a shutdown, a
    /// GOAWAY or an error, or when the stream IDs are exhausted. The caller then needs a new connection.
    pub fn opens_later(&self) -> bool {
        self.side == Side::Client
            && self.stop == Stop::No
            && self.farewell.is_none()
            && self.error.is_none()
            && self.last < window::MAX_BYTES - 1
    }

    /// Returns whether the peer's initial SETTINGS frame has arrived.
    pub fn is_greeted(&self) -> bool {
        self.phase == super::Phase::Settings
    }

    /// Returns the error code of the peer's GOAWAY frame, if it has sent one.
    pub const fn farewell(&self) -> Option<Reason> {
        self.farewell
    }

    /// Takes the head of an answer, or its trailers.
    pub(super) fn answer(
        &mut self,
        number: u32,
        ends: bool,
        block: &[u8],
    ) -> Result<Option<Event>, Error> {
        let head = self.heads.read(block, HeadBuilder::answer)?;
        self.check_begun(number)?;
        let Some(id) = self.streams.find(number) else {
            // It is no longer wanted.
            return Ok(None);
        };
        let (Ok(head), Some(stream)) = (head, self.streams.get(id)) else {
            return self.refuse(number, Reason::PROTOCOL_ERROR);
        };
        match head.status() {
            // More is to come before the answer.
            Some(100..=199) if !ends && !stream.is_answered => return Ok(None),
            Some(200..) if !stream.is_answered => {
                stream.is_answered = true;
                stream.expected = head.content_length();
            }
            None if ends && stream.is_answered => {}
            _ => return self.refuse(number, Reason::PROTOCOL_ERROR),
        }
        if ends {
            if stream.expected.is_some_and(|bytes| bytes > 0) {
                return self.refuse(number, Reason::PROTOCOL_ERROR);
            }
            self.answered(id);
        }
        let stream = id;
        Ok(Some(Event::Head { stream, head, ends }))
    }

    /// Closes a stream whose answer has come whole.
    pub(super) fn answered(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(id) else {
            return;
        };
        stream.is_received = true;
        if !stream.is_sent {
            // The server does not want the rest of the request.
            let reason = Reason::NO_ERROR.0;
            frame::put_number(self.out.buffer(), frame::RST_STREAM, id.number(), reason);
        }
        self.close(id);
    }

    /// The server has not looked at requests after the one with this number.
    pub(super) fn refused_after(&mut self, last: u32) {
        let open = self.streams.all().map(|(id, _)| id);
        let refused: Vec<StreamId> = open.filter(|id| id.number() > last).collect();
        for stream in refused {
            self.close(stream);
            let reason = Reason::REFUSED_STREAM;
            self.events.push_back(Event::Reset { stream, reason });
        }
    }

    /// Opens a stream with the windows of a new one.
    pub(super) fn begin_stream(&mut self, number: u32) -> (StreamId, &mut Stream) {
        let (id, stream) = self.streams.open(number);
        stream.opened = self.now;
        stream.receive = ReceiveWindow::new(self.options.stream_window_bytes);
        stream.send = SendWindow::new(self.stream_send);
        (id, stream)
    }
}
