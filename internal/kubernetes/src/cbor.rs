//! CBOR (RFC 8949) as Kubernetes writes it: strings are byte strings, and binary data is tagged for base64.
//!
//! `ciborium_ll` decodes the items, and this module builds the value. `ciborium::Value` cannot limit the number of
//! elements, or share that limit with an enclosing protobuf message (`size_and_depth_are_limited`).
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ciborium_ll::{Decoder, Error, Header, simple};
use serde_json::{Map, Number, Value};

use crate::limits::Budget;

/// The tag for self-described CBOR.
pub(crate) const MAGIC: &[u8] = b"\xd9\xd9\xf7";
const SELF_DESCRIBED: u64 = 0xd9f7;
const EXPECTS_BASE64: u64 = 22;
/// Ends a collection of indefinite length.
const BREAK: &[u8] = b"\xff";

pub(crate) fn decode(bytes: &[u8]) -> Result<Value, String> {
    decode_nested(bytes, &mut Budget::default(), 0)
}

pub(crate) fn decode_nested(
    rest: &[u8],
    budget: &mut Budget,
    depth: usize,
) -> Result<Value, String> {
    let mut reader = Reader { rest, budget };
    let value = reader.item(depth)?;
    reader
        .rest
        .is_empty()
        .then_some(value)
        .ok_or_else(|| invalid("trailing bytes"))
}

fn invalid(cause: &str) -> String {
    format!("invalid CBOR: {cause}")
}

struct Reader<'a> {
    rest: &'a [u8],
    budget: &'a mut Budget,
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        self.rest
            .split_off(..length)
            .ok_or_else(|| invalid("it is truncated"))
    }

    fn header(&mut self) -> Result<Header, String> {
        let header = Decoder::from(&mut self.rest).pull();
        header.map_err(|error| match error {
            Error::Io(_) => invalid("it is truncated"),
            Error::Syntax(_) => invalid("unsupported length"),
        })
    }

    /// Whether a collection has another element. `remaining` is `None` if its length is indefinite.
    fn has_next(&mut self, remaining: &mut Option<usize>) -> bool {
        if let Some(remaining) = remaining {
            return std::mem::replace(remaining, remaining.saturating_sub(1)) > 0;
        }
        let after = self.rest.strip_prefix(BREAK);
        self.rest = after.unwrap_or(self.rest);
        after.is_none()
    }

    fn item(&mut self, depth: usize) -> Result<Value, String> {
        self.budget.spend(depth)?;
        Ok(match self.header()? {
            Header::Positive(number) => number.into(),
            Header::Negative(inverted) => {
                (!i64::try_from(inverted).map_err(|_| invalid("integer overflow"))?).into()
            }
            Header::Bytes(Some(length)) | Header::Text(Some(length)) => {
                String::from_utf8_lossy(self.take(length)?).into()
            }
            Header::Bytes(None) | Header::Text(None) | Header::Break => {
                return Err(invalid("unsupported length"));
            }
            Header::Array(mut remaining) => {
                let mut items = Vec::new();
                while self.has_next(&mut remaining) {
                    items.push(self.item(depth + 1)?);
                }
                items.into()
            }
            Header::Map(mut remaining) => {
                let mut map = Map::new();
                while self.has_next(&mut remaining) {
                    let Value::String(key) = self.item(depth + 1)? else {
                        return Err(invalid("a map key is not a string"));
                    };
                    if map.insert(key, self.item(depth + 1)?).is_some() {
                        return Err(invalid("a map key is repeated"));
                    }
                }
                // The API server stores them in random order, which would fill every diff.
                map.sort_keys();
                map.into()
            }
            Header::Tag(SELF_DESCRIBED) => self.item(depth + 1)?,
            Header::Tag(EXPECTS_BASE64) => match self.header()? {
                Header::Bytes(Some(length)) => BASE64_STANDARD.encode(self.take(length)?).into(),
                _ => return Err(invalid("base64 of another type than bytes")),
            },
            Header::Simple(simple::FALSE) => false.into(),
            Header::Simple(simple::TRUE) => true.into(),
            Header::Simple(simple::NULL) => Value::Null,
            Header::Float(number) => {
                float(number).ok_or_else(|| invalid("a number is not finite"))?
            }
            Header::Tag(_) | Header::Simple(_) => {
                return Err(invalid("unsupported tag or simple value"));
            }
        })
    }
}

/// Like Go, prints a whole number without a fraction. JSON has only finite numbers.
pub(crate) fn float(number: f64) -> Option<Value> {
    let whole = number.to_string().parse::<i64>().ok().map(Number::from);
    whole.or(Number::from_f64(number)).map(Value::Number)
}
