//! Fields of queries and bodies, read as Go reads them.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use std::borrow::Cow;
use std::str;

use memchr::{memchr, memchr_iter};
use percent_encoding::percent_decode;

/// Names and values. Of a name that comes again, the first value counts.
#[derive(Debug)]
pub(super) struct Form(Vec<(Vec<u8>, Vec<u8>)>);

impl Form {
    /// The fields of a body, and behind them those of a query. An error is Go's text.
    pub(super) fn parse(body: &[u8], query: &[u8]) -> Result<Self, String> {
        let mut fields = Vec::new();
        for field in [body, query]
            .into_iter()
            .flat_map(|part| part.split(|b| *b == b'&'))
        {
            if memchr(b';', field).is_some() {
                return Err("invalid semicolon separator in query".to_owned());
            }
            if field.is_empty() {
                continue;
            }
            let end = memchr(b'=', field).unwrap_or(field.len());
            let (name, value) = field.split_at(end);
            let value = value.strip_prefix(b"=").unwrap_or_default();
            fields.push((unescape(name, true)?, unescape(value, true)?));
        }
        Ok(Self(fields))
    }

    pub(super) fn get(&self, name: &str) -> Option<&[u8]> {
        let mut fields = self.0.iter();
        let found = fields.find(|(known, _)| known == name.as_bytes());
        found.map(|(_, value)| &**value)
    }

    /// A number, `None` if there is no such field.
    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, ()> {
        let Some(text) = self.get(name) else {
            return Ok(None);
        };
        // Rust would take a plus sign.
        let digits = text.iter().all(u8::is_ascii_digit).then_some(text);
        let number = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        number.map(Some).ok_or(())
    }

    /// One of Go's words for true and false, `None` if there is no such field.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, ()> {
        match self.get(name) {
            None => Ok(None),
            Some(b"1" | b"t" | b"T" | b"true" | b"TRUE" | b"True") => Ok(Some(true)),
            Some(b"0" | b"f" | b"F" | b"false" | b"FALSE" | b"False") => Ok(Some(false)),
            Some(_) => Err(()),
        }
    }
}

/// Replaces `%XX`, and in forms the plus sign, by what they stand for. An error is Go's text.
pub(super) fn unescape(text: &[u8], is_form: bool) -> Result<Vec<u8>, String> {
    // The library accepts an invalid escape, which etcd rejects (`every_request_is_answered_as_recorded`).
    for at in memchr_iter(b'%', text) {
        let escape = text.get(at..).unwrap_or_default();
        let escape = escape.get(..3).unwrap_or(escape);
        if !matches!(escape, [_, high, low] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit())
        {
            let escape = String::from_utf8_lossy(escape);
            return Err(format!("invalid URL escape {escape:?}"));
        }
    }
    let mut out = Vec::with_capacity(text.len());
    for (index, word) in text.split(|byte| is_form && *byte == b'+').enumerate() {
        if index > 0 {
            out.push(b' ');
        }
        out.extend_from_slice(&Cow::from(percent_decode(word)));
    }
    Ok(out)
}
