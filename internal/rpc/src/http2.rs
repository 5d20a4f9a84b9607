//! Connections of HTTP/2: gRPC, and what else comes that way.
//!
//! One task for each connection (tokio) reads, runs the calls, and writes. What the bytes mean is for
//! [`varve_wire`] to say; this side knows sockets, time and services.
//!
//! # A round
//! 1. Look at the calls that were woken.
//! 2. Read what is there, and begin the calls in it. Many end at once.
//! 3. Write all answers together.
//!
//! # Failure model
//! An error of the socket, or of the client against HTTP/2, ends the connection and drops its calls.

mod partial_headers;
mod plain;
mod signals;
mod slot;
mod wakes;

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Method as HttpMethod;
use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use varve_proto::rpc::{Kind, Method};
use varve_wire::hpack::Block;
use varve_wire::{Connection, Due, Event, Head, Keepalive, Options, StreamId};

use super::RequestStream;
use super::body::ResponseStream;
use super::context::{Peer, RequestCtx};
use super::frame::{self, MessageReader};
use super::handler::HttpHandler;
use super::memory::Account;
use super::message::PREFIX_BYTES;
use super::options::ConnOptions;
use super::request_body::{self, RequestBody};
use super::service::{self, CallHeaders, Input, Services, UnaryResult};
use super::socket::Socket;
use crate::KeepaliveTimer;
use partial_headers::PartialHeaders;
use signals::{Signals, signals, stop_or_shed};
use slot::{StreamSlot, Work};
use wakes::Wakes;

/// Receive window of a stream: more than a request of default size needs, so that none waits for a window update.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Receive window of a connection, shared by its streams; also bounds unread requests outside the budget.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Metadata a request may have, names and overhead included: what grpc-go's servers take.
const METADATA_BYTES: u32 = 16 << 20;
/// How long a client may take to acknowledge that the server stops, before a connection without calls is cut; also to
/// read why its connection ends.
const FAREWELL: Duration = Duration::from_millis(250);

/// Least room for a read.
const READ_BYTES: usize = 4 << 10;
/// The same after a read that was full.
const LONG_READ_BYTES: usize = 64 << 10;
/// Slices in one write.
const SLICES: usize = 64;
/// Heads whose meaning is remembered, as many as the connection keeps decoded.
const MAX_KNOWN: usize = 8;
/// Futures of calls whose memory is kept for the next ones.
const MAX_SPARE: usize = 32;
/// The same while no stream is open.
const IDLE_SPARE: usize = 2;

/// Places that belong to no stream, and the first that does.
const READ: usize = 0;
const WRITE: usize = 1;
const SIGNAL: usize = 2;
const ALIVE: usize = 3;
const ROOM: usize = 4;
const STREAMS: usize = 5;

/// Whom a connection is for, and who answers.
pub(super) struct Site<S> {
    pub(super) services: Arc<S>,
    pub(super) http: Arc<dyn HttpHandler>,
    pub(super) peer: Peer,
    pub(super) account: Arc<Account>,
    pub(super) shed: Option<watch::Receiver<bool>>,
}

/// Serves a connection of which `input` was read already, until its end, or until `stop` and then as long as it has
/// calls open.
pub(super) async fn serve<S>(
    io: Socket,
    input: BytesMut,
    site: Site<S>,
    options: &ConnOptions,
    stop: watch::Receiver<bool>,
) where
    S: Services,
{
    let peer = site.peer.clone();
    let mut connection = Http2::new(io, input, site, options, service::unary, stop);
    let wakes = Arc::clone(&connection.wakes);
    let ended = poll_fn(|cx| wakes.poll(cx, || connection.round())).await;
    match ended {
        Ok(End::Finished) => drop(timeout(FAREWELL, connection.io.shutdown()).await),
        Ok(End::Refused) => {
            tracing::debug!(error = ?connection.refused, ?peer, "connection failed");
            // With bytes unread, closing would take the reason back from the client.
            let mut io = connection.io;
            let farewell = async {
                io.shutdown().await?;
                tokio::io::copy(&mut io, &mut tokio::io::sink()).await
            };
            drop(timeout(FAREWELL, farewell).await);
        }
        Ok(End::Cut) => {}
        Err(error) => tracing::debug!(%error, ?peer, "connection failed"),
    }
}

/// How a connection ended.
#[derive(Clone, Copy, Debug)]
enum End {
    Finished,
    /// The client broke a rule.
    Refused,
    /// Without a word.
    Cut,
}

/// A connection. `C` begins a unary call, whose future is `F`.
struct Http2<S, C, F> {
    io: Socket,
    wire: Connection,
    /// Read, and not understood yet.
    input: BytesMut,
    site: Site<S>,
    max_receive_bytes: usize,
    call: C,
    /// By the places of their streams.
    places: Vec<StreamSlot<F>>,
    spare: Vec<Pin<Box<Option<F>>>>,
    known: Vec<(Arc<Head>, CallHeaders)>,
    /// Unary calls whose requests had not ended when the head came.
    begun: Vec<StreamId>,
    wakes: Arc<Wakes>,
    own: [wakes::WakeSlot; STREAMS],
    woken: Vec<usize>,
    can_read: bool,
    can_write: bool,
    /// Whether the stream has kept some of what was written: one with TLS takes more than its socket.
    keeps_some: bool,
    is_closed: bool,
    read_bytes: usize,
    signals: Signals,
    was_idle: bool,
    alive: Option<KeepaliveTimer>,
    open_head: PartialHeaders,
    has_room: bool,
    began: Instant,
    heard: Instant,
    refused: Option<varve_wire::Error>,
}

impl<S, C, F> Http2<S, C, F>
where
    S: Services,
    C: Fn(Arc<S>, RequestCtx, Input<RequestBody>) -> F,
    F: Future<Output = UnaryResult>,
{
    fn new(
        io: Socket,
        input: BytesMut,
        site: Site<S>,
        options: &ConnOptions,
        call: C,
        stop: watch::Receiver<bool>,
    ) -> Self {
        let wakes = Arc::new(Wakes::default());
        let limits = Options {
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: CONNECTION_WINDOW_BYTES,
            max_streams: options.max_concurrent_streams,
            max_head_bytes: METADATA_BYTES,
            // etcd serves gRPC over TLS through Go's HTTP server, which has no ping policy. Clients rely on that.
            min_ping_interval: options.min_ping_interval.filter(|_| !site.peer.secure),
            ..Options::default()
        };
        let stop = stop_or_shed(stop, site.shed.clone());
        let now = Instant::now();
        let keepalive = options.keepalive_interval.map(|interval| Keepalive {
            interval,
            timeout: options.keepalive_timeout,
            while_idle: true,
        });
        let own: [wakes::WakeSlot; STREAMS] = std::array::from_fn(|number| wakes.place(number));
        for number in [SIGNAL, ALIVE] {
            own[number].waker.wake_by_ref();
        }
        Self {
            io,
            wire: Connection::new(limits),
            input,
            max_receive_bytes: options.max_receive_bytes,
            call,
            places: Vec::new(),
            spare: Vec::new(),
            known: Vec::new(),
            begun: Vec::new(),
            own,
            wakes,
            woken: Vec::new(),
            can_read: true,
            can_write: true,
            keeps_some: false,
            is_closed: false,
            read_bytes: READ_BYTES,
            signals: signals(&site.account, stop),
            was_idle: false,
            alive: keepalive.map(KeepaliveTimer::new),
            open_head: PartialHeaders::new(Arc::clone(&site.account)),
            has_room: true,
            began: now,
            heard: now,
            refused: None,
            site,
        }
    }

    fn round(&mut self) -> Poll<io::Result<End>> {
        let mut woken = std::mem::take(&mut self.woken);
        self.wakes.take(&mut woken);
        let mut end = None;
        for number in woken.drain(..) {
            // First of all: from here on, a wake is news.
            if let Some(own) = self.own.get(number) {
                own.begin();
            }
            match number {
                READ => self.can_read = true,
                WRITE => self.can_write = true,
                SIGNAL => end = end.or(self.signal()),
                ALIVE => end = end.or(self.check_alive()),
                ROOM => self.wait_for_room(),
                _ => self.look(number - STREAMS),
            }
        }
        self.woken = woken;
        if let Some(end) = end {
            return Poll::Ready(Ok(end));
        }
        loop {
            self.listen();
            while self.can_read && self.has_room && self.wire.takes_input() && self.read()? {
                self.listen();
            }
            self.begin_late();
            // What is written makes room for more answers, and for requests that had to wait.
            if !self.write()? {
                break;
            }
        }
        // A client that only stopped sending may still read.
        let is_over = self.is_closed && self.can_write;
        if !is_over && (self.keeps_some || !self.wire.is_finished()) {
            return Poll::Pending;
        }
        Poll::Ready(Ok(if self.refused.is_some() {
            End::Refused
        } else {
            End::Finished
        }))
    }

    /// Reads once. Returns whether there may be more to read.
    fn read(&mut self) -> io::Result<bool> {
        self.input.reserve(self.read_bytes);
        let room = self.input.capacity() - self.input.len();
        let cx = &mut Context::from_waker(&self.own[READ].waker);
        let reading = pin!(self.io.read_buf(&mut self.input));
        match reading.poll(cx)? {
            Poll::Ready(0) => {
                self.can_read = false;
                self.is_closed = true;
                Ok(false)
            }
            Poll::Ready(read) => {
                self.heard = Instant::now();
                self.read_bytes = if read == room {
                    LONG_READ_BYTES
                } else {
                    READ_BYTES
                };
                Ok(true)
            }
            Poll::Pending => {
                self.can_read = false;
                self.keep_little();
                Ok(false)
            }
        }
    }

    /// Frees what a busy time left behind: most connections rest most of the time.
    fn keep_little(&mut self) {
        if self.input.is_empty() && self.input.capacity() >= LONG_READ_BYTES {
            self.input = BytesMut::new();
        }
        if self.wire.streams() == 0 {
            self.spare.truncate(IDLE_SPARE);
        }
    }

    /// Writes as much as the socket takes. Returns whether that was anything.
    fn write(&mut self) -> io::Result<bool> {
        let mut has_written = false;
        while self.can_write && self.wire.has_output() {
            let cx = &mut Context::from_waker(&self.own[WRITE].waker);
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = self.wire.output(&mut slices);
            match Pin::new(&mut self.io).poll_write_vectored(cx, &slices[..count])? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(written) => {
                    self.wire.wrote(written);
                    has_written = true;
                }
                Poll::Pending => self.can_write = false,
            }
        }
        if has_written || (self.keeps_some && self.can_write) {
            let cx = &mut Context::from_waker(&self.own[WRITE].waker);
            // It goes on only when it is asked to.
            self.keeps_some = Pin::new(&mut self.io).poll_flush(cx)?.is_pending();
            self.can_write &= !self.keeps_some;
        }
        Ok(has_written)
    }

    /// Takes what the input says.
    fn listen(&mut self) {
        if self.refused.is_some() {
            return;
        }
        let now = self.heard - self.began;
        loop {
            match self.wire.next(&mut self.input, now) {
                Ok(Some(Event::Head { stream, head, ends })) => {
                    self.request(stream, &head, ends);
                }
                Ok(Some(Event::Data { stream, data, ends })) => self.data(stream, data, ends),
                Ok(Some(Event::Reset { stream, .. })) => {
                    if let Some(place) = self.places.get_mut(stream.place()) {
                        place.clear();
                    }
                }
                Ok(Some(Event::Sent { stream })) => self.look(stream.place()),
                Ok(None) => break,
                Err(error) => {
                    self.refused = Some(error);
                    self.begun.clear();
                    self.places.clear();
                    break;
                }
            }
        }
        if !self.open_head.has(self.wire.open_head_bytes()) {
            self.wait_for_room();
        }
    }

    fn request(&mut self, stream: StreamId, head: &Arc<Head>, ends: bool) {
        while self.places.len() <= stream.place() {
            let number = STREAMS + self.places.len();
            self.places.push(StreamSlot::new(self.wakes.place(number)));
        }
        self.places[stream.place()].stream = Some(stream);
        self.places[stream.place()].keeps_leases = false;
        if !service::is_grpc(head) {
            return self.page(stream, head, ends);
        }
        let asked = match self.asked(head) {
            Ok(asked) => asked,
            Err(answer) => {
                self.places[stream.place()].clear();
                return self.wire.head(stream, &answer, true);
            }
        };
        let ctx = asked.begin(
            self.heard,
            self.site.peer.clone(),
            Arc::clone(&self.site.account),
        );
        if ctx.method.kind() == Kind::Unary {
            self.places[stream.place()].work = Work::Begun(ctx, Bytes::new());
            if ends {
                // There is no message, and the call says so.
                self.data(stream, Bytes::new(), true);
            } else {
                self.begun.push(stream);
            }
        } else {
            self.places[stream.place()].keeps_leases = ctx.method == Method::LeaseKeepAlive;
            let body = self.body(stream, ends);
            let limit_bytes = self.max_receive_bytes;
            let account = Arc::clone(&self.site.account);
            let requests = RequestStream::new(body, &ctx.headers, limit_bytes, account);
            let services = Arc::clone(&self.site.services);
            let (receiver, handler) = service::start(services, ctx, requests);
            self.wire.head(stream, &service::HEAD, false);
            self.work(stream, Work::Stream(ResponseStream::new(receiver, handler)));
        }
    }

    /// What a head asks for. Heads that the connection keeps are read once.
    fn asked(&mut self, head: &Arc<Head>) -> Result<CallHeaders, Block> {
        let mut known = self.known.iter();
        if let Some((_, asked)) = known.find(|(known, _)| Arc::ptr_eq(known, head)) {
            return Ok(asked.clone());
        }
        let asked = CallHeaders::read(head)?;
        // Only then somebody else holds it.
        if Arc::strong_count(head) > 1 {
            if self.known.len() == MAX_KNOWN {
                self.known.remove(0);
            }
            self.known.push((Arc::clone(head), asked.clone()));
        }
        Ok(asked)
    }

    fn data(&mut self, stream: StreamId, data: Bytes, ends: bool) {
        let Some(place) = self.places.get_mut(stream.place()) else {
            return;
        };
        if let Some(inflow) = &place.inflow {
            inflow.push(data, ends);
            let released = inflow.released();
            if released == 0 && self.wire.is_congested() {
                // A reader that waits for memory or for the client is not woken by data.
                place.wakes.waker.wake_by_ref();
            }
            return self.wire.release(stream, released);
        }
        if let Work::Begun(ctx, held) = &mut place.work {
            let is_first = held.is_empty();
            let content = if is_first { &data } else { &*held };
            let is_plain = !ctx.headers.has_encoding && (is_first || data.is_empty());
            let message = frame::only_message(content, self.max_receive_bytes);
            match message.filter(|_| is_plain) {
                Some(message) if ends => {
                    self.wire.release(stream, PREFIX_BYTES + message.len());
                    if let Work::Begun(ctx, _) = place.take() {
                        self.begin_call(stream, ctx, Input::Message(message));
                    }
                }
                // Some clients say in a frame of its own that there is no more: it comes along.
                Some(_) if is_first => *held = data,
                _ => {
                    self.begin_late_call(stream);
                    self.data(stream, data, ends);
                }
            }
            return;
        }
        // The answer is complete already.
        self.wire.release(stream, data.len());
    }

    /// Begins the calls whose requests did not come whole and at once.
    fn begin_late(&mut self) {
        while let Some(stream) = self.begun.pop() {
            self.begin_late_call(stream);
        }
    }

    /// Begins a unary call that reads its request as it arrives.
    fn begin_late_call(&mut self, stream: StreamId) {
        let place = &mut self.places[stream.place()];
        if place.stream != Some(stream) || !matches!(place.work, Work::Begun(..)) {
            return;
        }
        if let Work::Begun(ctx, held) = place.take() {
            let body = self.body(stream, false);
            if let Some(inflow) = self.places[stream.place()].inflow.as_ref()
                && !held.is_empty()
            {
                inflow.push(held, false);
            }
            let account = Arc::clone(&self.site.account);
            let reader = MessageReader::new(body, &ctx.headers, self.max_receive_bytes, account);
            self.begin_call(stream, ctx, Input::Body(Box::new(reader)));
        }
    }

    fn begin_call(&mut self, stream: StreamId, ctx: RequestCtx, input: Input<RequestBody>) {
        let mut call = self.spare.pop().unwrap_or_else(|| Box::pin(None));
        let services = Arc::clone(&self.site.services);
        call.set(Some((self.call)(services, ctx, input)));
        self.work(stream, Work::Call(call));
    }

    /// Lets somebody read the data of a request as it arrives.
    fn body(&mut self, stream: StreamId, ends: bool) -> RequestBody {
        let place = &mut self.places[stream.place()];
        let (inflow, body) = request_body::channel(place.wakes.waker.clone());
        if ends {
            inflow.push(Bytes::new(), true);
        }
        place.inflow = Some(inflow);
        body
    }

    /// Passes a request on that is not gRPC.
    fn page(&mut self, stream: StreamId, head: &Head, ends: bool) {
        let body = self.body(stream, ends).map_err(Into::into).boxed_unsync();
        let Some(mut request) = plain::request(head, body) else {
            self.places[stream.place()].clear();
            return self.wire.head(stream, &Block::response(400), true);
        };
        let account = Arc::clone(&self.site.account);
        request.extensions_mut().insert(account);
        let is_head = *request.method() == HttpMethod::HEAD;
        let (http, peer) = (Arc::clone(&self.site.http), self.site.peer.clone());
        let page = Box::pin(async move { http.handle(request, peer).await });
        self.work(stream, Work::Page { page, is_head });
    }

    fn work(&mut self, stream: StreamId, work: Work<F>) {
        self.places[stream.place()].work = work;
        self.look(stream.place());
    }

    /// Goes on with the work in a place.
    fn look(&mut self, place: usize) {
        let Some(place) = self.places.get_mut(place) else {
            return;
        };
        place.wakes.begin();
        let Some(stream) = place.stream else {
            return;
        };
        if let Some(inflow) = &place.inflow {
            self.wire.release(stream, inflow.released());
        }
        if place.go_on(stream, &mut self.wire).is_ready()
            || place.relieve_congestion(stream, &mut self.wire, &self.site.account)
        {
            if let Work::Call(call) = place.take()
                && call.is_none()
                && self.spare.len() < MAX_SPARE
            {
                self.spare.push(call);
            }
            place.clear();
        }
    }

    fn check_alive(&mut self) -> Option<End> {
        let cx = &mut Context::from_waker(&self.own[ALIVE].waker);
        while let Poll::Ready(due) = self.alive.as_mut()?.poll(cx, self.heard, false) {
            match due {
                Due::Ping => self.wire.ping(),
                Due::End => return Some(End::Cut),
                Due::Nothing => {}
            }
        }
        None
    }

    fn wait_for_room(&mut self) {
        let cx = &mut Context::from_waker(&self.own[ROOM].waker);
        self.has_room = self.open_head.poll_room(cx).is_ready();
    }
}
