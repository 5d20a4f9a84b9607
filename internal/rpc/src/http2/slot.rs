//! What a connection does for one stream.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body::Body as _;
use varve_proto::rpc::{RpcError, Status};
use varve_wire::hpack::Block;
use varve_wire::{Connection, Reason, StreamId};

use super::{plain, wakes};
use crate::Account;
use crate::body::{HttpBody, Part, ResponseStream};
use crate::context::RequestCtx;
use crate::request_body::BodySender;
use crate::service::{self, ResponseData, UnaryResult};

/// A future that answers a request which is not gRPC.
pub(super) type Page = Pin<Box<dyn Future<Output = Response<HttpBody>> + Send>>;

/// The work on a stream. `F` is the future of a unary call.
pub(super) enum Work<F> {
    /// None, or none any more.
    Nothing,
    /// A unary call whose request has not ended, and the data that came of it: all of its message, or nothing.
    Begun(RequestCtx, Bytes),
    /// A unary call.
    Call(Pin<Box<Option<F>>>),
    /// The answer to a streaming call.
    Stream(ResponseStream),
    /// Something that is not gRPC. Of an answer to HEAD only the head is sent.
    Page { page: Page, is_head: bool },
    /// The rest of its answer.
    Body(HttpBody),
}

/// The place of a stream. The next one in it uses its waker again.
pub(super) struct StreamSlot<F> {
    pub(super) stream: Option<StreamId>,
    pub(super) work: Work<F>,
    /// Where the request's data goes, if somebody reads it piece by piece.
    pub(super) inflow: Option<BodySender>,
    pub(super) wakes: wakes::WakeSlot,
    /// Whether the stream renews leases.
    pub(super) keeps_leases: bool,
}

impl<F> StreamSlot<F> {
    pub(super) const fn new(wakes: wakes::WakeSlot) -> Self {
        Self {
            stream: None,
            work: Work::Nothing,
            inflow: None,
            wakes,
            keeps_leases: false,
        }
    }

    /// Ends the work on the stream, wherever it stands.
    pub(super) fn clear(&mut self) {
        self.stream = None;
        self.inflow = None;
        self.work = Work::Nothing;
    }

    /// Keeps unread data from congesting the connection: moves it to the memory budget, or else rejects a request
    /// that waits for memory. Returns whether it rejected the request.
    ///
    /// The requests that hold the memory may need the same receive window to finish, so waiting could deadlock.
    /// Call this just after the work was polled: a reader that is not blocked has no backlog then.
    pub(super) fn relieve_congestion(
        &self,
        stream: StreamId,
        wire: &mut Connection,
        account: &Arc<Account>,
    ) -> bool {
        let Some(inflow) = self.inflow.as_ref().filter(|_| wire.is_congested()) else {
            return false;
        };
        if inflow.charge_backlog(account) {
            wire.release_from_connection(stream);
            return false;
        }
        let is_blocking = account.is_contended() && inflow.is_backlogged();
        let head = match self.work {
            Work::Call(_) if is_blocking => service::refused(&RpcError::TooManyRequests.into()),
            Work::Page { .. } if is_blocking => Block::response(429),
            _ => return false,
        };
        wire.head(stream, &head, true);
        true
    }

    /// Takes the work out.
    pub(super) fn take(&mut self) -> Work<F> {
        std::mem::replace(&mut self.work, Work::Nothing)
    }
}

impl<F: Future<Output = UnaryResult>> StreamSlot<F> {
    /// Goes on with the work. Ready once there is none left.
    pub(super) fn go_on(&mut self, stream: StreamId, wire: &mut Connection) -> Poll<()> {
        let cx = &mut Context::from_waker(&self.wakes.waker);
        loop {
            match &mut self.work {
                Work::Nothing | Work::Begun(..) => return Poll::Pending,
                Work::Call(call) => {
                    let Some(running) = call.as_mut().as_pin_mut() else {
                        return Poll::Ready(());
                    };
                    let answer = ready!(running.poll(cx));
                    call.set(None);
                    match answer {
                        Ok(ResponseData::Parts(parts)) => {
                            wire.head(stream, &service::HEAD, false);
                            self.work = Work::Stream(parts);
                            continue;
                        }
                        Ok(ResponseData::Pieces(head, tail)) => {
                            wire.head(stream, &service::HEAD, false);
                            wire.data(stream, head);
                            for piece in tail {
                                wire.data(stream, piece);
                            }
                            wire.finish(stream, Some(&service::OK));
                        }
                        Err(status) => wire.head(stream, &service::refused(&status), true),
                    }
                    return Poll::Ready(());
                }
                Work::Stream(responses) => {
                    // Whoever is ahead of the client waits until all of it is sent.
                    if wire.queued_bytes(stream) > 0 {
                        return Poll::Pending;
                    }
                    match ready!(responses.poll_next(cx)) {
                        Part::Message(head, tail) => {
                            wire.data(stream, head);
                            for piece in tail {
                                wire.data(stream, piece);
                            }
                        }
                        Part::End(outcome) => {
                            finish(stream, wire, outcome);
                            return Poll::Ready(());
                        }
                    }
                }
                Work::Page { page, is_head } => {
                    let (parts, body) = ready!(page.as_mut().poll(cx)).into_parts();
                    let is_all = *is_head || body.is_end_stream();
                    wire.head(stream, &plain::response(&parts, &body), is_all);
                    if is_all {
                        return Poll::Ready(());
                    }
                    self.work = Work::Body(body);
                }
                Work::Body(body) => {
                    if wire.queued_bytes(stream) > 0 {
                        return Poll::Pending;
                    }
                    match ready!(Pin::new(body).poll_frame(cx)).transpose() {
                        Ok(Some(frame)) => match plain::data(frame) {
                            Ok(data) => wire.data(stream, data),
                            Err(trailers) => {
                                wire.finish(stream, Some(&plain::trailers(&trailers)));
                                return Poll::Ready(());
                            }
                        },
                        Ok(None) => {
                            wire.finish(stream, None);
                            return Poll::Ready(());
                        }
                        Err(_) => {
                            wire.reset(stream, Reason::INTERNAL_ERROR);
                            return Poll::Ready(());
                        }
                    }
                }
            }
        }
    }
}

/// Ends the answer to a streaming call.
fn finish(stream: StreamId, wire: &mut Connection, outcome: Result<(), Status>) {
    match outcome {
        Ok(()) => wire.finish(stream, Some(&service::OK)),
        Err(status) => wire.finish(
            stream,
            Some(&crate::status::encode(&status, Block::trailers())),
        ),
    }
}
