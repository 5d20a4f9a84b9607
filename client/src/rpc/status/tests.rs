use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use varve_wire::hpack::Block;
use varve_wire::{Connection, Event, Options};

use super::{Code, Status, decode_message};

#[test]
fn a_message_is_decoded_and_what_is_no_encoding_stays() {
    assert_eq!(decode_message(b"a%20b%C3%A9"), "a b\u{e9}");
    assert_eq!(decode_message(b"100% of %zz %4"), "100% of %zz %4");
    assert_eq!(decode_message(b"%+4"), "%+4");
    assert_eq!(decode_message(b""), "");
}

/// The status that these fields of an answer without data mean.
fn status(fields: &[(&str, &str)]) -> Option<Status> {
    let mut head = Block::response(200);
    for (name, value) in fields {
        head = head.with(name, value);
    }
    let mut client = Connection::client(Options::default());
    client.open(&Block::post("/a").with(":scheme", "http"), true);
    let mut input = BytesMut::from(&b"\0\0\0\x04\0\0\0\0\0"[..]);
    input.put_uint(head.as_bytes().len() as u64, 3);
    input.put_slice(b"\x01\x05\0\0\0\x01");
    input.put_slice(head.as_bytes());
    let Ok(Some(Event::Head { head, .. })) = client.next(&mut input, Duration::ZERO) else {
        panic!("no answer");
    };
    Status::from_head(&head)
}

#[test]
fn heads_without_a_status_say_nothing_and_strange_numbers_are_unknown() {
    assert_eq!(status(&[("grpc-message", "a")]), None);
    for (number, code) in [
        ("14", Code::Unavailable),
        ("99", Code::Unknown),
        ("x", Code::Unknown),
    ] {
        let status = status(&[("grpc-status", number), ("grpc-message", "a%20b")]).unwrap();
        assert_eq!((status.code, &*status.message), (code, "a b"));
    }
}

#[test]
fn numbers_and_codes_are_the_same() {
    for number in 0..17 {
        assert_eq!(Code::from_number(number).number(), number);
    }
}
