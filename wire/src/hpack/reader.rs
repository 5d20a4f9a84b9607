//! Numbers and texts of a header block (RFC 7541, section 5).
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use super::huffman;
use crate::Error;

/// Numbers take at most this many bytes after their prefix. They stay far below what a `usize` holds.
const MAX_MORE_BYTES: u32 = 4;

/// What is left of a block.
#[derive(Debug)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl Reader<'_> {
    /// The byte that decides what comes next. It stays: a number follows in its low bits.
    pub(super) fn peek(&self) -> Option<u8> {
        self.0.first().copied()
    }

    fn byte(&mut self) -> Result<u8, Error> {
        let (first, rest) = self
            .0
            .split_first()
            .ok_or(Error::compression("truncated header field"))?;
        self.0 = rest;
        Ok(*first)
    }

    /// Reads a number that begins in the lowest `prefix` bits of the next byte.
    pub(super) fn number(&mut self, prefix: u32) -> Result<usize, Error> {
        let full = (1_usize << prefix) - 1;
        let mut number = usize::from(self.byte()?) & full;
        if number < full {
            return Ok(number);
        }
        for nth in 0..MAX_MORE_BYTES {
            let byte = self.byte()?;
            number += usize::from(byte & 0x7f) << (7 * nth);
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Error::compression("HPACK integer overflow"))
    }

    /// Appends the next text to `text`.
    pub(super) fn text(&mut self, text: &mut Vec<u8>) -> Result<(), Error> {
        let is_packed = self.peek().is_some_and(|first| first & 0x80 != 0);
        let length = self.number(7)?;
        let (bytes, rest) = self
            .0
            .split_at_checked(length)
            .ok_or(Error::compression("truncated HPACK string"))?;
        self.0 = rest;
        if is_packed {
            huffman::decode(bytes, text)
        } else {
            text.extend_from_slice(bytes);
            Ok(())
        }
    }
}
