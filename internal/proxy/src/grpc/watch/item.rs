//! A watch response whose encoded events are shared between watchers.
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::etcdserverpb::WatchResponse;
use varve_proto::prost::Message as _;
use varve_proto::wire;
use varve_rpc::{EncodedMessage, MessageBuilder};

/// Field number of the events in a `WatchResponse`.
const EVENTS: u32 = 11;

/// An answer on its way to a client.
#[derive(Clone, Debug)]
pub(super) struct Item {
    /// Everything but the events.
    answer: WatchResponse,
    /// Encoded once for all receivers.
    events: Arc<[Bytes]>,
}

impl Item {
    pub(super) fn answer(answer: WatchResponse) -> Self {
        Self {
            answer,
            events: Arc::default(),
        }
    }

    pub(super) fn new(answer: WatchResponse, events: Arc<[Bytes]>) -> Self {
        Self { answer, events }
    }

    /// Roughly the memory that it keeps.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.events.iter().map(Bytes::len).sum::<usize>()
    }

    pub(super) fn watch_id(&self) -> i64 {
        self.answer.watch_id
    }

    /// Whether nothing follows for its watcher.
    pub(super) fn is_last(&self) -> bool {
        self.answer.canceled
    }

    pub(super) fn encode(&self) -> EncodedMessage {
        let events: usize = self.events.iter().map(|event| event.len() + 8).sum();
        let mut out =
            MessageBuilder::with_capacity(self.answer.encoded_len() + events.min(16 << 10));
        out.merge(&self.answer);
        for event in &*self.events {
            wire::put_len_delimited_head(out.buf(), EVENTS, event.len());
            out.push(event.clone());
        }
        out.finish()
    }
}
