use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

fn packed(message: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(message).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn a_compressed_message_is_read_up_to_the_limit() {
    let message = vec![7; 100_000];
    let small = packed(&message);
    assert!(small.len() < 1000);
    assert_eq!(unpack(&small, 100_000).unwrap(), message);
    let status = unpack(&small, 99_999).unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
}

#[test]
fn a_damaged_message_is_refused() {
    let whole = packed(b"a message");
    for end in 0..whole.len() {
        assert_eq!(
            unpack(&whole[..end], 100).unwrap_err().code(),
            Code::Internal,
            "{end}"
        );
    }
    let mut damaged = whole;
    let sum = damaged.len() - 8;
    damaged[sum] ^= 1;
    assert_eq!(unpack(&damaged, 100).unwrap_err().code(), Code::Internal);
}
