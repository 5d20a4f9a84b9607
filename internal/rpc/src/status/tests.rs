use super::*;

#[test]
fn a_text_is_percent_encoded_as_grpc_go_does() {
    assert_eq!(
        percent_encode("etcdserver: no leader"),
        "etcdserver: no leader"
    );
    assert_eq!(percent_encode("100%"), "100%25");
    assert_eq!(percent_encode("a\nb\x7f"), "a%0Ab%7F");
    assert_eq!(percent_encode("\u{e9}"), "%C3%A9");
}

#[test]
fn trailers_carry_code_and_text_and_no_empty_text() {
    let trailers = |status: Status| {
        let block = encode(&status, Block::trailers());
        let mut fields = Vec::new();
        let mut decoder = varve_wire::hpack::Decoder::default();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let read = decoder.decode(block.as_bytes(), |field| {
            fields.push((text(&field.name), text(&field.value)));
        });
        read.unwrap();
        fields
    };
    let own = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(
        trailers(Status::new(Code::Internal, "50% of\tit")),
        [
            own("grpc-status", "13"),
            own("grpc-message", "50%25 of%09it")
        ]
    );
    assert_eq!(trailers(Status::unknown("")), [own("grpc-status", "2")]);
}
