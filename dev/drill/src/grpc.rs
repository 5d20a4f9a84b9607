//! A blocking gRPC client that sends messages exactly as given.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::{Buf as _, Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use percent_encoding::percent_decode;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

const UNAVAILABLE: u64 = 14;
const PREFIX_BYTES: usize = 5;

/// Calls make progress only while a thread waits for one of them.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("failed to create a runtime")
});

/// One HTTP/2 connection.
#[derive(Debug)]
pub(crate) struct Channel {
    address: SocketAddr,
    sender: SendRequest<Messages>,
}

/// The response so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received {
    pub(crate) messages: Vec<Bytes>,
    /// The code and the message, once the call has ended.
    pub(crate) status: Option<(u64, String)>,
}

/// A call in progress. Dropping it cancels it.
#[derive(Debug)]
pub(crate) struct Call {
    received: watch::Receiver<Received>,
    task: JoinHandle<()>,
}

impl Channel {
    pub(crate) fn connect(address: SocketAddr) -> Result<Self> {
        RUNTIME.block_on(async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            let (sender, connection) =
                handshake(TokioExecutor::new(), TokioIo::new(socket)).await?;
            tokio::spawn(connection);
            Ok(Self { address, sender })
        })
    }

    /// Sends the messages. Unless the stream `stays_open`, it then closes its side.
    pub(crate) fn start(
        &self,
        path: &str,
        token: Option<&str>,
        messages: &[Vec<u8>],
        stays_open: bool,
    ) -> Result<Call> {
        let mut data = Vec::new();
        for message in messages {
            data.push(0);
            data.extend(u32::try_from(message.len())?.to_be_bytes());
            data.extend(message);
        }
        let mut request = Request::post(format!("http://{}{path}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = token {
            request = request.header("token", token);
        }
        let request = request.body(Messages {
            data: Some(data.into()),
            stays_open,
        })?;
        let (sender, (progress, received)) =
            (self.sender.clone(), watch::channel(Received::default()));
        let task = RUNTIME.spawn(async move {
            let status = receive(sender, request, &progress).await;
            let status = status.unwrap_or_else(|error| (UNAVAILABLE, format!("{error:#}")));
            progress.send_modify(|received| received.status = Some(status));
        });
        Ok(Call { received, task })
    }
}

impl Call {
    /// Returns the response once it `is_enough`, has ended, or has taken `timeout`.
    pub(crate) fn wait(
        &mut self,
        timeout: Duration,
        is_enough: impl Fn(&Received) -> bool,
    ) -> Received {
        let done = self
            .received
            .wait_for(|received| received.status.is_some() || is_enough(received));
        RUNTIME.block_on(async { drop(tokio::time::timeout(timeout, done).await) });
        self.received.borrow().clone()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn receive(
    mut sender: SendRequest<Messages>,
    request: Request<Messages>,
    progress: &watch::Sender<Received>,
) -> Result<(u64, String)> {
    let mut response = sender.send_request(request).await?;
    if let Some(status) = status(response.headers()) {
        return Ok(status);
    }
    let mut buffer = BytesMut::new();
    loop {
        let frame = response
            .frame()
            .await
            .context("the response has no status")??;
        if let Some(status) = frame.trailers_ref().and_then(status) {
            return Ok(status);
        }
        buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(mut prefix) = buffer.get(1..PREFIX_BYTES)
            && let end = PREFIX_BYTES + usize::try_from(prefix.get_u32())?
            && end <= buffer.len()
        {
            let message = buffer.split_to(end).freeze().slice(PREFIX_BYTES..);
            progress.send_modify(|received| received.messages.push(message));
        }
    }
}

fn status(headers: &HeaderMap) -> Option<(u64, String)> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let message = headers
        .get("grpc-message")
        .map_or(&[][..], |message| message.as_bytes());
    Some((
        code,
        percent_decode(message).decode_utf8_lossy().into_owned(),
    ))
}

#[derive(Debug)]
struct Messages {
    data: Option<Bytes>,
    stays_open: bool,
}

impl Body for Messages {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.data.take() {
            None if self.stays_open => Poll::Pending,
            data => Poll::Ready(data.map(|data| Ok(Frame::data(data)))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_none() && !self.stays_open
    }
}
