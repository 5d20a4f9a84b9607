//! Clients that watch: each goes on behind what it has seen, at whichever member serves it.

use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use varve_proto::mvccpb::{Event as StoredEvent, event::EventType};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;
use varve_server::stepped::{Member, ROOT, Responses};

use super::clients::range_of;
use super::ledger::stored;
use crate::check::{Property, Violation};
use crate::history::{Batch, Event, Notice, Span, Watch};

/// Bytes of events a client takes at a time.
const TAKEN_BYTES: usize = 400;

/// A client that watches.
pub(super) struct Session {
    number: usize,
    pub(super) span: Span,
    pub(super) previous: bool,
    /// Where it goes on, 0 for whatever comes.
    from: i64,
    /// The member it asks.
    pub(super) slot: u64,
    stream: Option<Responses>,
    current: Option<Watch>,
    /// What it was told so far.
    pub(super) done: Vec<Watch>,
}

impl Session {
    pub(super) fn new(number: usize, span: Span, previous: bool, from: i64, slot: u64) -> Self {
        Self {
            number,
            span,
            previous,
            from,
            slot,
            stream: None,
            current: None,
            done: Vec::new(),
        }
    }

    /// The member is gone, or the client turns away from it.
    pub(super) fn leave(&mut self) {
        self.stream = None;
        if let Some(watch) = self.current.take() {
            self.from = watch.resume();
            self.done.push(watch);
        }
    }

    /// Whether the member has confirmed the watch and not ended it.
    pub(super) fn is_open(&self) -> bool {
        self.current.is_some()
    }

    /// Takes what has come from this member. Returns the number of responses, or `None` if the watch has ended.
    pub(super) fn take(
        &mut self,
        member: &Member,
        requires_leader: bool,
    ) -> Result<Option<usize>, Violation> {
        let (mut bytes, mut count, mut has_events) = (0, 0, false);
        while bytes < TAKEN_BYTES {
            let message = match self.stream.as_mut().map(Responses::try_next) {
                None => {
                    self.open(member, requires_leader);
                    break;
                }
                Some(None) => break,
                Some(Some(Ok(message))) => message,
                Some(Some(Err(_))) => return Ok(None),
            };
            (bytes, count) = (bytes + message.len(), count + 1);
            let response = WatchResponse::decode(message)
                .map_err(|e| Violation::new(Property::Watch, e.to_string()))?;
            let revision = response.header.map_or(0, |header| header.revision);
            if response.canceled {
                self.leave();
                if response.compact_revision > 0 {
                    self.from = self.from.max(response.compact_revision + 1);
                }
                return Ok(None);
            } else if response.created {
                self.created(revision);
            } else if let Some(watch) = &mut self.current {
                has_events |= !response.events.is_empty();
                let notices = response.events.into_iter().map(notice).collect();
                watch.batches.push(Batch { revision, notices });
            }
        }
        // Only after events, so that an idle watch stays silent.
        if let Some(stream) = self.stream.as_ref().filter(|_| has_events) {
            stream.send(&WatchRequest {
                request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
            });
        }
        Ok(Some(count))
    }

    fn open(&mut self, member: &Member, requires_leader: bool) {
        let (key, range_end) = range_of(&self.span);
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: self.from,
            prev_kv: self.previous,
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        self.stream = Some(member.call_stream(ROOT, Method::Watch, &request, requires_leader));
    }

    fn created(&mut self, revision: i64) {
        if self.from == 0 {
            self.from = revision + 1;
        }
        self.current = Some(Watch {
            name: format!("watch {} at member {}", self.number, self.slot),
            span: self.span.clone(),
            from: self.from,
            with_previous: self.previous,
            batches: Vec::new(),
            reached: 0,
        });
    }

    /// Ends a watch that must have reached `revision`.
    pub(super) fn finish(&mut self, revision: i64) {
        if let Some(watch) = &mut self.current {
            watch.reached = revision;
        }
        self.leave();
    }
}

fn notice(event: StoredEvent) -> Notice {
    let kind = event.r#type();
    let kv = event.kv.unwrap_or_default();
    Notice {
        event: match kind {
            EventType::Put => Event::Put(stored(kv)),
            EventType::Delete => Event::Delete {
                key: kv.key,
                revision: kv.mod_revision,
            },
        },
        previous: event.prev_kv.map(stored),
    }
}
