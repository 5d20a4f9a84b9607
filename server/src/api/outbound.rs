//! A stream's way to its client, counted.

use std::sync::Arc;

use varve_proto::rpc::Method;
use varve_rpc::{EncodedMessage, PREFIX_BYTES, ResponseSink, SinkClosed};

use crate::member::core::Core;

/// Sends responses of a stream and counts messages both ways.
#[derive(Debug, Clone)]
pub(super) struct Outbound {
    sink: ResponseSink,
    core: Arc<Core>,
    method: Method,
}

impl Outbound {
    pub(super) fn new(sink: ResponseSink, core: Arc<Core>, method: Method) -> Self {
        Self { sink, core, method }
    }

    /// A request of this many bytes was read from the stream.
    pub(super) fn received(&self, bytes: usize) {
        let grpc = self.core.metrics().grpc();
        grpc.method(self.method).received();
        grpc.received_bytes(bytes);
    }

    /// Sends, waiting while the client is behind.
    pub(super) async fn send(&self, message: EncodedMessage) -> Result<(), SinkClosed> {
        let bytes = message.len();
        self.send_counted(message, 1, bytes).await
    }

    /// Sends `count` messages that are encoded with their prefixes in one part. Only for a caller that
    /// [takes parts](varve_rpc::RequestCtx::takes_parts).
    pub(super) async fn send_batch(
        &self,
        part: EncodedMessage,
        count: usize,
    ) -> Result<(), SinkClosed> {
        let bytes = part.len() - count * PREFIX_BYTES;
        self.send_counted(part, count, bytes).await
    }

    async fn send_counted(
        &self,
        message: EncodedMessage,
        count: usize,
        bytes: usize,
    ) -> Result<(), SinkClosed> {
        self.sink.send(message).await?;
        let grpc = self.core.metrics().grpc();
        let method = grpc.method(self.method);
        for _ in 0..count {
            method.sent();
        }
        grpc.sent_bytes(bytes);
        Ok(())
    }

    /// Waits until the client is gone.
    pub(super) async fn closed(&self) {
        self.sink.closed().await;
    }
}
