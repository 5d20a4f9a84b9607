//! `WatchResponse`, made of event bytes that all watchers share.

use bytes::{BufMut as _, Bytes};
use varve_proto::wire;
use varve_rpc::{EncodedMessage, MessageBuilder, PREFIX_BYTES};

use crate::api::header::{header_len, put_header};
use crate::member::core::Header;

/// Field number of the events.
const EVENTS: u32 = 11;

/// The most that is allocated for a response's events in advance.
const RESERVED_BYTES: usize = 16 << 10;

/// [`MessageBuilder::push`] shares events of this size instead of copying them.
const SHARED_BYTES: usize = 4096;

/// Everything of a response but its events and its header's fixed part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) watch_id: i64,
    /// The header's revision: everything up to it was sent.
    pub(super) revision: i64,
    pub(super) created: bool,
    pub(super) canceled: bool,
    pub(super) compact_revision: i64,
    pub(super) cancel_reason: String,
    pub(super) fragment: bool,
}

impl Answer {
    fn len(&self, header: &Header) -> usize {
        let reason = match self.cancel_reason.len() {
            0 => 0,
            n => wire::len_delimited_size(6, n),
        };
        header_len(header, self.revision)
            + wire::field_size(2, self.watch_id.cast_unsigned())
            + wire::field_size(3, u64::from(self.created))
            + wire::field_size(4, u64::from(self.canceled))
            + wire::field_size(5, self.compact_revision.cast_unsigned())
            + reason
            + wire::field_size(7, u64::from(self.fragment))
    }
}

/// A response that has not been encoded yet.
#[derive(Debug)]
pub(super) struct Response {
    header: Header,
    answer: Answer,
    events: Vec<Bytes>,
    /// Its encoded size, without the gRPC prefix.
    len: usize,
}

impl Response {
    pub(super) fn new(header: Header, answer: Answer, events: Vec<Bytes>) -> Self {
        let events_len: usize = events.iter().map(|event| event_len(event)).sum();
        Self {
            len: answer.len(&header) + events_len,
            header,
            answer,
            events,
        }
    }

    /// Its encoded size, with the gRPC prefix.
    pub(super) const fn framed_len(&self) -> usize {
        PREFIX_BYTES + self.len
    }

    /// The bytes that encoding copies. Large events are shared instead.
    fn copied_len(&self) -> usize {
        let lens = self.events.iter().map(Bytes::len);
        self.len - lens.filter(|len| *len >= SHARED_BYTES).sum::<usize>()
    }

    pub(super) fn encode(self) -> EncodedMessage {
        let mut out = MessageBuilder::with_capacity(self.copied_len().min(RESERVED_BYTES));
        self.put(&mut out);
        out.finish()
    }

    fn put(self, out: &mut MessageBuilder) {
        let (buf, answer) = (out.buf(), self.answer);
        put_header(buf, &self.header, answer.revision);
        wire::put_int64(buf, 2, answer.watch_id);
        wire::put_bool(buf, 3, answer.created);
        wire::put_bool(buf, 4, answer.canceled);
        wire::put_int64(buf, 5, answer.compact_revision);
        if !answer.cancel_reason.is_empty() {
            wire::put_len_delimited(buf, 6, answer.cancel_reason.as_bytes());
        }
        wire::put_bool(buf, 7, answer.fragment);
        for event in self.events {
            wire::put_len_delimited_head(out.buf(), EVENTS, event.len());
            out.push(event);
        }
    }
}

/// Removes small responses from the vector and encodes them as consecutive gRPC messages in one buffer.
pub(super) fn batch(responses: &mut Vec<Response>) -> EncodedMessage {
    let copied = responses.iter().map(|one| PREFIX_BYTES + one.copied_len());
    let mut out = MessageBuilder::next_part(copied.sum());
    for response in responses.drain(..) {
        let len = u32::try_from(response.len).expect("only small responses are batched");
        out.buf().put_u8(0);
        out.buf().put_u32(len);
        response.put(&mut out);
    }
    out.finish_part()
}

fn event_len(event: &[u8]) -> usize {
    wire::len_delimited_size(EVENTS, event.len())
}

/// Splits events so that each response stays below `limit_bytes`, except that every response has at
/// least one event. What fits into one response is not split.
pub(super) fn split(
    header: &Header,
    answer: &Answer,
    events: Vec<Bytes>,
    limit_bytes: usize,
) -> impl Iterator<Item = Vec<Bytes>> {
    let fixed = Answer {
        fragment: true,
        ..answer.clone()
    }
    .len(header);
    let mut rest = events.into_iter().peekable();
    let mut first = true;
    std::iter::from_fn(move || {
        let event = match rest.next() {
            Some(event) => event,
            // A response without events is sent as it is.
            None if first => {
                first = false;
                return Some(Vec::new());
            }
            None => return None,
        };
        first = false;
        let mut len = fixed + event_len(&event);
        let mut piece = vec![event];
        while let Some(event) = rest.next_if(|event| len + event_len(event) < limit_bytes) {
            len += event_len(&event);
            piece.push(event);
        }
        Some(piece)
    })
}

#[cfg(test)]
mod tests;
