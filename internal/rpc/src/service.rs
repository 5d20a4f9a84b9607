//! From a request's head to its method, and the call itself.

use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use varve_proto::rpc::{Method, Status};
use varve_wire::Head;
use varve_wire::hpack::Block;

use super::body::ResponseStream;
use super::context::{self, Metadata, Peer};
use super::frame::MessageReader;
use super::status;
use super::{Account, EncodedMessage, Reply, RequestCtx, RequestStream, ResponseSink};

const GRPC: &[u8] = b"application/grpc";

/// The head of every answer that has data.
pub(super) static HEAD: LazyLock<Block> = LazyLock::new(|| head(200));
/// What follows the data of a call that went well.
pub(super) static OK: LazyLock<Block> = LazyLock::new(|| status::encode_ok(Block::trailers()));

/// What the methods do.
///
/// One function per shape of call and a `match` over [`Method`] within, instead of a table of boxed
/// functions: the hot methods' futures are then part of the request's own task.
///
/// A call whose client went away or whose deadline passed is dropped where it waits: what must be
/// finished all the same belongs into a task or thread of its own.
pub trait Services: Send + Sync + 'static {
    /// Answers a call of [`Kind::Unary`](varve_proto::rpc::Kind::Unary).
    fn unary(
        &self,
        ctx: RequestCtx,
        message: Bytes,
    ) -> impl Future<Output = Result<Reply, Status>> + Send;

    /// Serves any other call, on a task of its own, until the future ends.
    fn streaming(
        self: Arc<Self>,
        ctx: RequestCtx,
        requests: RequestStream,
        responses: ResponseSink,
    ) -> impl Future<Output = Result<(), Status>> + Send + 'static;
}

/// What the head of a gRPC request asks for.
#[derive(Clone, Debug)]
pub(super) struct CallHeaders {
    method: Method,
    /// Metadata that anything here looks at.
    metadata: Arc<Metadata>,
    timeout: Option<Duration>,
}

impl CallHeaders {
    /// Reads the head.
    ///
    /// # Errors
    /// The answer, for what cannot be served.
    pub(super) fn read(request: &Head) -> Result<Self, Block> {
        if request.method() != b"POST" {
            let method = String::from_utf8_lossy(request.method());
            let text =
                format!("Received a HEADERS frame with :method {method:?} which should be POST");
            return Err(status::encode(&Status::internal(text), head(405)));
        }
        let timeout = request.get("grpc-timeout").map(|value| &value[..]);
        let timeout =
            context::parse_timeout(timeout).map_err(|status| status::encode(&status, head(400)))?;
        // gRPC knows no queries: one is part of the method's name.
        let method = Method::from_path(&String::from_utf8_lossy(request.path()))
            .map_err(|status| refused(&status))?;
        if timeout == Some(Duration::ZERO) {
            return Err(refused(&Status::deadline_exceeded()));
        }
        Ok(Self {
            method,
            metadata: Arc::new(context::known(request.fields()).into()),
            timeout,
        })
    }

    /// The context of a call whose head was read at `arrived`.
    pub(super) fn begin(&self, arrived: Instant, peer: Peer, account: Arc<Account>) -> RequestCtx {
        let deadline = self
            .timeout
            .and_then(|timeout| arrived.checked_add(timeout));
        RequestCtx {
            method: self.method,
            headers: Arc::clone(&self.metadata),
            arrived: arrived.into_std(),
            deadline,
            peer,
            account,
            takes_parts: true,
        }
    }
}

/// Whether a request is for the services here rather than for plain HTTP.
pub(super) fn is_grpc(request: &Head) -> bool {
    request
        .get("content-type")
        .and_then(|value| value.strip_prefix(GRPC))
        .is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

fn head(status: u16) -> Block {
    Block::response(status).with("content-type", GRPC)
}

/// An answer of a head alone.
pub(super) fn refused(status: &Status) -> Block {
    status::encode(status, head(200))
}

/// The request of a unary call.
#[derive(Debug)]
pub(super) enum Input<B> {
    /// The only message.
    Message(Bytes),
    /// It has to be read.
    Body(Box<MessageReader<B>>),
}

/// What the connection sends.
#[derive(Debug)]
pub(super) enum ResponseData {
    /// The pieces of a message, the first with its prefix.
    Pieces(Bytes, Vec<Bytes>),
    /// A message in parts, the first with its prefix.
    Parts(ResponseStream),
}

/// How a unary call ends.
pub(super) type UnaryResult = Result<ResponseData, Status>;

/// Carries out a unary call.
pub(super) async fn unary<S, B>(services: Arc<S>, ctx: RequestCtx, input: Input<B>) -> UnaryResult
where
    S: Services,
    B: http_body::Body<Data = Bytes> + Unpin,
{
    let deadline = ctx.deadline;
    let answer = pin!(async {
        let account = Arc::clone(&ctx.account);
        let message = match input {
            Input::Message(message) => message,
            Input::Body(mut reader) => reader.single().await?,
        };
        Ok(match services.unary(ctx, message).await? {
            Reply::Whole(message) => {
                let (head, tail) = message.held_by(&account).into_segments()?;
                ResponseData::Pieces(head, tail)
            }
            Reply::Parts(parts) => ResponseData::Parts(parts.stream),
        })
    });
    within(deadline, answer).await
}

/// Serves a streaming call on a task of its own. Gives the way its responses come, and how it ends.
pub(super) fn start<S: Services>(
    services: Arc<S>,
    ctx: RequestCtx,
    requests: RequestStream,
) -> (
    mpsc::Receiver<EncodedMessage>,
    JoinHandle<Result<(), Status>>,
) {
    let deadline = ctx.deadline;
    let (sink, receiver) = ResponseSink::new(Arc::clone(&ctx.account));
    let serving = services.streaming(ctx, requests, sink);
    (receiver, tokio::spawn(within(deadline, serving)))
}

/// Ends a call when its client stops waiting.
pub(super) async fn within<T>(
    deadline: Option<Instant>,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match deadline {
        None => call.await,
        Some(deadline) => timeout_at(deadline, call)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded())),
    }
}
