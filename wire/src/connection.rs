//! The connection state machine: it turns frames into events, and responses into frames.
//!
//! # Invariants
//! 1. Memory is bounded: data by the flow-control windows, headers by their size limit, and output by
//!    [`MAX_UNWRITTEN_BYTES`], above which input processing pauses.
//! 2. Any input results in an event, in nothing or in an [`Error`], and never in a panic.
//! 3. Both sides agree on all windows, because a closed stream's bytes are returned to the connection's window.
//!
//! # Failure model
//! A stream error resets that stream, and any other error closes the connection. The peer receives the error code.

mod answers;
mod client;
mod frames;
mod requests;

use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

use crate::frame::{self, FrameHead};
use crate::head::Head;
use crate::heads::Heads;
use crate::line::Line;
use crate::output::Output;
use crate::patience::Patience;
use crate::pings::Pings;
use crate::streams::Streams;
use crate::window::{self, ReceiveWindow, SendWindow};
use crate::{Error, Options, Reason, StreamId};

/// Data is framed until so much waits for the socket.
const FILL_BYTES: usize = 256 << 10;
/// While more than this waits for the socket, nothing is read: a client that does not take answers gets no more.
const MAX_UNWRITTEN_BYTES: usize = 2 * FILL_BYTES;

/// An event returned by [`Connection::next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A server received request headers. A client received response headers, or trailers, which have no status.
    Head {
        /// The stream on which they arrived, and on which a server responds.
        stream: StreamId,
        /// The decoded headers. Identical header blocks can share one allocation.
        head: Arc<Head>,
        /// Whether the peer ended the stream (`END_STREAM`). On a client, the stream is then closed.
        ends: bool,
    },
    /// Body data arrived. It counts against the flow-control windows until it is [released](Connection::release).
    Data {
        /// The stream on which it arrived.
        stream: StreamId,
        /// The payload, which shares the input buffer. It can be empty if `ends` is set.
        data: Bytes,
        /// Whether the peer ended the stream (`END_STREAM`). On a client, the stream is then closed.
        ends: bool,
    },
    /// The peer reset the stream or caused a stream error. No response can be sent or received on it.
    Reset {
        /// The stream, which is now closed.
        stream: StreamId,
        /// The error code.
        reason: Reason,
    },
    /// All of a stream's queued data has moved to the output, so the caller can send more.
    Sent {
        /// The stream whose send queue is now empty.
        stream: StreamId,
    },
}

/// Whose part is played here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Server,
    Client,
}

/// What has come of the beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Nothing,
    Preface,
    Settings,
}

/// How far a graceful stop is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    No,
    /// The client knows, but may have sent requests before it did.
    Announced,
    /// The client knows which request was the last.
    Done,
}

/// A header block whose end is still to come.
#[derive(Debug, Default)]
struct OpenBlock {
    /// 0 if there is none.
    stream: u32,
    ends_stream: bool,
    depends_on: Option<u32>,
    bytes: Vec<u8>,
}

/// A sans-I/O HTTP/2 connection. [`new`](Self::new) creates the server side, and [`client`](Self::client) the client side.
///
/// The caller reads from the socket into a buffer, and handles the events from [`next`](Self::next) until it returns
/// `None`. It then writes the slices from [`output`](Self::output), and reports the count to [`wrote`](Self::wrote).
/// One read and one write thus serve all streams.
///
/// ```
/// use std::time::Duration;
///
/// use bytes::BytesMut;
/// use varve_wire::{Connection, Options};
///
/// let mut connection = Connection::new(Options::default());
/// let mut input = BytesMut::from("GET / HTTP/1.1\r\n\r\n");
/// let error = connection.next(&mut input, Duration::ZERO).unwrap_err();
/// assert_eq!(error.to_string(), "PROTOCOL_ERROR: invalid HTTP/2 connection preface");
/// ```
#[derive(Debug)]
pub struct Connection {
    side: Side,
    options: Options,
    phase: Phase,
    heads: Heads,
    block: OpenBlock,
    streams: Streams,
    line: Line,
    /// What the other side may send on all streams together.
    receive: ReceiveWindow,
    /// What may be sent on all streams together.
    send: SendWindow,
    /// What may be sent on a new stream.
    stream_send: u32,
    /// Longest payload of data.
    max_data_bytes: usize,
    out: Output,
    pings: Pings,
    patience: Patience,
    /// When the latest input came.
    now: Duration,
    /// The latest stream that the client has opened.
    last: u32,
    /// Streams that a client may have open.
    max_open: usize,
    /// Events that no frame of its own brings.
    events: VecDeque<Event>,
    stop: Stop,
    /// Why the other side wants the connection to end, if it does.
    farewell: Option<Reason>,
    error: Option<Error>,
}

impl Connection {
    /// Creates the server side of a new connection, and queues its SETTINGS frame.
    pub fn new(options: Options) -> Self {
        Self::of(Side::Server, options)
    }

    fn of(side: Side, options: Options) -> Self {
        let window = |bytes: u32| bytes.clamp(window::FIRST_BYTES, window::MAX_BYTES);
        let options = Options {
            stream_window_bytes: window(options.stream_window_bytes),
            connection_window_bytes: window(options.connection_window_bytes),
            ..options
        };
        let mut connection = Self {
            side,
            phase: match side {
                Side::Server => Phase::Nothing,
                // Servers have none.
                Side::Client => Phase::Preface,
            },
            heads: Heads::new(usize::try_from(options.max_head_bytes).unwrap_or(usize::MAX)),
            block: OpenBlock::default(),
            streams: Streams::default(),
            line: Line::default(),
            receive: ReceiveWindow::new(options.connection_window_bytes),
            send: SendWindow::new(window::FIRST_BYTES),
            stream_send: window::FIRST_BYTES,
            max_data_bytes: frame::MAX_PAYLOAD_BYTES,
            out: Output::default(),
            pings: Pings::new(options.min_ping_interval),
            patience: Patience::new(options.max_idle_frames),
            now: Duration::ZERO,
            last: 0,
            max_open: usize::MAX,
            events: VecDeque::new(),
            stop: Stop::No,
            farewell: None,
            error: None,
            options,
        };
        connection.greet();
        connection
    }

    fn greet(&mut self) {
        let options = &self.options;
        let out = self.out.buffer();
        let limits = [
            (frame::INITIAL_WINDOW_SIZE, options.stream_window_bytes),
            (frame::MAX_HEADER_LIST_SIZE, options.max_head_bytes),
        ];
        let third = match self.side {
            Side::Server => options
                .max_streams
                .map(|most| (frame::MAX_CONCURRENT_STREAMS, most)),
            Side::Client => {
                out.extend_from_slice(frame::PREFACE);
                Some((frame::ENABLE_PUSH, 0))
            }
        };
        match third {
            None => frame::put_settings(out, &limits),
            Some(third) => frame::put_settings(out, &[limits[0], limits[1], third]),
        }
        let more = options.connection_window_bytes - window::FIRST_BYTES;
        if more > 0 {
            frame::put_number(out, frame::WINDOW_UPDATE, 0, more);
        }
    }

    /// Consumes complete frames from `input` until one produces an event. `now` is the monotonic time since any fixed
    /// instant.
    ///
    /// Returns `None` if it needs more input, or if [`takes_input`](Self::takes_input) is false. Call it again after each
    /// read and each write.
    ///
    /// # Errors
    /// Returns a connection error if the peer violated the protocol or a limit. The output then has a GOAWAY frame.
    pub fn next(&mut self, input: &mut BytesMut, now: Duration) -> Result<Option<Event>, Error> {
        self.now = now;
        let event = match self.error {
            Some(error) => Err(error),
            None => self.step(input),
        };
        if let Err(error) = event {
            self.fail(error);
        }
        event
    }

    fn step(&mut self, input: &mut BytesMut) -> Result<Option<Event>, Error> {
        if let Some(event) = self.events.pop_front() {
            return Ok(Some(event));
        }
        if self.phase == Phase::Nothing && !self.begin(input)? {
            return Ok(None);
        }
        while self.takes_input() {
            let Some(frame) = FrameHead::of_next(input)? else {
                return Ok(None);
            };
            input.advance(frame::HEAD_BYTES);
            let payload = input.split_to(frame.length);
            if let Some(event) = self.take(frame, payload)? {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    /// Reads the preface; false if more of it has to come.
    fn begin(&mut self, input: &mut BytesMut) -> Result<bool, Error> {
        let there = input.len().min(frame::PREFACE.len());
        if input[..there] != frame::PREFACE[..there] {
            return Err(Error::protocol("invalid HTTP/2 connection preface"));
        }
        if there < frame::PREFACE.len() {
            return Ok(false);
        }
        input.advance(there);
        self.phase = Phase::Preface;
        Ok(true)
    }

    /// Fills `slices` with the next bytes to write, and returns the number of slices filled. Large payloads are not
    /// copied.
    pub fn output<'a>(&'a mut self, slices: &mut [IoSlice<'a>]) -> usize {
        self.fill();
        self.out.slices(slices)
    }

    /// Removes the first `bytes` from the output, after the caller has written them to the socket.
    pub fn wrote(&mut self, bytes: usize) {
        self.out.advance(bytes);
    }

    /// Returns whether the connection can process input. If not, some of the output must be written first.
    pub fn takes_input(&self) -> bool {
        self.out.len() < MAX_UNWRITTEN_BYTES
    }

    /// Returns whether there is output to write.
    pub fn has_output(&mut self) -> bool {
        self.fill();
        !self.out.is_empty()
    }

    /// Returns the size of the output, excluding the data in the streams' send queues.
    pub fn unwritten_bytes(&self) -> usize {
        self.out.len()
    }

    /// Whether more than half of the connection's receive window is held by data that is not
    /// [released](Self::release). While that lasts, the window does not reopen, and every stream will stall.
    pub const fn is_congested(&self) -> bool {
        self.receive.unreleased() > self.options.connection_window_bytes / 2
    }

    /// Returns the number of open streams.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the buffered size of an incomplete header block. Flow control does not count these bytes.
    pub fn open_head_bytes(&self) -> usize {
        self.block.bytes.len()
    }

    /// Queues a keepalive PING. Any later input shows that the peer is alive.
    pub fn ping(&mut self) {
        self.put_ping(frame::KEEPALIVE, 0);
    }

    /// Starts a graceful shutdown. Open streams continue, but the client opens no new ones. A server sends GOAWAY.
    pub fn stop(&mut self) {
        if self.side == Side::Client {
            self.stop = Stop::Done;
        } else if self.stop == Stop::No {
            self.stop = Stop::Announced;
            let out = self.out.buffer();
            // Requests may be on their way. The answer to the ping says that no more are.
            frame::put_goaway(out, window::MAX_BYTES, Reason::NO_ERROR, "");
            self.put_ping(frame::LAST_CALL, 0);
        }
    }

    /// Returns whether the caller can close the socket: all output is written, and either the connection has failed, or
    /// one side has shut it down and no stream is open.
    pub fn is_finished(&self) -> bool {
        let is_over =
            self.streams.len() == 0 && (self.stop == Stop::Done || self.farewell.is_some());
        self.out.is_empty() && (is_over || self.error.is_some())
    }

    fn put_ping(&mut self, payload: [u8; 8], flags: u8) {
        let out = self.out.buffer();
        frame::put_head(out, payload.len(), frame::PING, flags, 0);
        out.extend_from_slice(&payload);
    }

    /// Ends the connection. Only the first error counts.
    fn fail(&mut self, error: Error) {
        if self.error.is_none() {
            self.error = Some(error);
            // Of the server's streams, which there are none of.
            let last = match self.side {
                Side::Server => self.last,
                Side::Client => 0,
            };
            frame::put_goaway(self.out.buffer(), last, error.reason, error.what);
        }
    }

    /// Counts a frame that costs work and leads nowhere.
    fn bear(&mut self, cost: u32) -> Result<(), Error> {
        if self.patience.spend(cost, self.now) {
            return Ok(());
        }
        let what = "too many frames without request progress";
        Err(Error::new(Reason::ENHANCE_YOUR_CALM, what))
    }
}
