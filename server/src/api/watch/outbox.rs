//! Sends a watch stream's responses, with small ones sharing a buffer.
//!
//! Each response remains a separate gRPC message. A batch costs one allocation, one handoff to the connection's task
//! and one HTTP/2 frame. The outbox never waits for more responses: its owner flushes it when it has none left.

use bytes::Bytes;
use tokio::time::Instant;
use varve_rpc::SinkClosed;

use super::encode::{self, Answer, Response};
use crate::api::outbound::Outbound;
use crate::member::core::Core;
use crate::observe::metrics::WatchSent;

/// The largest batch: the default size of an HTTP/2 frame.
const BATCH_BYTES: usize = 16 << 10;

/// Added to `--max-request-bytes` for what gRPC itself may take; responses are fragmented above it.
const OVERHEAD_BYTES: usize = 512 * 1024;

pub(super) struct Outbox<'a> {
    core: &'a Core,
    out: &'a Outbound,
    /// Zero for a transport that needs each message separately.
    batch_bytes: usize,
    responses: Vec<Response>,
    /// The encoded size of `responses`.
    bytes: usize,
    /// The metrics to record after the next flush.
    sent: Vec<WatchSent>,
}

impl<'a> Outbox<'a> {
    pub(super) const fn new(core: &'a Core, out: &'a Outbound, may_batch: bool) -> Self {
        Self {
            core,
            out,
            batch_bytes: if may_batch { BATCH_BYTES } else { 0 },
            responses: Vec::new(),
            bytes: 0,
            sent: Vec::new(),
        }
    }

    /// Sends a response without events at once.
    pub(super) async fn send(&mut self, answer: Answer) -> Result<(), SinkClosed> {
        self.push(answer, Vec::new()).await?;
        self.flush().await
    }

    /// Adds a response to the batch.
    pub(super) async fn push(
        &mut self,
        answer: Answer,
        events: Vec<Bytes>,
    ) -> Result<(), SinkClosed> {
        let sent = match events.len() {
            _ if answer.created || answer.canceled => WatchSent::Control,
            0 => WatchSent::Progress,
            count => WatchSent::Events(count),
        };
        self.add(Response::new(self.core.header(), answer, events))
            .await?;
        self.sent.push(sent);
        Ok(())
    }

    /// Like [`push`](Self::push), but splits a response that exceeds the request size limit.
    pub(super) async fn push_fragments(
        &mut self,
        answer: Answer,
        events: Vec<Bytes>,
    ) -> Result<(), SinkClosed> {
        let sent = WatchSent::Events(events.len());
        let header = self.core.header();
        let limit_bytes = self.core.config().max_request_bytes;
        let limit_bytes = limit_bytes.saturating_add(OVERHEAD_BYTES);
        let mut pieces = encode::split(&header, &answer, events, limit_bytes).peekable();
        while let Some(events) = pieces.next() {
            let answer = Answer {
                fragment: pieces.peek().is_some(),
                ..answer.clone()
            };
            self.add(Response::new(header, answer, events)).await?;
        }
        self.sent.push(sent);
        Ok(())
    }

    async fn add(&mut self, response: Response) -> Result<(), SinkClosed> {
        if self.bytes + response.framed_len() > self.batch_bytes {
            self.flush().await?;
        }
        self.bytes += response.framed_len();
        self.responses.push(response);
        Ok(())
    }

    /// Sends the batch, waiting while the client is behind.
    pub(super) async fn flush(&mut self) -> Result<(), SinkClosed> {
        let count = self.responses.len();
        if count == 0 {
            return Ok(());
        }
        #[cfg(feature = "failpoints")]
        fail::fail_point!("beforeSendWatchResponse");
        let began = Instant::now();
        self.bytes = 0;
        match self.responses.pop_if(|_| count == 1) {
            Some(only) => self.out.send(only.encode()).await?,
            None => {
                let batch = encode::batch(&mut self.responses);
                self.out.send_batch(batch, count).await?;
            }
        }
        let each = began.elapsed() / u32::try_from(count).unwrap_or(u32::MAX);
        for sent in self.sent.drain(..) {
            self.core.metrics().observe_watch(sent, each);
        }
        Ok(())
    }
}
