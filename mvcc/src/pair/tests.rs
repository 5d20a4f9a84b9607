use proptest::prelude::*;
use prost::Message as _;
use varve_proto::mvccpb::{self, KeyValue, event::EventType};

use super::*;

fn message(key: &[u8], value: &[u8], numbers: [i64; 4]) -> KeyValue {
    let [create_revision, mod_revision, version, lease] = numbers;
    KeyValue {
        key: Bytes::copy_from_slice(key),
        value: Bytes::copy_from_slice(value),
        create_revision,
        mod_revision,
        version,
        lease,
    }
}

fn pair(of: &KeyValue) -> Pair {
    Pair {
        key: of.key.clone(),
        value: of.value.clone(),
        create_revision: of.create_revision,
        mod_revision: of.mod_revision,
        version: of.version,
        lease: of.lease,
    }
}

proptest! {
    #[test]
    fn pairs_and_events_show_what_protobuf_reads(
        key in proptest::collection::vec(any::<u8>(), 0..40),
        value in proptest::collection::vec(any::<u8>(), 0..300),
        numbers: [i64; 4],
        deleted: bool,
        with_previous: bool,
    ) {
        let kv = message(&key, &value, numbers);
        prop_assert_eq!(Pair::decode(&kv.encode_to_vec().into()).unwrap(), pair(&kv));

        let previous = with_previous.then(|| message(&key, b"before", [1, 2, 3, 4]));
        let kind = if deleted { EventType::Delete } else { EventType::Put };
        let event = mvccpb::Event {
            r#type: kind.into(),
            kv: Some(kv.clone()),
            prev_kv: previous.clone(),
        };
        let event = Event::decode(&event.encode_to_vec().into()).unwrap();
        let previous = previous.as_ref().map(pair);
        prop_assert_eq!(event.key(), &kv.key);
        prop_assert_eq!(event.revision(), kv.mod_revision);
        prop_assert_eq!(event.value(), (!deleted).then_some(&kv.value));
        let expected = if deleted {
            Event::Delete { key: kv.key, revision: kv.mod_revision, previous }
        } else {
            Event::Put { pair: pair(&kv), previous }
        };
        prop_assert_eq!(event, expected);
    }
}

#[test]
fn a_decoded_pair_shares_the_stored_bytes() {
    let stored = Bytes::from(message(b"key", b"value", [1; 4]).encode_to_vec());
    let within = |part: &Bytes| stored.as_ptr_range().contains(&part.as_ptr());
    let pair = Pair::decode(&stored).unwrap();
    assert!(within(&pair.key) && within(&pair.value));
}

#[test]
fn what_is_no_message_is_an_error_that_says_where() {
    let mut encoded = message(b"key", b"value", [1; 4]).encode_to_vec();
    encoded.truncate(encoded.len() - 4);
    let error = Pair::decode(&encoded.into()).unwrap_err();
    assert!(error.is_corruption());
    assert_eq!(
        error.to_string(),
        "mvccpb.KeyValue: byte 11: unexpected end of data"
    );
}

#[test]
fn an_event_that_is_cut_short_is_refused_where_protobuf_refuses_it() {
    let kv = message(b"key", b"value", [5, 300, 7, 70_000]);
    let event = mvccpb::Event {
        r#type: EventType::Delete.into(),
        prev_kv: Some(kv.clone()),
        kv: Some(kv),
    };
    let encoded = Bytes::from(event.encode_to_vec());
    for len in 0..=encoded.len() {
        let cut = encoded.slice(..len);
        let accepted = mvccpb::Event::decode(cut.clone()).is_ok();
        assert_eq!(Event::decode(&cut).is_ok(), accepted, "{len} bytes");
    }
}
