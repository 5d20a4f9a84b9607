//! Frames (RFC 9113, sections 4 and 6).
//!
//! # Layout
//! | bytes | what |
//! |---|---|
//! | 3 | length of the payload |
//! | 1 | type |
//! | 1 | flags |
//! | 4 | stream; the highest bit means nothing |
//! | length | payload |
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use bytes::{Buf, BufMut, BytesMut};

use crate::{Error, Reason};

/// What a client sends first.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Bytes before a payload.
pub(crate) const HEAD_BYTES: usize = 9;
/// Longest payload that is taken: the least that the standard allows.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 16 * 1024;

pub(crate) const DATA: u8 = 0x0;
pub(crate) const HEADERS: u8 = 0x1;
pub(crate) const PRIORITY: u8 = 0x2;
pub(crate) const RST_STREAM: u8 = 0x3;
pub(crate) const SETTINGS: u8 = 0x4;
pub(crate) const PUSH_PROMISE: u8 = 0x5;
pub(crate) const PING: u8 = 0x6;
pub(crate) const GOAWAY: u8 = 0x7;
pub(crate) const WINDOW_UPDATE: u8 = 0x8;
pub(crate) const CONTINUATION: u8 = 0x9;

pub(crate) const END_STREAM: u8 = 0x1;
/// Of SETTINGS and PING.
pub(crate) const ACK: u8 = 0x1;
pub(crate) const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const WITH_PRIORITY: u8 = 0x20;

pub(crate) const HEADER_TABLE_SIZE: u16 = 0x1;
pub(crate) const ENABLE_PUSH: u16 = 0x2;
pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 0x3;
pub(crate) const INITIAL_WINDOW_SIZE: u16 = 0x4;
pub(crate) const MAX_FRAME_SIZE: u16 = 0x5;
pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 0x6;

/// What our pings carry, by which their answers are told apart.
pub(crate) const KEEPALIVE: [u8; 8] = *b"alive?  ";
/// Of the ping that goes with a graceful stop.
pub(crate) const LAST_CALL: [u8; 8] = *b"lastcall";

/// The lowest 31 bits: streams and increments of windows have no more.
const NUMBER: u32 = (1 << 31) - 1;

/// What stands before a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHead {
    pub(crate) length: usize,
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

impl FrameHead {
    /// The head of the next frame once all of the frame is there. Until then it makes room for the rest.
    pub(crate) fn of_next(input: &mut BytesMut) -> Result<Option<Self>, Error> {
        let Some(&[high, middle, low, kind, flags, stream @ ..]) =
            input.first_chunk::<HEAD_BYTES>()
        else {
            return Ok(None);
        };
        let length = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        if length > MAX_PAYLOAD_BYTES {
            return Err(Error::frame_size("frame exceeds SETTINGS_MAX_FRAME_SIZE"));
        }
        if let Some(missing) = (HEAD_BYTES + length).checked_sub(input.len())
            && missing > 0
        {
            input.reserve(missing);
            return Ok(None);
        }
        Ok(Some(Self {
            length,
            kind,
            flags,
            stream: u32::from_be_bytes(stream) & NUMBER,
        }))
    }

    pub(crate) const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Takes the padding off a payload.
    pub(crate) fn unpad(&self, payload: &mut BytesMut) -> Result<(), Error> {
        if !self.has(PADDED) {
            return Ok(());
        }
        let padding = if payload.is_empty() {
            None
        } else {
            payload.len().checked_sub(1 + usize::from(payload.get_u8()))
        };
        let length = padding.ok_or(Error::protocol("padding exceeds the frame length"))?;
        payload.truncate(length);
        Ok(())
    }

    /// Takes the priority off the payload of a HEADERS frame. Gives the stream that this one depends on.
    pub(crate) fn take_priority(&self, payload: &mut BytesMut) -> Result<Option<u32>, Error> {
        if !self.has(WITH_PRIORITY) {
            return Ok(None);
        }
        if payload.len() < 5 {
            return Err(Error::frame_size(
                "truncated priority fields in HEADERS frame",
            ));
        }
        let on = payload.get_u32() & NUMBER;
        payload.advance(1);
        Ok(Some(on))
    }
}

/// The number that is all of a payload, as in WINDOW_UPDATE and RST_STREAM.
pub(crate) fn number(payload: &[u8]) -> Result<u32, Error> {
    let number = payload.try_into().map(u32::from_be_bytes);
    number.map_err(|_| Error::frame_size("frame payload must be 4 bytes"))
}

/// The increment in the payload of a WINDOW_UPDATE frame.
pub(crate) fn increment(payload: &[u8]) -> Result<u32, Error> {
    number(payload).map(|number| number & NUMBER)
}

/// The settings in a payload, in order.
pub(crate) fn settings(payload: &[u8]) -> Result<impl Iterator<Item = (u16, u32)>, Error> {
    let (settings, rest) = payload.as_chunks::<6>();
    if !rest.is_empty() {
        return Err(Error::frame_size("truncated SETTINGS frame"));
    }
    let setting = |&[a, b, c, d, e, f]: &[u8; 6]| {
        (u16::from_be_bytes([a, b]), u32::from_be_bytes([c, d, e, f]))
    };
    Ok(settings.iter().map(setting))
}

/// Writes the head of a frame.
pub(crate) fn put_head(out: &mut BytesMut, length: usize, kind: u8, flags: u8, stream: u32) {
    // A caller never makes a frame that is longer than the client's limit, which has three bytes.
    let length = u32::try_from(length).unwrap_or_default();
    // In one piece, since a buffer asks for room at every append.
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&(length << 8 | u32::from(kind)).to_be_bytes());
    head[4] = flags;
    head[5..].copy_from_slice(&stream.to_be_bytes());
    out.put_slice(&head);
}

/// Sets the length in the head that `frame` begins with, so that it ends where `frame` ends.
pub(crate) fn set_length(frame: &mut [u8]) {
    let length = u32::try_from(frame.len().saturating_sub(HEAD_BYTES)).unwrap_or_default();
    if let Some(head) = frame.first_chunk_mut::<3>() {
        let [_, length @ ..] = length.to_be_bytes();
        *head = length;
    }
}

/// Has the frame that `frame` begins with end its stream. Returns whether there is one.
pub(crate) fn set_ends(frame: &mut [u8]) -> bool {
    let head = frame.first_chunk_mut::<HEAD_BYTES>();
    if let Some([_, _, _, _, flags, ..]) = head {
        *flags |= END_STREAM;
        return true;
    }
    false
}

/// Writes a frame whose payload is one number.
pub(crate) fn put_number(out: &mut BytesMut, kind: u8, stream: u32, number: u32) {
    put_head(out, 4, kind, 0, stream);
    out.put_u32(number);
}

/// Writes a SETTINGS frame.
pub(crate) fn put_settings(out: &mut BytesMut, settings: &[(u16, u32)]) {
    put_head(out, 6 * settings.len(), SETTINGS, 0, 0);
    for (name, value) in settings {
        out.put_u16(*name);
        out.put_u32(*value);
    }
}

/// Writes a GOAWAY frame: requests after `last` were not looked at.
pub(crate) fn put_goaway(out: &mut BytesMut, last: u32, reason: Reason, text: &str) {
    put_head(out, 8 + text.len(), GOAWAY, 0, 0);
    out.put_u32(last);
    out.put_u32(reason.0);
    out.put_slice(text.as_bytes());
}

/// Writes a header block as a HEADERS frame and as many CONTINUATION frames as it takes.
pub(crate) fn put_block(out: &mut BytesMut, stream: u32, block: &[u8], ends: bool) {
    let mut kind = HEADERS;
    let mut flags = if ends { END_STREAM } else { 0 };
    let mut rest = block;
    while let Some((part, more)) = rest.split_at_checked(MAX_PAYLOAD_BYTES) {
        put_head(out, part.len(), kind, flags, stream);
        out.put_slice(part);
        (kind, flags, rest) = (CONTINUATION, 0, more);
    }
    put_head(out, rest.len(), kind, flags | END_HEADERS, stream);
    out.put_slice(rest);
}

#[cfg(test)]
mod tests;
