//! The task of one connection.
//!
//! # A round
//! 1. Begin the calls that wait in the inbox, and go on with those that have more to say.
//! 2. Read what is there, and put it into the calls.
//! 3. Write all requests together, and wake the callers.
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};
use varve_rpc::KeepaliveTimer;
use varve_wire::{Connection, Due, Event, Head, Keepalive, Options, Reason, StreamId};

use super::call::{Call, State};
use super::inbox::Inbox;
use crate::rpc::status::Status;
use crate::rpc::wire::Failure;

/// Flow-control windows: a large answer does not wait for window updates.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Headers of an answer; error texts can be long.
const HEAD_BYTES: u32 = 16 << 20;
/// Least room for a read.
const READ_BYTES: usize = 4 << 10;
/// The same after a read that was full.
const LONG_READ_BYTES: usize = 64 << 10;
/// Slices in one write.
const SLICES: usize = 64;
/// How long a connection is still read after a write has failed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// A call that has a stream.
#[derive(Debug)]
struct Open {
    call: Arc<Call>,
    /// Bytes that were written before its request.
    behind: u64,
}

/// The task.
#[derive(Debug)]
pub(super) struct Task<S> {
    stream: S,
    wire: Connection,
    inbox: Arc<Inbox>,
    /// Read, and not understood yet.
    input: BytesMut,
    read_bytes: usize,
    /// Bytes that were written, or may have been by a write that failed.
    written: u64,
    /// Whether the stream has kept some of them: one with TLS takes more than its socket.
    keeps_some: bool,
    /// The error of a failed write, and the deadline for reading the remaining input.
    write_failure: Option<(String, Pin<Box<Sleep>>)>,
    /// By the places of their streams.
    open: Vec<Option<Open>>,
    /// Calls for which the server takes no stream yet.
    waiting: VecDeque<Arc<Call>>,
    /// Calls to look at. Empty between two rounds, like the next one: only their memory stays.
    calls: Vec<Arc<Call>>,
    callers: Vec<Waker>,
    alive: Option<KeepaliveTimer>,
    heard: Instant,
    /// Told when the server has said how it wants to be spoken to.
    greeted: Option<oneshot::Sender<io::Result<()>>>,
    /// Why the connection is over, once it is.
    why: String,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Task<S> {
    pub(super) fn new(
        stream: S,
        inbox: Arc<Inbox>,
        keepalive: Option<Keepalive>,
        greeted: oneshot::Sender<io::Result<()>>,
    ) -> Self {
        let options = Options {
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: CONNECTION_WINDOW_BYTES,
            max_head_bytes: HEAD_BYTES,
            ..Options::default()
        };
        Self {
            stream,
            wire: Connection::client(options),
            inbox,
            input: BytesMut::new(),
            read_bytes: READ_BYTES,
            written: 0,
            keeps_some: false,
            write_failure: None,
            open: Vec::new(),
            waiting: VecDeque::new(),
            calls: Vec::new(),
            callers: Vec::new(),
            alive: keepalive.map(KeepaliveTimer::new),
            heard: Instant::now(),
            greeted: Some(greeted),
            why: "the connection is closed".to_owned(),
        }
    }

    /// Ready when nobody needs the connection any more.
    fn round(&mut self, cx: &mut Context<'_>) -> io::Result<Poll<()>> {
        let mut calls = std::mem::take(&mut self.calls);
        let is_abandoned = self.inbox.take(&mut calls, cx.waker());
        for call in calls.drain(..) {
            self.look(call);
        }
        self.calls = calls;
        loop {
            self.listen()?;
            while self.wire.takes_input() && self.read(cx)? {
                self.listen()?;
            }
            // What is written makes room for more answers.
            if !self.write(cx) {
                break;
            }
        }
        self.check_alive(cx)?;
        if let Some((error, deadline)) = &mut self.write_failure
            && deadline.as_mut().poll(cx).is_ready()
        {
            return Err(io::Error::other(error.clone()));
        }
        let is_idle = self.wire.streams() == 0 && self.waiting.is_empty();
        let is_over = is_idle && (is_abandoned || self.wire.is_finished());
        Ok(if is_over {
            Poll::Ready(())
        } else {
            Poll::Pending
        })
    }

    /// Sends what a call has to say.
    fn look(&mut self, call: Arc<Call>) {
        let mut state = call.lock();
        if state.is_dropped {
            if let Some(stream) = state.stream.take() {
                drop(state);
                self.wire.reset(stream, Reason::CANCEL);
                self.open[stream.place()] = None;
                self.begin_waiting();
            }
            return;
        }
        if state.end.is_some() || state.is_waiting {
            return;
        }
        let Some(stream) = state.stream.or_else(|| self.begin(&call, &mut state)) else {
            if self.wire.opens_later() {
                state.is_waiting = true;
                drop(state);
                self.waiting.push_back(call);
            } else {
                let status = Status::unavailable("the connection is draining");
                let unsent = Failure {
                    status,
                    unsent: true,
                };
                self.callers.extend(state.end(Err(unsent)));
            }
            return;
        };
        for message in state.outgoing.drain(..) {
            self.wire.data(stream, message);
        }
        if std::mem::take(&mut state.ends) {
            self.wire.finish(stream, None);
        }
        self.wire.release(stream, std::mem::take(&mut state.taken));
    }

    /// Opens a stream for a call.
    fn begin(&mut self, call: &Arc<Call>, state: &mut State) -> Option<StreamId> {
        let behind = self.written + self.wire.unwritten_bytes() as u64;
        let stream = self.wire.open(&call.head, false)?;
        state.stream = Some(stream);
        if self.open.len() <= stream.place() {
            self.open.resize_with(stream.place() + 1, || None);
        }
        let call = Arc::clone(call);
        self.open[stream.place()] = Some(Open { call, behind });
        Some(stream)
    }

    /// Begins calls that had to wait, as far as there are streams for them now. If there will be none, they end.
    fn begin_waiting(&mut self) {
        while (!self.wire.is_full() || !self.wire.opens_later())
            && let Some(call) = self.waiting.pop_front()
        {
            call.lock().is_waiting = false;
            self.look(call);
        }
    }

    /// Takes what the input says.
    fn listen(&mut self) -> io::Result<()> {
        // Times matter to servers only.
        while let Some(event) = self
            .wire
            .next(&mut self.input, Duration::ZERO)
            .map_err(io::Error::other)?
        {
            let (stream, end) = match event {
                Event::Head { stream, head, ends } => (stream, answer(&head, ends)),
                Event::Data { stream, data, ends } => {
                    if let Some(Some(open)) = self.open.get(stream.place()) {
                        self.callers.extend(open.call.lock().arrive(data));
                    }
                    // A slow caller must not stall the others. Its stream's window bounds the memory.
                    self.wire.release_from_connection(stream);
                    (stream, ends.then(|| Err(Status::without_trailers().into())))
                }
                Event::Reset { stream, reason } => (stream, Some(Err(Failure::reset(reason)))),
                Event::Sent { .. } => continue,
            };
            if let Some(end) = end
                && let Some(open) = self.open.get_mut(stream.place()).and_then(Option::take)
            {
                // An answer may say all that it has to before its data is over.
                self.wire.reset(stream, Reason::CANCEL);
                self.callers.extend(open.call.lock().end(end));
            }
        }
        if self.wire.is_greeted()
            && let Some(greeted) = self.greeted.take()
        {
            // Nobody waits if the dial was given up.
            drop(greeted.send(Ok(())));
        }
        if !self.wire.opens_later() {
            self.inbox
                .close(Status::unavailable("the server is closing the connection"));
        }
        self.begin_waiting();
        Ok(())
    }

    /// Reads once. Returns whether there may be more to read.
    fn read(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        self.input.reserve(self.read_bytes);
        let room = self.input.capacity() - self.input.len();
        let reading = pin!(self.stream.read_buf(&mut self.input));
        let Poll::Ready(read) = reading.poll(cx)? else {
            return Ok(false);
        };
        if read == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "EOF"));
        }
        if self.alive.is_some() {
            self.heard = Instant::now();
        }
        let is_full = read == room;
        self.read_bytes = if is_full { LONG_READ_BYTES } else { READ_BYTES };
        Ok(true)
    }

    /// Writes as much as the socket takes. Returns whether that was anything.
    ///
    /// A failure only stops new calls. The server may have sent responses, a GOAWAY or a TLS alert before it closed
    /// the connection, and those say more than a broken pipe.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        if self.write_failure.is_none() {
            let error = match self.try_write(cx) {
                Ok(has_written) => return has_written,
                Err(error) => error,
            };
            let status = Status::unavailable(format!("error writing to server: {error}"));
            self.inbox.close(status);
            self.write_failure = Some((error.to_string(), Box::pin(sleep(DRAIN_TIMEOUT))));
        }
        // Discard the output, because a backlog would pause reading.
        let backlog = self.wire.unwritten_bytes();
        if backlog > 0 {
            self.wire.wrote(backlog);
        }
        backlog > 0
    }

    fn try_write(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let mut has_written = false;
        while self.wire.has_output() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = self.wire.output(&mut slices);
            let slices = &slices[..count];
            match Pin::new(&mut self.stream).poll_write_vectored(cx, slices) {
                Poll::Ready(Err(error)) => {
                    // TLS can send some records before it fails, so these requests must not be repeated.
                    self.written += slices.iter().map(|slice| slice.len() as u64).sum::<u64>();
                    return Err(error);
                }
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(written)) => {
                    self.wire.wrote(written);
                    self.written += written as u64;
                    has_written = true;
                }
                Poll::Pending => break,
            }
        }
        if has_written || self.keeps_some {
            // It goes on only when it is asked to.
            self.keeps_some = Pin::new(&mut self.stream).poll_flush(cx)?.is_pending();
        }
        Ok(has_written)
    }

    fn check_alive(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let is_idle = self.wire.streams() == 0;
        while let Some(alive) = &mut self.alive
            && let Poll::Ready(due) = alive.poll(cx, self.heard, is_idle)
        {
            if due == Due::End {
                let why = "keepalive ping timed out";
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            self.wire.ping();
            self.write(cx);
        }
        Ok(())
    }
}

/// How the head of an answer, or its trailers, ends a call; `None` if it goes on.
fn answer(head: &Head, ends: bool) -> Option<Result<(), Failure>> {
    match (Status::from_head(head), head.status()) {
        (Some(status), _) if !status.is_ok() => Some(Err(status.into())),
        (_, Some(number)) if number != 200 => Some(Err(Status::from_http(number).into())),
        (Some(_), _) if ends => Some(Ok(())),
        _ if ends => Some(Err(Status::without_trailers().into())),
        _ => None,
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Future for Task<S> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let round = this.round(cx);
        for caller in this.callers.drain(..) {
            caller.wake();
        }
        round.unwrap_or_else(|error| {
            tracing::debug!(%error, "the connection to the server failed");
            this.why = error.to_string();
            if let Some(greeted) = this.greeted.take() {
                drop(greeted.send(Err(error)));
            }
            Poll::Ready(())
        })
    }
}

/// Ends all calls, also when the task's runtime ends before it.
impl<S> Drop for Task<S> {
    fn drop(&mut self) {
        if let Some(greeted) = self.greeted.take() {
            drop(greeted.send(Err(io::Error::other(self.why.clone()))));
        }
        let status = Status::unavailable(format!("error reading from server: {}", self.why));
        self.inbox.close(status.clone());
        let mut calls = Vec::new();
        self.inbox.take(&mut calls, Waker::noop());
        calls.extend(self.waiting.drain(..));
        let written = self.written;
        let open = self.open.drain(..).flatten();
        let open = open.map(|open| (open.call, open.behind >= written));
        for (call, unsent) in open.chain(calls.into_iter().map(|call| (call, true))) {
            let status = status.clone();
            let caller = call.lock().end(Err(Failure { status, unsent }));
            if let Some(caller) = caller {
                caller.wake();
            }
        }
    }
}
