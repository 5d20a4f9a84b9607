//! Frames of a WebSocket, as a server reads and writes them.
//!
//! tungstenite parses and formats the headers, but the caller owns the buffer. tungstenite's reader allocates the length
//! that a header announces before the memory budget has granted it, and never frees it
//! (`an_announced_length_allocates_nothing`).
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use std::io::{self, Cursor};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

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
    let mut cursor = Cursor::new(&buffer[..]);
    let parsed = FrameHeader::parse(&mut cursor).map_err(|error| broken(&error.to_string()))?;
    let Some((header, length)) = parsed else {
        return Ok(None);
    };
    let (Some(mask), false) = (header.mask, header.rsv1 || header.rsv2 || header.rsv3) else {
        return Err(broken("frame is unmasked or uses an unsupported extension"));
    };
    if matches!(header.opcode, OpCode::Control(_)) && (length > CONTROL_BYTES || !header.is_final) {
        return Err(broken("control frame is too large or fragmented"));
    }
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > limit_bytes {
        return Err(broken("frame is too large"));
    }
    let received = cursor.remaining();
    if received < length {
        return Ok(None);
    }
    buffer.advance(buffer.len() - received);
    let mut payload = buffer.split_to(length);
    for (byte, mask) in payload.iter_mut().zip(mask.into_iter().cycle()) {
        *byte ^= mask;
    }
    Ok(Some(match header.opcode {
        // A continuation, text or bytes: what matters is JSON.
        OpCode::Data(_) => {
            if header.is_final {
                payload.put_u8(b'\n');
            }
            Frame::Data(payload.freeze())
        }
        OpCode::Control(Control::Ping) => Frame::Ping(payload.freeze()),
        OpCode::Control(Control::Pong) => Frame::Pong,
        // The parser has rejected the reserved opcodes.
        OpCode::Control(_) => Frame::Close,
    }))
}

fn broken(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// A message of text.
pub(super) fn text(text: &str) -> Vec<u8> {
    frame(OpCode::Data(Data::Text), text.as_bytes())
}

/// The answer to a ping.
pub(super) fn pong(payload: &[u8]) -> Vec<u8> {
    frame(OpCode::Control(Control::Pong), payload)
}

/// The end, which is a normal one or the client's fault.
pub(super) fn close(is_normal: bool) -> Vec<u8> {
    let code = if is_normal {
        CloseCode::Normal
    } else {
        CloseCode::Protocol
    };
    frame(
        OpCode::Control(Control::Close),
        &u16::from(code).to_be_bytes(),
    )
}

fn frame(opcode: OpCode, payload: &[u8]) -> Vec<u8> {
    let header = FrameHeader {
        opcode,
        ..FrameHeader::default()
    };
    let length = u64::try_from(payload.len()).unwrap_or(u64::MAX);
    let mut frame = Vec::with_capacity(header.len(length) + payload.len());
    header
        .format(length, &mut frame)
        .expect("a vector accepts every write");
    frame.extend_from_slice(payload);
    frame
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
pub(super) mod tests;
