use varve_client::proto::mvccpb::KeyValue;

use super::*;

fn pair(number: usize, created: i64, revision: i64) -> KeyValue {
    KeyValue {
        key: format!("pods/{number:010}").into(),
        value: format!("value at {revision}").into(),
        create_revision: created,
        mod_revision: revision,
        ..KeyValue::default()
    }
}

fn event(kind: EventType, pair: KeyValue, prev_kv: Option<KeyValue>) -> Event {
    Event {
        r#type: kind.into(),
        kv: Some(pair),
        prev_kv,
    }
}

/// Object 0 is listed at revision 10 and updated twice. Object 1 is created, deleted and created again.
fn history() -> Vec<Event> {
    vec![
        event(EventType::Put, pair(0, 5, 11), Some(pair(0, 5, 5))),
        event(EventType::Put, pair(1, 12, 12), None),
        event(EventType::Put, pair(0, 5, 14), Some(pair(0, 5, 11))),
        event(EventType::Delete, pair(1, 0, 15), Some(pair(1, 12, 12))),
        event(EventType::Put, pair(1, 16, 16), None),
    ]
}

fn table(pairs: &[KeyValue]) -> Table {
    let mut table = Table::new(3);
    for pair in pairs {
        table.update(table.number_of(&pair.key).unwrap(), Version::of(pair));
    }
    table
}

fn check(events: &[Event]) -> Result<Checker, String> {
    let mut checker = Checker::new(table(&[pair(0, 5, 5)]), 10);
    events.iter().try_for_each(|event| checker.event(event))?;
    let mut acknowledged = table(&[pair(0, 5, 14), pair(1, 16, 16)]);
    acknowledged.update(2, Version::deleted(8));
    checker.verify_complete(&acknowledged)?;
    Ok(checker)
}

#[track_caller]
fn assert_rejected(change: impl FnOnce(&mut Vec<Event>), message: &str) {
    let mut events = history();
    change(&mut events);
    let error = check(&events).unwrap_err();
    assert!(error.contains(message), "{error}");
}

#[test]
fn a_correct_watch_ends_with_the_digest_of_a_list() {
    let checker = check(&history()).unwrap();
    assert_eq!((checker.revision(), checker.digest().count), (16, 2));
    let listed = |revision| table(&[pair(1, 16, 16), pair(0, 5, revision)]).digest();
    assert_eq!(checker.digest(), listed(14));
    assert_ne!(checker.digest(), listed(11));
}

#[test]
fn every_dropped_event_is_detected() {
    for index in 0..history().len() {
        assert_rejected(|events| drop(events.remove(index)), "gap");
    }
}

#[test]
fn every_duplicate_is_detected() {
    for index in 0..history().len() {
        let repeat = |events: &mut Vec<Event>| events.insert(index, events[index].clone());
        assert_rejected(repeat, "duplicate");
    }
}

#[test]
fn reordered_events_of_different_keys_are_detected() {
    assert_rejected(|events| events.swap(0, 1), "out of order");
}

#[test]
fn an_event_after_its_progress_notification_is_detected() {
    let mut checker = Checker::new(table(&[pair(0, 5, 5)]), 10);
    checker.progress(11);
    let error = checker.event(&history()[0]).unwrap_err();
    assert!(error.contains("out of order"), "{error}");
}

#[test]
fn a_missing_or_wrong_prev_kv_is_detected() {
    for index in [0, 3] {
        assert_rejected(|events| events[index].prev_kv = None, "prev_kv is missing");
    }
    let other_value = KeyValue {
        value: "other".into(),
        ..pair(0, 5, 11)
    };
    for wrong in [pair(0, 5, 5), pair(1, 5, 11), other_value] {
        assert_rejected(|events| events[2].prev_kv = Some(wrong), "wrong prev_kv");
    }
}

#[test]
fn an_unknown_key_is_detected() {
    let unknown = event(EventType::Put, pair(3, 17, 17), None);
    assert_rejected(|events| events.push(unknown), "did not write");
}
