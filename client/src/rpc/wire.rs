//! gRPC's frames in HTTP/2's data, and how a call is lost.
//!
//! A message is one byte of flags (0: not compressed), four bytes of length (big-endian), and its content.
//! Source: `doc/PROTOCOL-HTTP2.md` of grpc/grpc.
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use varve_proto::prost::Message;
use varve_wire::Reason;

use crate::rpc::status::{Code, Status};

/// Bytes before each message.
const PREFIX_BYTES: usize = 5;

/// How an attempt failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) status: Status,
    /// No server has looked at the request: repeating it repeats nothing.
    pub(crate) unsent: bool,
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self {
            status,
            unsent: false,
        }
    }
}

impl Failure {
    /// The server, or a proxy before it, ended the call without an answer.
    pub(crate) fn reset(reason: Reason) -> Self {
        let code = match reason {
            Reason::CANCEL => Code::Canceled,
            Reason::ENHANCE_YOUR_CALM => Code::ResourceExhausted,
            Reason::PROTOCOL_ERROR | Reason::INTERNAL_ERROR => Code::Internal,
            _ => Code::Unavailable,
        };
        let text = format!("stream terminated by RST_STREAM with error code: {reason}");
        Self {
            status: Status::new(code, text),
            unsent: reason == Reason::REFUSED_STREAM,
        }
    }
}

/// Encodes a message with its prefix.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = prefixed(length);
    message.encode_raw(&mut frame);
    frame.freeze()
}

/// Puts the prefix before an encoded message.
pub(crate) fn wrap(message: &[u8]) -> Bytes {
    let mut frame = prefixed(message.len());
    frame.extend_from_slice(message);
    frame.freeze()
}

fn prefixed(length: usize) -> BytesMut {
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    // Callers refuse messages beyond their limit, which is below this one.
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    frame
}

/// Puts the messages of an answer together from the data in which they come.
#[derive(Debug)]
pub(crate) struct Messages {
    /// Bytes that came and are no whole message yet, or more than one.
    held: Bytes,
    /// A message that came in several pieces.
    partial: BytesMut,
    limit_bytes: usize,
}

impl Messages {
    pub(crate) fn new(limit_bytes: usize) -> Self {
        Self {
            held: Bytes::new(),
            partial: BytesMut::new(),
            limit_bytes,
        }
    }

    /// Whether nothing is left of what came.
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.partial.is_empty()
    }

    /// Takes the next data.
    pub(crate) fn push(&mut self, data: Bytes) {
        if self.is_empty() {
            self.held = data;
        } else {
            self.partial
                .extend_from_slice(&std::mem::take(&mut self.held));
            self.partial.extend_from_slice(&data);
        }
    }

    /// A message that is complete. One that came in one piece is not copied.
    pub(crate) fn take(&mut self) -> Result<Option<Bytes>, Status> {
        let whole = |bytes: &[u8], limit: usize| -> Result<Option<usize>, Status> {
            let Some((prefix, content)) = bytes.split_first_chunk::<PREFIX_BYTES>() else {
                return Ok(None);
            };
            let [flags, length @ ..] = *prefix;
            if flags != 0 {
                let text = "received an unexpected compressed response";
                return Err(Status::new(Code::Internal, text));
            }
            let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
            if length > limit {
                let text = format!("grpc: received message larger than max ({length} vs. {limit})");
                return Err(Status::new(Code::ResourceExhausted, text));
            }
            Ok((length <= content.len()).then_some(PREFIX_BYTES + length))
        };
        let mut message = if self.partial.is_empty() {
            let Some(length) = whole(&self.held, self.limit_bytes)? else {
                return Ok(None);
            };
            self.held.split_to(length)
        } else {
            let Some(length) = whole(&self.partial, self.limit_bytes)? else {
                return Ok(None);
            };
            self.partial.split_to(length).freeze()
        };
        message.advance(PREFIX_BYTES);
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests;
