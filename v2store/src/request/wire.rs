//! The protobuf encoding of a request.
//!
//! etcd writes all fields but two always, in the order of their numbers, and does not check that text is UTF-8.
//! Generated code would do neither.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use super::Request;
use crate::malformed::Malformed;
use crate::text::Text;

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

impl Request {
    /// Encodes the request as the data of a log entry. The bytes are identical to etcd's.
    pub fn encode(&self) -> Vec<u8> {
        // All fields but the texts take less than this.
        let texts = [&self.method, &self.path, &self.value, &self.prev_value];
        let texts_bytes: usize = texts.iter().map(|text| text.as_bytes().len()).sum();
        let mut out = Vec::with_capacity(100 + texts_bytes);
        let mut field = |number, value: Field<'_>| value.write(number, &mut out);
        field(1, Field::Number(self.id));
        field(2, Field::Bytes(self.method.as_bytes()));
        field(3, Field::Bytes(self.path.as_bytes()));
        field(4, Field::Bytes(self.value.as_bytes()));
        field(5, Field::Number(self.dir.into()));
        field(6, Field::Bytes(self.prev_value.as_bytes()));
        field(7, Field::Number(self.prev_index));
        if let Some(exist) = self.prev_exist {
            field(8, Field::Number(exist.into()));
        }
        field(9, Field::Number(self.expiration.cast_unsigned()));
        field(10, Field::Number(self.wait.into()));
        field(11, Field::Number(self.since));
        field(12, Field::Number(self.recursive.into()));
        field(13, Field::Number(self.sorted.into()));
        field(14, Field::Number(self.quorum.into()));
        field(15, Field::Number(self.time.cast_unsigned()));
        field(16, Field::Number(self.stream.into()));
        if let Some(refresh) = self.refresh {
            field(17, Field::Number(refresh.into()));
        }
        out
    }

    /// Decodes the data of a log entry. A v3 entry can decode as a v2 request, but not the reverse, so try to decode
    /// an entry as v3 first.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid encoding of a request.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input { bytes, at: 0 };
        let mut request = Self::default();
        while input.at < bytes.len() {
            let (number, field) = input.field()?;
            let Some(field) = field else {
                continue;
            };
            let is_known = match (number, field) {
                (1, Field::Number(id)) => set(&mut request.id, id),
                (2, Field::Bytes(text)) => set_text(&mut request.method, text),
                (3, Field::Bytes(text)) => set_text(&mut request.path, text),
                (4, Field::Bytes(text)) => set_text(&mut request.value, text),
                (5, Field::Number(n)) => set(&mut request.dir, n != 0),
                (6, Field::Bytes(text)) => set_text(&mut request.prev_value, text),
                (7, Field::Number(n)) => set(&mut request.prev_index, n),
                (8, Field::Number(n)) => set(&mut request.prev_exist, Some(n != 0)),
                (9, Field::Number(n)) => set(&mut request.expiration, n.cast_signed()),
                (10, Field::Number(n)) => set(&mut request.wait, n != 0),
                (11, Field::Number(n)) => set(&mut request.since, n),
                (12, Field::Number(n)) => set(&mut request.recursive, n != 0),
                (13, Field::Number(n)) => set(&mut request.sorted, n != 0),
                (14, Field::Number(n)) => set(&mut request.quorum, n != 0),
                (15, Field::Number(n)) => set(&mut request.time, n.cast_signed()),
                (16, Field::Number(n)) => set(&mut request.stream, n != 0),
                (17, Field::Number(n)) => set(&mut request.refresh, Some(n != 0)),
                (1..=17, _) => false,
                _ => true,
            };
            if !is_known {
                return Err(input.error("wrong wire type for field"));
            }
        }
        Ok(request)
    }
}

fn set<T>(field: &mut T, value: T) -> bool {
    *field = value;
    true
}

fn set_text(field: &mut Text, bytes: &[u8]) -> bool {
    *field = bytes.into();
    true
}

/// A value of one of the two types that a request has.
#[derive(Clone, Copy)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl Field<'_> {
    fn write(self, number: u64, out: &mut Vec<u8>) {
        match self {
            Self::Number(value) => {
                write_varint(number << 3 | VARINT, out);
                write_varint(value, out);
            }
            Self::Bytes(bytes) => {
                write_varint(number << 3 | DELIMITED, out);
                write_varint(u64::try_from(bytes.len()).expect("a length fits"), out);
                out.extend_from_slice(bytes);
            }
        }
    }
}

fn write_varint(mut value: u64, out: &mut Vec<u8>) {
    loop {
        let [low, ..] = value.to_le_bytes();
        value >>= 7;
        if value == 0 {
            return out.push(low);
        }
        out.push(low | 0x80);
    }
}

struct Input<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Input<'a> {
    fn error(&self, what: &'static str) -> Malformed {
        Malformed {
            offset: self.at,
            what,
        }
    }

    /// Number and value of the next field. The value is `None` if it has a type that no field of a request has.
    fn field(&mut self) -> Result<(u64, Option<Field<'a>>), Malformed> {
        let tag = self.varint()?;
        let number = tag >> 3;
        let value = match tag & 7 {
            _ if number == 0 => return Err(self.error("invalid field number")),
            VARINT => Some(Field::Number(self.varint()?)),
            DELIMITED => {
                let len = self.varint()?;
                Some(Field::Bytes(self.take(len)?))
            }
            _ if number <= 17 => return Err(self.error("wrong wire type for field")),
            FIXED64 => self.take(8).map(|_| None)?,
            FIXED32 => self.take(4).map(|_| None)?,
            _ => return Err(self.error("unknown wire type")),
        };
        Ok((number, value))
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8], Malformed> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let taken = usize::try_from(len).ok().and_then(|len| rest.get(..len));
        let taken = taken.ok_or(self.error("field length exceeds the request size"))?;
        self.at += taken.len();
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.bytes.get(self.at).copied();
            let byte = byte.ok_or(self.error("truncated varint"))?;
            self.at += 1;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(self.error("varint overflow"))
    }
}

#[cfg(test)]
mod tests;
