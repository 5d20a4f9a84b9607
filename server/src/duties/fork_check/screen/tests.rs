use super::*;

fn message(from: u64, index: u64) -> Message {
    Message {
        from,
        index,
        ..Message::default()
    }
}

#[test]
fn messages_wait_for_a_verdict_and_are_released_in_order() {
    let mut screen = Screen::new([2, 3].into(), false);
    for (from, index) in [(2, 1), (3, 1), (2, 2)] {
        assert!(!screen.admits(&message(from, index)));
    }
    assert!(screen.take_news() && screen.admits(&message(4, 1)));
    assert!(screen.update(2, Relation::Doubtful).is_empty());
    assert_eq!(
        screen.update(2, Relation::Unknown),
        [message(2, 1), message(2, 2)]
    );
    assert!(screen.admits(&message(2, 3)));
    assert_eq!(screen.waiting(), [3].into());
}

#[test]
fn the_messages_of_a_peer_that_did_not_respond_are_never_released() {
    let mut screen = Screen::new(BTreeSet::new(), true);
    screen.admits(&message(2, 1));
    assert!(screen.retry(2) && !screen.retry(2));
    screen.admits(&message(2, 2));
    assert_eq!(screen.update(2, Relation::Same), [message(2, 2)]);
}

#[test]
fn a_doubt_does_not_clear_a_difference() {
    let mut screen = Screen::new(BTreeSet::new(), true);
    screen.update(2, Relation::Different);
    screen.update(2, Relation::Doubtful);
    assert!(!screen.admits(&message(2, 1)) && !screen.trusts(2));
    assert!(screen.update(2, Relation::Unknown).is_empty());
    assert!(screen.trusts(2));
}

#[test]
fn only_a_snapshot_of_the_same_history_keeps_the_lineage() {
    for (relation, is_foreign) in [(Relation::Same, false), (Relation::Unknown, true)] {
        let (mut screen, mut snapshot) = (Screen::default(), message(2, 1));
        snapshot.set_type(MessageType::MsgSnap);
        screen.update(2, relation);
        assert!(screen.admits(&snapshot));
        assert_eq!(screen.took_foreign_snapshot, is_foreign);
    }
}

#[test]
fn senders_and_held_messages_are_limited() {
    let mut screen = Screen::new([1].into(), true);
    for from in 2..2000 {
        screen.admits(&message(from, 1));
        screen.admits(&message(from, 2));
    }
    assert_eq!(screen.held.len(), MAX_HELD);
    assert_eq!(screen.waiting().len(), MAX_SENDERS);
    assert!(!screen.trusts(1));
}
