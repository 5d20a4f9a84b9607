#![expect(clippy::indexing_slicing, reason = "a test that fails may panic")]
use proptest::prelude::*;

use super::{Line, outline};

#[test]
fn fields_come_in_order_with_what_they_hold() {
    // 1: 300, 2: "hi", 3: fixed32 1, 4: fixed64 2.
    let message = b"\x08\xac\x02\x12\x02hi\x1d\x01\0\0\0\x21\x02\0\0\0\0\0\0\0";
    let lines = outline(message, 10).unwrap_or_default();
    let lines: Vec<_> = lines.iter().map(Line::indented).collect();
    assert_eq!(lines, ["1: 300", "2: \"hi\"", "3: 1", "4: 2"]);
}

#[test]
fn a_message_cut_within_a_field_is_none() {
    let message = b"\x08\xac\x02\x12\x02hi";
    for end in [1, 2, 4, 5, 6] {
        assert_eq!(outline(&message[..end], 10), None);
    }
    // Between two fields nothing is missing.
    assert!(outline(&message[..3], 10).is_some());
}

#[test]
fn messages_within_messages_end_somewhere() {
    let mut message = vec![8, 1];
    for _ in 0..100 {
        let mut outer = vec![10, u8::try_from(message.len()).unwrap_or(127)];
        outer.extend(&message);
        if outer.len() < 127 {
            message = outer;
        }
    }
    let lines = outline(&message, 1000).unwrap_or_default();
    assert!((10..40).contains(&lines.len()), "{lines:?}");
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let lines = outline(&bytes, 50);
        prop_assert!(lines.is_none_or(|lines| lines.len() <= 50));
    }
}
