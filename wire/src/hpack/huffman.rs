//! HPACK's Huffman code (RFC 7541, appendix B).
//!
//! The code is canonical: ordered by length, then by symbol, its words count upwards. So the lengths say everything,
//! and the tables below are computed from them.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use crate::Error;

/// Bits of the longest word.
const LONGEST: usize = 30;
/// A word of ones of that length: it marks the end of a text and may not be sent. Beginnings of it are padding.
const END: u32 = (1 << LONGEST) - 1;

/// Bits of the word for each symbol.
#[rustfmt::skip]
const LENGTHS: [usize; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
    6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
    13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
    15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

/// The symbols in the order of their words.
static SYMBOLS: [u8; 256] = symbols();
/// The words by their length.
static ROWS: [Row; LONGEST + 1] = rows();

/// The words of one length, each filled up with zeros to the longest length.
#[derive(Clone, Copy)]
struct Row {
    first: u32,
    /// The first word after them.
    end: u32,
    /// Number of shorter words.
    shorter: usize,
}

#[expect(
    clippy::indexing_slicing,
    reason = "checked by the compiler, which runs it"
)]
const fn rows() -> [Row; LONGEST + 1] {
    let empty = Row {
        first: 0,
        end: 0,
        shorter: 0,
    };
    let mut rows = [empty; LONGEST + 1];
    let (mut word, mut shorter, mut length) = (0, 0, 1);
    while length <= LONGEST {
        rows[length].first = word;
        rows[length].shorter = shorter;
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] == length {
                word += 1 << (LONGEST - length);
                shorter += 1;
            }
            symbol += 1;
        }
        rows[length].end = word;
        length += 1;
    }
    rows
}

#[expect(
    clippy::indexing_slicing,
    reason = "checked by the compiler, which runs it"
)]
const fn symbols() -> [u8; 256] {
    let mut symbols = [0; 256];
    let (mut count, mut length) = (0, 1);
    while length <= LONGEST {
        let (mut at, mut symbol) = (0, 0_u8);
        while at < LENGTHS.len() {
            if LENGTHS[at] == length {
                symbols[count] = symbol;
                count += 1;
            }
            at += 1;
            symbol = symbol.wrapping_add(1);
        }
        length += 1;
    }
    symbols
}

/// Appends the text that `packed` stands for.
///
/// # Errors
/// If the code has an end mark, or padding that is too long or not all ones.
pub(super) fn decode(packed: &[u8], text: &mut Vec<u8>) -> Result<(), Error> {
    let mut rest = packed.iter();
    let (mut bits, mut have) = (0_u64, 0_usize);
    loop {
        while have <= 56
            && let Some(byte) = rest.next()
        {
            bits = bits << 8 | u64::from(*byte);
            have += 8;
        }
        // The next word begins at the highest bit of the window; ones stand for what is not there.
        let window = match have.checked_sub(LONGEST) {
            Some(more) => bits >> more,
            None => (bits << (LONGEST - have)) | ((1 << (LONGEST - have)) - 1),
        };
        let window = u32::try_from(window & u64::from(END)).unwrap_or(END);
        match find(window) {
            Some((symbol, length)) if length <= have => {
                text.push(symbol);
                have -= length;
            }
            _ if have < 8 && window == END => return Ok(()),
            _ => return Err(Error::compression("invalid Huffman-encoded string")),
        }
    }
}

/// The symbol whose word begins the window, and the word's length.
fn find(window: u32) -> Option<(u8, usize)> {
    let (length, row) = ROWS.iter().enumerate().find(|(_, row)| window < row.end)?;
    let nth = usize::try_from((window - row.first) >> (LONGEST - length)).ok()?;
    Some((*SYMBOLS.get(row.shorter + nth)?, length))
}

#[cfg(test)]
pub(super) mod tests;
