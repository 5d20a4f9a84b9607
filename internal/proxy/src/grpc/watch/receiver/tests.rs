use std::sync::Arc;

use tokio::sync::mpsc;
use varve_proto::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchResponse, watch_create_request::FilterType,
};
use varve_proto::mvccpb::{Event, KeyValue, event::EventType};
use varve_proto::prost::Message as _;

use super::{Delivery, EventBatch, Item, Queue, Receiver};

fn receiver(create: &WatchCreateRequest, room: usize) -> (Receiver, mpsc::UnboundedReceiver<Item>) {
    let (queue, items) = Queue::new();
    queue.set_room(room);
    (Receiver::new(7, create, Arc::new(queue)), items)
}

/// Puts with a previous value at these revisions, and a deletion at the last.
fn events(revisions: &[i64]) -> EventBatch {
    let event = |(at, revision): (usize, &i64)| Event {
        r#type: i32::from(if at + 1 == revisions.len() {
            EventType::Delete
        } else {
            EventType::Put
        }),
        kv: Some(KeyValue {
            mod_revision: *revision,
            ..KeyValue::default()
        }),
        prev_kv: Some(KeyValue::default()),
    };
    EventBatch::new(
        ResponseHeader::default(),
        revisions.iter().enumerate().map(event).collect(),
    )
}

/// The revisions that the client gets next, and whether they have previous values.
fn next(items: &mut mpsc::UnboundedReceiver<Item>) -> Option<(Vec<i64>, bool)> {
    let item = items.try_recv().ok()?;
    let answer = WatchResponse::decode(item.encode().into_bytes()).unwrap();
    assert_eq!(answer.watch_id, 7);
    let revisions = answer
        .events
        .iter()
        .map(|e| e.kv.as_ref().unwrap().mod_revision)
        .collect();
    Some((revisions, answer.events.iter().any(|e| e.prev_kv.is_some())))
}

#[test]
fn a_receiver_gets_what_it_wants_once() {
    let (mut all, mut items) = receiver(&WatchCreateRequest::default(), 9);
    assert_eq!(all.created(4), Delivery::Done);
    assert_eq!(next(&mut items), Some((vec![], false)));
    all.deliver(&mut events(&[3, 4]));
    assert_eq!(next(&mut items), None);
    all.deliver(&mut events(&[4, 5, 5]));
    assert_eq!(next(&mut items), Some((vec![5, 5], false)));
    all.deliver(&mut events(&[6, 7]));
    assert_eq!(next(&mut items), Some((vec![6, 7], false)));
    assert_eq!(all.next, 8);
}

#[test]
fn filters_and_previous_values_are_each_receivers_own() {
    let create = WatchCreateRequest {
        filters: vec![FilterType::Noput.into()],
        prev_kv: true,
        start_revision: 1,
        ..WatchCreateRequest::default()
    };
    let (mut receiver, mut items) = receiver(&create, 9);
    receiver.created(9);
    next(&mut items);
    receiver.deliver(&mut events(&[2, 3]));
    assert_eq!(next(&mut items), Some((vec![3], true)));
}

#[test]
fn who_does_not_read_is_told_apart_and_keeps_its_place() {
    let (mut receiver, mut items) = receiver(&WatchCreateRequest::default(), 1);
    receiver.created(1);
    assert_eq!(receiver.deliver(&mut events(&[2])), Delivery::Behind);
    assert_eq!(receiver.next, 2);
    next(&mut items);
    receiver.queue.set_room(1);
    assert_eq!(receiver.deliver(&mut events(&[2])), Delivery::Done);
}

/// A client resumes from this revision if it reconnects before its first event.
#[test]
fn a_delayed_created_response_keeps_its_revision() {
    let (mut receiver, mut items) = receiver(&WatchCreateRequest::default(), 0);
    assert_eq!(receiver.created(4), Delivery::Behind);
    receiver.queue.set_room(1);
    assert_eq!(receiver.created(9), Delivery::Done);
    let response = WatchResponse::decode(items.try_recv().unwrap().encode().into_bytes());
    assert_eq!(response.unwrap().header.unwrap().revision, 4);
    assert_eq!(receiver.next, 5);
}

/// The revisions that it skips may be compacted, which would cancel it.
#[test]
fn a_receiver_that_falls_behind_skips_revisions_without_events() {
    let create = WatchCreateRequest {
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    let (mut receiver, _items) = receiver(&create, 1);
    receiver.created(1);
    let mut progress = EventBatch::new(super::header(5), Vec::new());
    assert_eq!(receiver.deliver(&mut progress), Delivery::Behind);
    assert_eq!(receiver.next, 6);
    assert_eq!(receiver.deliver(&mut events(&[8, 9])), Delivery::Behind);
    assert_eq!(receiver.next, 8);
}

#[test]
fn progress_comes_to_who_wants_it() {
    let progress = || {
        EventBatch::new(
            ResponseHeader {
                revision: 9,
                ..Default::default()
            },
            vec![],
        )
    };
    for wanted in [false, true] {
        let create = WatchCreateRequest {
            progress_notify: wanted,
            ..Default::default()
        };
        let (mut receiver, mut items) = receiver(&create, 9);
        receiver.created(1);
        next(&mut items);
        receiver.deliver(&mut progress());
        assert_eq!(next(&mut items).is_some(), wanted);
        assert_eq!(receiver.next, 10);
    }
}
