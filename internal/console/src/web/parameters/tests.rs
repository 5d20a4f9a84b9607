use super::Parameters;

#[test]
fn values_are_the_bytes_that_were_meant() {
    let read = Parameters::parse(b"key=a%2Fb%00%ff+c&empty=&alone&key=second&n=-3&broken=%zz");
    assert_eq!(read.bytes("key"), &b"a/b\0\xff c"[..]);
    assert_eq!(read.text("key"), "", "no text");
    assert_eq!(
        (read.get("alone").map(bytes::Bytes::len), read.get("none")),
        (Some(0), None)
    );
    assert_eq!((read.number("n"), read.number("key")), (Some(-3), None));
    assert_eq!(read.text("broken"), "%zz");
}

#[test]
fn the_number_of_parameters_is_bounded() {
    assert_eq!(
        Parameters::parse(&b"a&".repeat(100_000)).0.len(),
        super::MAX_PARAMETERS
    );
}
