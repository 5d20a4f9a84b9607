//! Messages on their way out, encoded once.
//!
//! # Layout
//!
//! One byte of flags (0: not compressed), four bytes of length (big-endian), the message. The
//! prefix stands at the start of the first segment, so that framing copies nothing.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use varve_proto::prost::Message;
use varve_proto::rpc::{Code, Status};

use super::Account;

/// Bytes before each message.
pub const PREFIX_BYTES: usize = 5;

/// Longest message that is sent, in bytes: grpc-go's limit.
pub const MAX_SEND_BYTES: usize = i32::MAX as usize;

/// Segments below this many bytes are copied into their neighbours: a frame of its own and a place
/// in the write's vector cost more than the copy.
const COPY_BYTES: usize = 4096;

/// A long message is made in segments of about this many bytes: growing does not copy all of it again, and each
/// segment's memory is free once it is sent.
const SEGMENT_BYTES: usize = 1 << 20;

/// An encoded message with its prefix, in one or more pieces. Cloning shares them.
#[derive(Debug, Clone)]
pub struct EncodedMessage {
    head: Bytes,
    tail: Vec<Bytes>,
    /// Without the prefix.
    len_bytes: usize,
}

impl EncodedMessage {
    /// Encodes `message` into one piece.
    pub fn encode(message: &impl Message) -> Self {
        let len_bytes = message.encoded_len();
        let mut builder = MessageBuilder::with_capacity(len_bytes);
        message.encode_raw(&mut builder.buf);
        builder.finish()
    }

    /// Bytes of the message, without its prefix.
    pub const fn len(&self) -> usize {
        self.len_bytes
    }

    /// Whether the message has no bytes; it is still sent.
    pub const fn is_empty(&self) -> bool {
        self.len_bytes == 0
    }

    /// The message in one piece, without its prefix.
    pub fn into_bytes(mut self) -> Bytes {
        let head = self.head.split_off(PREFIX_BYTES);
        if self.tail.is_empty() {
            return head;
        }
        let mut whole = BytesMut::with_capacity(self.len_bytes);
        whole.extend_from_slice(&head);
        for piece in &self.tail {
            whole.extend_from_slice(piece);
        }
        whole.freeze()
    }

    /// The same message, its memory counted until it is sent.
    pub(super) fn held_by(mut self, account: &Arc<Account>) -> Self {
        self.head = account.hold(self.head);
        for piece in &mut self.tail {
            *piece = account.hold(std::mem::take(piece));
        }
        self
    }

    /// Copies the message, without its prefix.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.clone().into_bytes().to_vec()
    }

    /// The pieces in order, the first beginning with the prefix; or why this cannot be sent.
    pub(super) fn into_segments(self) -> Result<(Bytes, Vec<Bytes>), Status> {
        if self.len_bytes > MAX_SEND_BYTES {
            return Err(too_long(self.len_bytes));
        }
        Ok((self.head, self.tail))
    }
}

/// Puts a message together from fields and from pieces that exist already.
#[derive(Debug)]
pub struct MessageBuilder {
    /// The piece that holds the prefix, once later pieces follow it.
    head: Option<BytesMut>,
    tail: Vec<Bytes>,
    buf: BytesMut,
    /// Bytes before those in `buf`.
    before: usize,
}

impl MessageBuilder {
    /// An empty message; `capacity` bytes of it can be written without growing.
    pub fn with_capacity(capacity: usize) -> Self {
        let mut buf = BytesMut::with_capacity(PREFIX_BYTES + capacity);
        buf.put_bytes(0, PREFIX_BYTES);
        Self {
            head: None,
            tail: Vec::new(),
            buf,
            before: 0,
        }
    }

    /// The first part of a message of `len_bytes` that is made while it is sent; `capacity` as in
    /// [`with_capacity`](Self::with_capacity).
    pub fn first_part(len_bytes: u32, capacity: usize) -> Self {
        let mut builder = Self::with_capacity(capacity);
        builder.buf[1..PREFIX_BYTES].copy_from_slice(&len_bytes.to_be_bytes());
        builder
    }

    /// A part that follows another.
    pub fn next_part(capacity: usize) -> Self {
        Self {
            head: None,
            tail: Vec::new(),
            buf: BytesMut::with_capacity(capacity),
            before: 0,
        }
    }

    /// Ends a part.
    pub fn finish_part(self) -> EncodedMessage {
        let len_bytes = self.size();
        let (head, tail) = self.into_pieces();
        EncodedMessage {
            head: head.freeze(),
            tail,
            len_bytes,
        }
    }

    /// Bytes so far, the prefix included.
    pub fn size(&self) -> usize {
        self.before + self.buf.len()
    }

    /// Where fields are appended; see [`varve_proto::wire`].
    pub const fn buf(&mut self) -> &mut BytesMut {
        &mut self.buf
    }

    /// Appends the fields of `message`, which thereby becomes part of this one.
    pub fn merge(&mut self, message: &impl Message) {
        self.buf.reserve(message.encoded_len());
        message.encode_raw(&mut self.buf);
    }

    /// Appends bytes: small ones are copied, others shared.
    pub fn push(&mut self, bytes: Bytes) {
        if bytes.len() < COPY_BYTES {
            self.buf.extend_from_slice(&bytes);
            if self.buf.len() >= SEGMENT_BYTES {
                let next = BytesMut::with_capacity(SEGMENT_BYTES + COPY_BYTES);
                let full = std::mem::replace(&mut self.buf, next);
                self.close(full);
            }
            return;
        }
        let before = self.buf.split();
        self.close(before);
        self.before += bytes.len();
        self.tail.push(bytes);
    }

    /// Nothing more comes into this piece.
    fn close(&mut self, piece: BytesMut) {
        self.before += piece.len();
        if self.head.is_none() {
            self.head = Some(piece);
        } else if !piece.is_empty() {
            self.tail.push(piece.freeze());
        }
    }

    fn into_pieces(mut self) -> (BytesMut, Vec<Bytes>) {
        let head = match self.head.take() {
            None => self.buf,
            Some(head) => {
                if !self.buf.is_empty() {
                    self.tail.push(self.buf.freeze());
                }
                head
            }
        };
        (head, self.tail)
    }

    /// Fills in the prefix.
    pub fn finish(self) -> EncodedMessage {
        let len_bytes = self.size() - PREFIX_BYTES;
        let (mut head, tail) = self.into_pieces();
        // A message that does not fit is refused before it is sent.
        let length = u32::try_from(len_bytes).unwrap_or(u32::MAX);
        head[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        EncodedMessage {
            head: head.freeze(),
            tail,
            len_bytes,
        }
    }
}

/// What a client is told whose answer is this long.
pub fn too_long(bytes: usize) -> Status {
    let text =
        format!("grpc: trying to send message larger than max ({bytes} vs. {MAX_SEND_BYTES})");
    Status::new(Code::ResourceExhausted, text)
}

/// Decodes a request; its `bytes` fields share the buffer.
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| undecodable(&error))
}

/// What a client is told whose message is not what its method takes.
pub fn undecodable(error: &dyn std::error::Error) -> Status {
    Status::internal(format!("grpc: error unmarshalling request: {error}"))
}

#[cfg(test)]
mod tests;
