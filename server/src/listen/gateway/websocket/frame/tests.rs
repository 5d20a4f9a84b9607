use tungstenite::protocol::frame::FrameSocket;

use super::*;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const TEXT: u8 = 1;
const CLOSE: u8 = 8;

/// A frame as clients send it.
pub(crate) fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = frame(OpCode::Data(Data::Binary), payload);
    bytes[0] = first;
    bytes[1] |= MASKED;
    let head = bytes.len() - payload.len();
    let mask = [1, 2, 3, 4];
    for (byte, mask) in bytes[head..].iter_mut().zip(mask.into_iter().cycle()) {
        *byte ^= mask;
    }
    bytes.splice(head..head, mask);
    bytes
}

#[test]
fn frames_of_every_length_are_read_once_they_are_whole() {
    for length in [0, 1, 125, 126, 0xffff, 0x10000] {
        let payload = vec![7; length];
        let bytes = masked(FINAL | TEXT, &payload);
        for cut in [1, 2, 5, bytes.len() - 1] {
            let mut buffer = BytesMut::from(&bytes[..cut.min(bytes.len() - 1)]);
            assert_eq!(
                take(&mut buffer, 1 << 20).unwrap(),
                None,
                "{length} cut at {cut}"
            );
        }
        let mut buffer = BytesMut::from(&bytes[..]);
        buffer.extend_from_slice(b"next");
        let expected = [&payload[..], b"\n"].concat();
        let found = take(&mut buffer, 1 << 20).unwrap();
        assert_eq!(found, Some(Frame::Data(expected.into())));
        assert_eq!(buffer, "next");
    }
}

#[test]
fn pieces_of_a_message_are_not_lines_of_their_own() {
    let bytes = [
        masked(TEXT, b"a"),
        masked(FINAL, b"b"),
        masked(FINAL | 9, b"p"),
        masked(FINAL | CLOSE, b""),
    ];
    let mut buffer = BytesMut::from(&bytes.concat()[..]);
    let mut next = || take(&mut buffer, 100).unwrap();
    assert_eq!(next(), Some(Frame::Data("a".into())));
    assert_eq!(next(), Some(Frame::Data("b\n".into())));
    assert_eq!(next(), Some(Frame::Ping("p".into())));
    assert_eq!(next(), Some(Frame::Close));
    assert_eq!(next(), None);
}

#[test]
fn a_client_that_breaks_the_protocol_is_refused() {
    let refused = |bytes: &[u8]| take(&mut BytesMut::from(bytes), 100).is_err();
    assert!(refused(&[FINAL | TEXT, 1, 0, 0, 0, 0, 0]), "no mask");
    assert!(refused(&masked(FINAL | 0x40 | TEXT, b"a")), "an extension");
    assert!(refused(&masked(FINAL | 3, b"a")), "an unknown kind");
    assert!(refused(&masked(9, b"a")), "a ping in pieces");
    assert!(refused(&masked(FINAL | 9, &[0; 126])), "a long ping");
    assert!(refused(&masked(FINAL | TEXT, &[0; 101])), "a long frame");
    let mut claims = vec![FINAL | TEXT, MASKED | 127];
    claims.extend([0xff; 12]);
    assert!(refused(&claims), "a frame longer than memory");
}

#[test]
fn an_announced_length_allocates_nothing() {
    let length = 1 << 20;
    let start = &masked(FINAL | TEXT, &vec![0; length])[..20];
    let mut buffer = BytesMut::from(start);
    assert_eq!(take(&mut buffer, length).unwrap(), None);
    assert_eq!(buffer.capacity(), start.len());

    // Once this fails, tungstenite's reader may be able to replace `take`.
    let mut socket = FrameSocket::new(start);
    assert!(socket.read(Some(length)).unwrap().is_none());
    assert!(socket.into_inner().1.capacity() >= length);
}
