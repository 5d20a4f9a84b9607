//! WebSockets: a call whose JSON comes and goes in messages (RFC 6455).
//!
//! Each connection has a task of its own once the upgrade is answered. What the client sends becomes the request's body,
//! each line of the answer becomes a message.
//!
//! # Failure model
//! Whoever ends first, the client or the call, ends the other.

mod frame;

use std::future::Future;
use std::io;
use std::pin::pin;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tungstenite::handshake::derive_accept_key;
use varve_rpc::{HttpBody, ReadBudget};

use super::answer::Answer;
use frame::Frame;

/// The only version of the protocol.
const VERSION: &str = "13";
/// Answers to pings that may wait; more pings than that get none.
const PONGS: usize = 4;

/// The client's messages, in pieces.
pub(super) type Pieces = BoxStream<'static, Result<Bytes, io::Error>>;

/// Whether a request asks for a WebSocket.
pub(super) fn is_asked_for(headers: &HeaderMap) -> bool {
    names(headers, &header::CONNECTION, "upgrade") && names(headers, &header::UPGRADE, "websocket")
}

/// Whether `word` is in a header's list.
fn names(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    let lists = headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok());
    lists
        .flat_map(|list| list.split(','))
        .any(|known| known.trim().eq_ignore_ascii_case(word))
}

/// Answers the request for a WebSocket, and carries out `call` on it. `limit_bytes` is the longest frame taken.
pub(super) fn upgrade<C, F>(
    request: Request<HttpBody>,
    limit_bytes: usize,
    budget: ReadBudget,
    call: C,
) -> Response<HttpBody>
where
    C: FnOnce(Pieces) -> F + Send + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let headers = request.headers();
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let version = headers.get(header::SEC_WEBSOCKET_VERSION);
    let Some(key) = key.filter(|_| {
        request.method() == Method::GET && version.is_some_and(|version| version == VERSION)
    }) else {
        return refused();
    };
    // tungstenite's handshake requires a key of 16 bytes, while etcd 3.4 and 3.5.1 accept any (`any_key_is_accepted`).
    let Ok(accept) = HeaderValue::from_str(&derive_accept_key(key.as_bytes())) else {
        return refused();
    };
    let protocol = headers.get(header::SEC_WEBSOCKET_PROTOCOL);
    let names_token = protocol.is_some_and(|protocol| protocol.as_bytes().starts_with(b"Bearer"));
    let upgraded = hyper::upgrade::on(request);
    tokio::spawn(async move {
        let ended = match upgraded.await {
            Ok(io) => serve(TokioIo::new(io), limit_bytes, budget, call).await,
            Err(error) => Err(io::Error::other(error)),
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "WebSocket connection failed");
        }
    });
    let mut response = respond(StatusCode::SWITCHING_PROTOCOLS, "");
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    if names_token {
        let protocol = HeaderValue::from_static("Bearer");
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    response
}

fn refused() -> Response<HttpBody> {
    let mut response = respond(
        StatusCode::BAD_REQUEST,
        "a WebSocket upgrade requires a GET request with Sec-WebSocket-Key and Sec-WebSocket-Version: 13\n",
    );
    response.headers_mut().insert(
        header::SEC_WEBSOCKET_VERSION,
        HeaderValue::from_static(VERSION),
    );
    response
}

fn respond(status: StatusCode, text: &'static str) -> Response<HttpBody> {
    let body = Full::new(Bytes::from_static(text.as_bytes()));
    let mut response = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response
}

async fn serve<C, F>(
    io: impl AsyncRead + AsyncWrite + Send,
    limit_bytes: usize,
    budget: ReadBudget,
    call: C,
) -> io::Result<()>
where
    C: FnOnce(Pieces) -> F,
    F: Future<Output = Answer> + Send + 'static,
{
    let (mut from_client, mut to_client) = tokio::io::split(io);
    let (pieces, received) = mpsc::channel::<Bytes>(1);
    let (pongs, mut due) = mpsc::channel::<Bytes>(PONGS);
    let received = stream::unfold(received, |mut received| async move {
        received.recv().await.map(|piece| (Ok(piece), received))
    });
    let answering = call(received.boxed());
    let ended = {
        let answer = answering.map(Answer::into_lines).flatten_stream();
        let sending = async {
            let mut lines = pin!(answer);
            loop {
                let frame = tokio::select! {
                    Some(payload) = due.recv() => frame::pong(&payload),
                    line = lines.next() => match line {
                        Some(line) if line.trim_end().is_empty() => continue,
                        Some(line) => frame::text(line.trim_end()),
                        None => return Ok(()),
                    },
                };
                to_client.write_all(&frame).await?;
                to_client.flush().await?;
            }
        };
        tokio::select! {
            ended = sending => ended,
            ended = receive(&mut from_client, limit_bytes, budget.clone(), &pieces, &pongs) => ended,
            () = budget.revoked() => return Err(io::ErrorKind::TimedOut.into()),
        }
    };
    to_client.write_all(&frame::close(ended.is_ok())).await?;
    to_client.shutdown().await?;
    ended
}

/// Passes on what the client sends, until it closes the WebSocket.
async fn receive(
    client: &mut (impl AsyncRead + Unpin),
    limit_bytes: usize,
    mut budget: ReadBudget,
    pieces: &mpsc::Sender<Bytes>,
    pongs: &mpsc::Sender<Bytes>,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    loop {
        while let Some(frame) = frame::take(&mut buffer, limit_bytes)? {
            match frame {
                Frame::Close => return Ok(()),
                // A client that is told of its ping too late, or not at all, asks again.
                Frame::Ping(payload) => drop(pongs.try_send(payload)),
                Frame::Pong => {}
                // A call that wants no more requests goes on answering.
                Frame::Data(payload) => {
                    // In small pieces, so that the call takes over the reservation before this loop gives it up.
                    for piece in payload.chunks(ReadBudget::FREE_BYTES) {
                        drop(pieces.send(Bytes::copy_from_slice(piece)).await);
                    }
                }
            }
        }
        budget.before_read(&mut buffer).await;
        if client.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests;
