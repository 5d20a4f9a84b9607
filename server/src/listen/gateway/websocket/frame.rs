//! Frames of a WebSocket, as a server reads and writes them.
//!
//! # Layout
//! One byte of flags and kind, one of mask and length, then a longer length (2 or 8 bytes, big-endian) if there is one.
//! Clients add 4 bytes that mask the payload; servers do not.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// Last frame of a message.
const FINAL: u8 = 0x80;
/// Flags that only extensions use.
const RESERVED: u8 = 0x70;
const MASKED: u8 = 0x80;
const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PONG: u8 = 10;
/// Longest payload of a frame that controls the connection.
const CONTROL_BYTES: u64 = 125;

/// What a client sends.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// A piece of a message. A message ends with a line feed.
    Data(Bytes),
    Ping(Bytes),
    Pong,
    Close,
}

/// Takes a whole frame off the buffer; none while there is none.
///
/// # Errors
/// When the client breaks the protocol, or sends more than `limit_bytes` at once.
pub(super) fn take(buffer: &mut BytesMut, limit_bytes: usize) -> io::Result<Option<Frame>> {
    let mut rest: &[u8] = buffer;
    let (Ok(first), Ok(second)) = (rest.try_get_u8(), rest.try_get_u8()) else {
        return Ok(None);
    };
    let length = match second & !MASKED {
        126 => rest.try_get_u16().map(u64::from),
        127 => rest.try_get_u64(),
        short => Ok(u64::from(short)),
    };
    let (Ok(length), Ok(mask)) = (length, rest.try_get_u32()) else {
        return Ok(None);
    };
    let kind = first & 0x0f;
    let is_control = kind >= CLOSE;
    if first & RESERVED != 0 || second & MASKED == 0 {
        return Err(broken("frame is unmasked or uses an unsupported extension"));
    }
    if is_control && (length > CONTROL_BYTES || first & FINAL == 0) {
        return Err(broken("control frame is too large or fragmented"));
    }
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > limit_bytes {
        return Err(broken("frame is too large"));
    }
    if rest.len() < length {
        return Ok(None);
    }
    let head = buffer.len() - rest.len();
    buffer.advance(head);
    let mut payload = buffer.split_to(length);
    for (byte, mask) in payload
        .iter_mut()
        .zip(mask.to_be_bytes().into_iter().cycle())
    {
        *byte ^= mask;
    }
    Ok(Some(match kind {
        // A continuation, text or bytes: what matters is JSON.
        0..=2 => {
            if first & FINAL != 0 {
                payload.put_u8(b'\n');
            }
            Frame::Data(payload.freeze())
        }
        CLOSE => Frame::Close,
        9 => Frame::Ping(payload.freeze()),
        PONG => Frame::Pong,
        _ => return Err(broken("unknown frame opcode")),
    }))
}

fn broken(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// A message of text.
pub(super) fn text(text: &str) -> BytesMut {
    frame(TEXT, text.as_bytes())
}

/// The answer to a ping.
pub(super) fn pong(payload: &[u8]) -> BytesMut {
    frame(PONG, payload)
}

/// The end, which is a normal one or the client's fault.
pub(super) fn close(is_normal: bool) -> BytesMut {
    let reason: u16 = if is_normal { 1000 } else { 1002 };
    frame(CLOSE, &reason.to_be_bytes())
}

fn frame(kind: u8, payload: &[u8]) -> BytesMut {
    let mut frame = BytesMut::with_capacity(payload.len() + 10);
    frame.put_u8(FINAL | kind);
    match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
        (Ok(length @ 0..126), _) => frame.put_u8(length),
        (_, Ok(length)) => {
            frame.put_u8(126);
            frame.put_u16(length);
        }
        _ => {
            frame.put_u8(127);
            frame.put_u64(u64::try_from(payload.len()).unwrap_or(u64::MAX));
        }
    }
    frame.extend_from_slice(payload);
    frame
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
pub(super) mod tests;
