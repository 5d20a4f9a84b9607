//! One client's watcher, as the shared watcher of its range sees it.
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchResponse, watch_create_request::FilterType,
};
use varve_proto::mvccpb::{Event, event::EventType};
use varve_proto::prost::Message as _;

use super::item::Item;
use super::queue::{Delivery, Queue};
use super::response::header;

/// Events of one answer, and their encodings for those who want all of them.
pub(super) struct EventBatch {
    header: ResponseHeader,
    events: Vec<Event>,
    with_previous: Option<Arc<[Bytes]>>,
    without_previous: Option<Arc<[Bytes]>>,
}

impl EventBatch {
    pub(super) fn new(header: ResponseHeader, events: Vec<Event>) -> Self {
        Self {
            header,
            events,
            with_previous: None,
            without_previous: None,
        }
    }

    /// The newest revision this tells of.
    pub(super) fn revision(&self) -> i64 {
        let last = self.events.last().and_then(|event| event.kv.as_ref());
        last.map_or(self.header.revision, |kv| kv.mod_revision)
    }

    fn encode(events: impl Iterator<Item = Event>, previous: bool) -> Arc<[Bytes]> {
        let encoded = events.map(|mut event| {
            if !previous {
                event.prev_kv = None;
            }
            Bytes::from(event.encode_to_vec())
        });
        encoded.collect()
    }

    fn all(&mut self, previous: bool) -> Arc<[Bytes]> {
        let kept = if previous {
            &mut self.with_previous
        } else {
            &mut self.without_previous
        };
        let events = &self.events;
        Arc::clone(kept.get_or_insert_with(|| Self::encode(events.iter().cloned(), previous)))
    }
}

/// A client's watcher.
#[derive(Debug)]
pub(super) struct Receiver {
    id: i64,
    queue: Arc<Queue>,
    /// The oldest revision it still wants; 0: from now on.
    pub(super) next: i64,
    pub(super) is_created: bool,
    /// The revision of its `created` response, which the first attempt to send it decides.
    created_at: Option<i64>,
    wants_progress: bool,
    wants_previous: bool,
    no_put: bool,
    no_delete: bool,
}

impl Receiver {
    pub(super) fn new(id: i64, create: &WatchCreateRequest, queue: Arc<Queue>) -> Self {
        let filters = |kind: FilterType| create.filters.contains(&i32::from(kind));
        Self {
            id,
            queue,
            next: create.start_revision,
            is_created: false,
            created_at: None,
            wants_progress: create.progress_notify,
            wants_previous: create.prev_kv,
            no_put: filters(FilterType::Noput),
            no_delete: filters(FilterType::Nodelete),
        }
    }

    /// Tells the client that its watcher is there, once. `revision` is the store's as far as known.
    pub(super) fn created(&mut self, revision: i64) -> Delivery {
        let revision = *self.created_at.get_or_insert(revision);
        if self.next == 0 {
            self.next = revision + 1;
        }
        if self.is_created {
            return Delivery::Done;
        }
        let answer = WatchResponse {
            header: Some(header(revision)),
            watch_id: self.id,
            created: true,
            ..WatchResponse::default()
        };
        let delivery = self.queue.offer(Item::answer(answer));
        self.is_created = delivery == Delivery::Done;
        delivery
    }

    /// Sends what of an answer the client wants and does not have.
    pub(super) fn deliver(&mut self, happened: &mut EventBatch) -> Delivery {
        let revision = happened.revision();
        if happened.events.is_empty() {
            if !self.wants_progress || revision + 1 < self.next {
                self.next = self.next.max(revision + 1);
                return Delivery::Done;
            }
            self.next = revision + 1;
            return self.send(happened.header, Arc::default(), revision);
        }
        if revision < self.next {
            return Delivery::Done;
        }
        let first = happened.events.first().and_then(|event| event.kv.as_ref());
        let first = first.map_or(0, |kv| kv.mod_revision);
        let has_all = first >= self.next;
        // A receiver that falls behind resumes here. Earlier revisions have no events for it, and may be compacted.
        self.next = self.next.max(first);
        let events = if has_all && !self.no_put && !self.no_delete {
            happened.all(self.wants_previous)
        } else {
            let wanted = happened
                .events
                .iter()
                .filter(|event| self.wants(event))
                .cloned();
            EventBatch::encode(wanted, self.wants_previous)
        };
        if events.is_empty() {
            self.next = revision + 1;
            return Delivery::Done;
        }
        self.send(happened.header, events, revision)
    }

    fn wants(&self, event: &Event) -> bool {
        let is_new = event
            .kv
            .as_ref()
            .is_some_and(|kv| kv.mod_revision >= self.next);
        let is_delete = event.r#type == i32::from(EventType::Delete);
        is_new
            && !(if is_delete {
                self.no_delete
            } else {
                self.no_put
            })
    }

    fn send(&mut self, header: ResponseHeader, events: Arc<[Bytes]>, revision: i64) -> Delivery {
        let answer = WatchResponse {
            header: Some(header),
            watch_id: self.id,
            ..WatchResponse::default()
        };
        let delivery = self.queue.offer(Item::new(answer, events));
        if delivery == Delivery::Done {
            self.next = self.next.max(revision + 1);
        }
        delivery
    }

    /// Tells the client that its watcher is over.
    pub(super) fn end(&self, answer: WatchResponse) {
        let answer = WatchResponse {
            watch_id: self.id,
            created: !self.is_created,
            ..answer
        };
        self.queue.push(Item::answer(answer));
    }
}

#[cfg(test)]
mod tests;
