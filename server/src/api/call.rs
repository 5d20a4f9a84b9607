//! One call in the gRPC metrics and for the trace collector, from its beginning to whatever ends it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use varve_proto::rpc::{Code, Method, Status};
use varve_rpc::Reply;
use varve_telemetry::spans::OpenSpan;

use crate::member::core::Core;
use crate::member::work::Work;

/// A call that is being served. Dropped before its end, it counts as cancelled: the client went away
/// or its deadline passed.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) work: Work,
    method: Method,
    began: Instant,
    ended: bool,
    /// What the trace collector will be told of it.
    span: Option<Box<OpenSpan>>,
}

impl Call {
    pub(super) fn begin(core: &Arc<Core>, method: Method, began: Instant) -> Self {
        core.metrics().grpc().method(method).started();
        Self {
            work: Work::new(core, began),
            method,
            began,
            ended: false,
            span: None,
        }
    }

    /// Ends `span` with the call.
    pub(super) fn traced(mut self, span: Option<Box<OpenSpan>>) -> Self {
        self.span = span;
        self
    }

    /// The only request of a unary call.
    pub(super) fn received(&mut self, message: &Bytes) {
        let grpc = self.work.core.metrics().grpc();
        grpc.method(self.method).received();
        grpc.received_bytes(message.len());
        self.work.request_bytes = message.len();
        self.record_request(message);
    }

    /// Tells the trace collector what the call asks for.
    pub(super) fn record_request(&mut self, message: &Bytes) {
        if let Some(span) = &mut self.span {
            span.record_request(self.method, message);
        }
    }

    /// A unary call is answered. Returns how long it took.
    pub(super) fn end(&mut self, outcome: &Result<Reply, Status>) -> Duration {
        if let Ok(message) = outcome {
            let grpc = self.work.core.metrics().grpc();
            grpc.method(self.method).sent();
            grpc.sent_bytes(message.len_bytes());
            self.work.response_bytes = message.len_bytes();
        }
        self.finish(outcome.as_ref().err())
    }

    /// A stream ended; its messages were counted as they went.
    pub(super) fn end_stream(&mut self, outcome: &Result<(), Status>) {
        self.finish(outcome.as_ref().err());
    }

    fn finish(&mut self, error: Option<&Status>) -> Duration {
        self.work.finish(error);
        self.finish_as(
            error.map_or(Code::Ok, Status::code),
            error.map_or("", Status::message),
        )
    }

    fn finish_as(&mut self, code: Code, message: &str) -> Duration {
        let took = self.began.elapsed();
        if let Some(span) = self.span.take() {
            span.end(code, message);
        }
        self.ended = true;
        self.work
            .core
            .metrics()
            .grpc()
            .method(self.method)
            .handled(code, took);
        took
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.ended {
            self.finish_as(Code::Canceled, "");
        }
    }
}
