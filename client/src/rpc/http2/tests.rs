//! Calls of a server that does what each test says.
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufStream, DuplexStream, duplex,
};
use tokio::time::timeout;
use varve_tls::{TlsFiles, self_signed};
use varve_wire::hpack::Block;
use varve_wire::{Event, Keepalive, Options, Reason, StreamId};

use super::{Connection, Incoming};
use crate::rpc::status::Code;
use crate::rpc::wire::{Failure, wrap};
use crate::{Client, Config, InProcess, Method};

/// The server's side.
struct Server<S = DuplexStream> {
    io: S,
    wire: varve_wire::Connection,
    input: BytesMut,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Server<S> {
    /// Writes all that it has to say.
    async fn write(&mut self) {
        while self.wire.has_output() {
            let mut slices = [IoSlice::new(&[]); 8];
            let count = self.wire.output(&mut slices);
            let written = self.io.write_vectored(&slices[..count]).await.unwrap();
            self.wire.wrote(written);
        }
    }

    /// The next event; `None` when the client has closed.
    async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.wire.next(&mut self.input, Duration::ZERO).unwrap() {
                return Some(event);
            }
            self.write().await;
            if self.io.read_buf(&mut self.input).await.unwrap() == 0 {
                return None;
            }
        }
    }

    /// The next request, once it is whole, and its data.
    async fn request(&mut self) -> (StreamId, Vec<u8>) {
        let mut request = Vec::new();
        loop {
            match self.next().await.unwrap() {
                Event::Data { stream, data, ends } => {
                    request.extend_from_slice(&data);
                    self.wire.release(stream, data.len());
                    if ends {
                        return (stream, request);
                    }
                }
                Event::Head { .. } | Event::Sent { .. } | Event::Reset { .. } => {}
            }
        }
    }

    fn answer(&mut self, stream: StreamId, message: &[u8]) {
        self.wire.head(stream, &Block::response(200), false);
        self.wire.data(stream, wrap(message));
        let trailers = Block::trailers().with("grpc-status", "0");
        self.wire.finish(stream, Some(&trailers));
    }
}

async fn connect(options: Options, keepalive: Option<Keepalive>) -> (Connection, Server) {
    let (near, far) = duplex(1 << 20);
    let mut server = Server {
        io: far,
        wire: varve_wire::Connection::new(options),
        input: BytesMut::new(),
    };
    server.write().await;
    let connection = Connection::start(near, keepalive).await.unwrap();
    (connection, server)
}

fn call(connection: &Connection, message: &'static [u8]) -> Result<Incoming, Failure> {
    let head = Block::post("/a").with(":scheme", "http");
    connection.call(head, Some(wrap(message)), true, usize::MAX)
}

async fn only_answer(incoming: &mut Incoming) -> Result<Bytes, Failure> {
    let answer = incoming.next().await?;
    assert_eq!(incoming.next().await?, None);
    Ok(answer.unwrap())
}

#[tokio::test]
async fn calls_wait_until_the_server_takes_another_stream() {
    let options = Options {
        max_streams: Some(1),
        ..Options::default()
    };
    let (connection, mut server) = connect(options, None).await;
    let mut calls: Vec<Incoming> = (0..3).map(|_| call(&connection, b"x").unwrap()).collect();
    drop(calls.remove(1));
    for answer in [b"1", b"2"] {
        let (stream, request) = server.request().await;
        assert_eq!(request, wrap(b"x"));
        server.answer(stream, answer);
        server.write().await;
        assert_eq!(only_answer(&mut calls[0]).await.unwrap(), &answer[..]);
        calls.remove(0);
    }
}

#[tokio::test]
async fn what_a_stopping_server_has_not_looked_at_is_unsent() {
    let options = Options {
        max_streams: Some(2),
        ..Options::default()
    };
    let (connection, mut server) = connect(options, None).await;
    let mut first = call(&connection, b"x").unwrap();
    let (stream, _) = server.request().await;
    let mut second = call(&connection, b"x").unwrap();
    let mut waiting = call(&connection, b"x").unwrap();
    tokio::task::yield_now().await;
    // GOAWAY: nothing after the first stream.
    let goaway = b"\0\0\x08\x07\0\0\0\0\0\0\0\0\x01\0\0\0\0";
    server.io.write_all(goaway).await.unwrap();
    assert!(second.next().await.unwrap_err().unsent);
    assert!(waiting.next().await.unwrap_err().unsent);
    assert!(connection.is_closed() && call(&connection, b"x").unwrap_err().unsent);
    server.answer(stream, b"1");
    server.write().await;
    assert_eq!(only_answer(&mut first).await.unwrap(), &b"1"[..]);
}

#[tokio::test]
async fn a_lost_connection_says_which_requests_never_left() {
    let (near, far) = duplex(600);
    let mut server = Server {
        io: far,
        wire: varve_wire::Connection::new(Options::default()),
        input: BytesMut::new(),
    };
    server.write().await;
    let connection = Connection::start(near, None).await.unwrap();
    let mut sent = call(&connection, &[0; 900]).unwrap();
    tokio::task::yield_now().await;
    // The first one fills the way to the server.
    let mut unsent = call(&connection, b"x").unwrap();
    tokio::task::yield_now().await;
    drop(server);
    let failure = sent.next().await.unwrap_err();
    assert_eq!(
        (failure.status.code, failure.unsent),
        (Code::Unavailable, false)
    );
    assert!(unsent.next().await.unwrap_err().unsent);
    assert!(call(&connection, b"x").unwrap_err().unsent);
}

/// A socket that is reset after a number of writes.
struct Breaking<S> {
    socket: S,
    writes_left: Arc<AtomicUsize>,
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Breaking<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.writes_left.load(Ordering::Relaxed) == 0 {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        self.writes_left.fetch_sub(1, Ordering::Relaxed);
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[tokio::test(start_paused = true)]
async fn input_is_still_read_after_a_failed_write() {
    let (near, far) = duplex(1 << 20);
    let (reader, socket) = tokio::io::split(near);
    let writes_left = Arc::new(AtomicUsize::new(usize::MAX));
    let writer = Breaking {
        socket,
        writes_left: Arc::clone(&writes_left),
    };
    let mut server = Server {
        io: far,
        wire: varve_wire::Connection::new(Options::default()),
        input: BytesMut::new(),
    };
    server.write().await;
    let near = tokio::io::join(reader, writer);
    let connection = Connection::start(near, None).await.unwrap();
    let mut answered = call(&connection, b"x").unwrap();
    let (stream, _) = server.request().await;

    writes_left.store(0, Ordering::Relaxed);
    let mut unanswered = call(&connection, b"x").unwrap();
    // More than the backlog at which reading pauses.
    let _backlog: Vec<_> = (0..100).map(|_| call(&connection, &[0; 16_000])).collect();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(call(&connection, b"x").unwrap_err().unsent);
    server.answer(stream, b"1");
    server.write().await;
    assert_eq!(only_answer(&mut answered).await.unwrap(), &b"1"[..]);
    // The server never closes its side, so only the deadline ends this call.
    let failure = unanswered.next().await.unwrap_err();
    assert!(failure.status.message.contains("connection reset"));
    assert!(!failure.unsent);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_left_during_a_failed_tls_write_is_not_unsent() {
    let dir = tempfile::tempdir().unwrap();
    let files = self_signed(dir.path(), &["localhost".to_owned()], 1).unwrap();
    let trust = TlsFiles {
        trusted_ca: Some(files.cert.clone()),
        ..TlsFiles::default()
    };
    let (client_tls, server_tls) = (trust.client().unwrap(), files.server(&[]).unwrap());
    let (near, far) = duplex(1 << 20);
    let (reader, socket) = tokio::io::split(near);
    let writes_left = Arc::new(AtomicUsize::new(usize::MAX));
    let writer = Breaking {
        socket,
        writes_left: Arc::clone(&writes_left),
    };
    let near = client_tls.connect("localhost", tokio::io::join(reader, writer));
    let (near, far) = tokio::join!(near, server_tls.accept(far, None));
    let mut server = Server {
        io: far.unwrap(),
        wire: varve_wire::Connection::new(Options::default()),
        input: BytesMut::new(),
    };
    server.write().await;
    let connection = Connection::start(near.unwrap(), None).await.unwrap();
    let mut first = call(&connection, b"x").unwrap();
    let (stream, _) = server.request().await;
    server.answer(stream, b"");
    server.write().await;
    only_answer(&mut first).await.unwrap();

    // These need two TLS records, and only the first one leaves.
    writes_left.store(1, Ordering::Relaxed);
    let mut arrived = call(&connection, b"once").unwrap();
    let _long = call(&connection, &[0; 16_384]).unwrap();
    assert_eq!(server.request().await.1, wrap(b"once"));
    assert!(!arrived.next().await.unwrap_err().unsent);
}

/// Programs that block on one call after the other may do so in a runtime for each.
#[test]
fn calls_do_not_wait_for_a_runtime_that_is_gone() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let first = runtime();
    let (connection, _server) = first.block_on(connect(Options::default(), None));
    let mut open = call(&connection, b"x").unwrap();
    drop(first);
    runtime().block_on(async {
        assert!(open.next().await.unwrap_err().unsent);
        assert!(connection.is_closed() && call(&connection, b"x").unwrap_err().unsent);
    });
}

#[tokio::test]
async fn a_call_that_nobody_waits_for_is_cancelled_and_so_is_the_connection() {
    let (connection, mut server) = connect(Options::default(), None).await;
    let dropped = call(&connection, b"x").unwrap();
    let (stream, _) = server.request().await;
    drop((connection, dropped));
    let reason = Reason::CANCEL;
    assert_eq!(server.next().await, Some(Event::Reset { stream, reason }));
    assert_eq!(server.next().await, None);
}

#[tokio::test]
async fn messages_go_both_ways_and_a_long_answer_comes_whole() {
    let (connection, mut server) = connect(Options::default(), None).await;
    let head = Block::post("/a").with(":scheme", "http");
    let mut stream = connection.call(head, None, false, usize::MAX).unwrap();
    for message in [b"a", b"b"] {
        stream.send(wrap(message));
    }
    let mut sent = Vec::new();
    let id = loop {
        if let Some(Event::Data { stream, data, .. }) = server.next().await {
            sent.extend_from_slice(&data);
            if sent.len() == 12 {
                break stream;
            }
        }
    };
    assert_eq!(sent, [wrap(b"a"), wrap(b"b")].concat());
    // More than all windows allow at once.
    let long: Vec<u8> = (0..40_u32 << 20).map(|at| at.to_be_bytes()[2]).collect();
    server.answer(id, &long);
    let serving = tokio::spawn(async move { while server.next().await.is_some() {} });
    assert!(stream.next().await.unwrap().unwrap() == long);
    assert_eq!(stream.next().await.unwrap(), None);
    drop((connection, stream));
    serving.await.unwrap();
}

/// TLS is such a stream: it takes more than the socket does, and keeps the rest until it is asked to go on.
#[tokio::test]
async fn what_a_stream_has_kept_is_sent_when_there_is_room() {
    let (near, far) = duplex(100);
    let mut server = Server {
        io: far,
        wire: varve_wire::Connection::new(Options::default()),
        input: BytesMut::new(),
    };
    server.write().await;
    let near = BufStream::with_capacity(1000, 10_000, near);
    let connection = Connection::start(near, None).await.unwrap();
    let _call = call(&connection, &[7; 2000]).unwrap();
    let request = timeout(varve_testkit::TIMEOUT, server.request()).await;
    assert_eq!(request.unwrap().1, wrap(&[7; 2000]));
}

#[tokio::test]
async fn refusals_are_told_apart() {
    let (connection, mut server) = connect(Options::default(), None).await;
    let trailers = |status| Block::response(200).with("grpc-status", status);
    type Answer = fn(&mut Server, StreamId, &Block);
    let cases: [(Answer, &str, Code, bool); 6] = [
        (
            |s, id, head| s.wire.head(id, head, true),
            "5",
            Code::NotFound,
            false,
        ),
        (
            |s, id, _| s.wire.head(id, &Block::response(503), false),
            "",
            Code::Unavailable,
            false,
        ),
        (
            |s, id, _| s.wire.head(id, &Block::response(200), true),
            "",
            Code::Unavailable,
            false,
        ),
        (
            |s, id, _| s.wire.reset(id, Reason::REFUSED_STREAM),
            "",
            Code::Unavailable,
            true,
        ),
        (
            |s, id, _| s.wire.reset(id, Reason::CANCEL),
            "",
            Code::Canceled,
            false,
        ),
        (
            |s, id, _| s.wire.reset(id, Reason::ENHANCE_YOUR_CALM),
            "",
            Code::ResourceExhausted,
            false,
        ),
    ];
    for (answer, status, code, unsent) in cases {
        let mut call = call(&connection, b"x").unwrap();
        let (stream, _) = server.request().await;
        answer(&mut server, stream, &trailers(status));
        server.write().await;
        let failure = call.next().await.unwrap_err();
        assert_eq!((failure.status.code, failure.unsent), (code, unsent));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_given_up_only_while_somebody_waits() {
    let keepalive = Keepalive {
        interval: Duration::from_secs(10),
        timeout: Duration::from_secs(5),
        while_idle: false,
    };
    let (connection, _server) = connect(Options::default(), Some(keepalive)).await;
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert!(!connection.is_closed());
    let failure = call(&connection, b"x").unwrap().next().await.unwrap_err();
    assert!(
        failure.status.message.contains("keepalive ping timed out"),
        "{failure:?}"
    );
    assert!(connection.is_closed());
}

#[tokio::test]
async fn whoever_does_not_speak_http2_is_no_server() {
    let (near, mut far) = duplex(1000);
    far.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        .await
        .unwrap();
    Connection::start(near, None).await.unwrap_err();
    let (near, far) = duplex(1000);
    drop(far);
    assert_eq!(
        Connection::start(near, None).await.unwrap_err().to_string(),
        "EOF"
    );
}

/// A client whose first connection breaks between a response and its trailers.
fn client_that_loses_trailers() -> Client {
    let is_first = AtomicBool::new(true);
    let connect = move || {
        let (near, far) = duplex(1 << 20);
        let mut server = Server {
            io: far,
            wire: varve_wire::Connection::new(Options::default()),
            input: BytesMut::new(),
        };
        let is_first = is_first.swap(false, Ordering::Relaxed);
        tokio::spawn(async move {
            let (stream, _) = server.request().await;
            if is_first {
                server.wire.head(stream, &Block::response(200), false);
                server.wire.data(stream, wrap(b"first"));
                server.write().await;
            } else {
                server.answer(stream, b"second");
                while server.next().await.is_some() {}
            }
        });
        near
    };
    let config = Config {
        in_process: Some(InProcess::new(connect)),
        ..Config::new([InProcess::ENDPOINT])
    };
    Client::new(&config).unwrap()
}

#[tokio::test]
async fn only_a_repeatable_call_is_retried_after_lost_trailers() {
    let call = async |method| client_that_loses_trailers().call(method, b"x").await;
    assert_eq!(call(Method::repeatable("/a")).await.unwrap(), "second");
    let error = call(Method::once("/a")).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::Unavailable), "{error}");
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_leader_uses_up_no_attempts() {
    let connector = InProcess::new(|| {
        let (near, io) = duplex(1 << 20);
        tokio::spawn(async move {
            let mut server = Server {
                io,
                wire: varve_wire::Connection::new(Options::default()),
                input: BytesMut::new(),
            };
            let outage = std::iter::repeat_n("etcdserver: no leader", 150);
            for message in outage.chain(["etcdserver: leader changed"]) {
                let (stream, _) = server.request().await;
                server.wire.head(stream, &Block::response(200), false);
                let trailers = Block::trailers()
                    .with("grpc-status", "14")
                    .with("grpc-message", message);
                server.wire.finish(stream, Some(&trailers));
            }
            let (stream, _) = server.request().await;
            server.answer(stream, b"");
            while server.next().await.is_some() {}
        });
        near
    });
    let config = Config {
        in_process: Some(connector),
        ..Config::new([InProcess::ENDPOINT])
    };
    let client = Client::new(&config).unwrap().seeking_leader();
    assert_eq!(client.get("k").await.unwrap().count, 0);
}
