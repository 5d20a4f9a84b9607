use super::*;

/// Every field, none of them with its default.
fn full() -> Request {
    Request {
        id: u64::MAX,
        method: "PUT".into(),
        path: "/1/a".into(),
        value: b"\xff"[..].into(),
        dir: true,
        prev_value: "b".into(),
        prev_index: 300,
        prev_exist: Some(false),
        expiration: -1,
        wait: true,
        since: 7,
        recursive: true,
        sorted: true,
        quorum: true,
        time: i64::MAX,
        stream: true,
        refresh: Some(true),
    }
}

#[test]
fn every_field_reads_back() {
    for request in [Request::default(), full()] {
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
}

#[test]
fn a_cut_request_is_refused_or_lacks_fields() {
    let bytes = full().encode();
    for len in 0..bytes.len() {
        if let Ok(request) = Request::decode(bytes.get(..len).unwrap()) {
            assert_ne!(request, full(), "{len}");
        }
    }
}

#[test]
fn unknown_fields_are_passed_over_and_known_ones_of_another_type_refused() {
    let mut bytes = full().encode();
    // Numbers 18 to 21: a number, eight bytes, text, four bytes.
    bytes.extend([
        0x90, 1, 5, 0x99, 1, 1, 2, 3, 4, 5, 6, 7, 8, 0xa2, 1, 1, 9, 0xad, 1, 1, 2, 3, 4,
    ]);
    assert_eq!(Request::decode(&bytes), Ok(full()));
    for (bytes, what) in [
        (&[0x0a, 0][..], "wrong wire type for field"),
        (&[0x09, 1, 2, 3, 4, 5, 6, 7, 8], "wrong wire type for field"),
        (&[0x10, 0], "wrong wire type for field"),
        (&[0x00, 0], "invalid field number"),
        (&[0x93, 1], "unknown wire type"),
        (&[0x12, 5, 1], "field length exceeds the request size"),
        (&[0x08], "truncated varint"),
        (&[0xff; 11], "varint overflow"),
        (
            &[
                0x12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1,
            ],
            "field length exceeds the request size",
        ),
    ] {
        assert_eq!(Request::decode(bytes).unwrap_err().what, what, "{bytes:?}");
    }
}
