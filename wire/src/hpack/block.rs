//! Header blocks to send.

use super::table::number_of;

/// An encoded header block: request headers, response headers or trailers.
///
/// It uses only HPACK's static table, and leaves the receiver's dynamic table unchanged. A block can therefore be encoded
/// once and sent on any number of streams and connections, whatever their table size.
///
/// ```
/// use varve_wire::hpack::Block;
///
/// let head = Block::response(200).with("content-type", "application/grpc");
/// let trailers = Block::trailers().with("grpc-status", "0");
/// assert!(head.as_bytes().len() + trailers.as_bytes().len() < 40);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Block {
    bytes: Vec<u8>,
}

impl Block {
    /// Creates response headers with this status code.
    pub fn response(status: u16) -> Self {
        // The codes that have a number of their own.
        let number = match status {
            200 => 8,
            204 => 9,
            206 => 10,
            304 => 11,
            400 => 12,
            404 => 13,
            500 => 14,
            _ => return Self::default().with(":status", status.to_string()),
        };
        Self {
            bytes: vec![0x80 | number],
        }
    }

    /// Creates the headers of a POST request for `path`. The caller must add `:scheme` before any regular header field.
    pub fn post(path: &str) -> Self {
        Self { bytes: vec![0x83] }.with(":path", path)
    }

    /// Appends all fields of `other`.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        self.bytes.extend_from_slice(&other.bytes);
        self
    }

    /// Creates empty trailers.
    pub fn trailers() -> Self {
        Self::default()
    }

    /// Appends a header field. The name must be lowercase, and the value must not contain line breaks.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        match number_of(name) {
            Some(number) => self.number(4, number),
            None => {
                self.bytes.push(0);
                self.text(name.as_bytes());
            }
        }
        self.text(value.as_ref());
        self
    }

    /// Returns the encoded bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn text(&mut self, text: &[u8]) {
        self.number(7, text.len());
        self.bytes.extend_from_slice(text);
    }

    /// A number whose first bits share a byte with zeros.
    fn number(&mut self, prefix: u32, number: usize) {
        let full = (1 << prefix) - 1;
        if number < full {
            self.bytes.push(low_bits(number));
            return;
        }
        self.bytes.push(low_bits(full));
        let mut rest = number - full;
        while rest >= 0x80 {
            self.bytes.push(0x80 | low_bits(rest));
            rest >>= 7;
        }
        self.bytes.push(low_bits(rest));
    }
}

/// The seven lowest bits.
fn low_bits(number: usize) -> u8 {
    u8::try_from(number & 0x7f).unwrap_or_default()
}
