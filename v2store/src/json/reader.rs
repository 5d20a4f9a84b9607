//! Reading JSON value by value, in the order of the text.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use std::str::{self, FromStr};

use crate::malformed::Malformed;

/// A place in a text.
///
/// An object is read with [`open`](Self::open) and then [`key`](Self::key) until that returns `None`, an array
/// with [`element`](Self::element). After each key and element, its value must be read or skipped.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    text: &'a [u8],
    at: usize,
    /// Whether an object or array has just begun, so that no comma comes.
    is_first: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Self {
        Self {
            text,
            at: 0,
            is_first: false,
        }
    }

    /// An error at this place.
    pub(crate) fn error(&self, what: &'static str) -> Malformed {
        Malformed {
            offset: self.at,
            what,
        }
    }

    /// Nothing but spaces may follow.
    pub(crate) fn end(&mut self) -> Result<(), Malformed> {
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.error("unexpected trailing data")),
        }
    }

    /// Begins an object or an array.
    pub(crate) fn open(&mut self, bracket: u8) -> Result<(), Malformed> {
        if !self.take(bracket) {
            return Err(self.error(if bracket == b'{' {
                "expected an object"
            } else {
                "expected an array"
            }));
        }
        self.is_first = true;
        Ok(())
    }

    /// The next key of an object, `None` at its end.
    pub(crate) fn key(&mut self) -> Result<Option<Vec<u8>>, Malformed> {
        if !self.goes_on(b'}')? {
            return Ok(None);
        }
        let key = self.string()?;
        if !self.take(b':') {
            return Err(self.error("expected a colon"));
        }
        Ok(Some(key))
    }

    /// Whether an array has one more element.
    pub(crate) fn element(&mut self) -> Result<bool, Malformed> {
        self.goes_on(b']')
    }

    /// Takes `null`, if that is the next value.
    pub(crate) fn null(&mut self) -> bool {
        self.peek();
        let rest = self.text.get(self.at..).unwrap_or_default();
        let is_null = rest.starts_with(b"null");
        if is_null {
            self.at += 4;
        }
        is_null
    }

    pub(crate) fn bool(&mut self) -> Result<bool, Malformed> {
        let at = self.at;
        match self.word() {
            b"true" => Ok(true),
            b"false" => Ok(false),
            _ => Err(Malformed {
                offset: at,
                what: "expected true or false",
            }),
        }
    }

    /// A whole number that the type can hold.
    pub(crate) fn integer<T: FromStr>(&mut self) -> Result<T, Malformed> {
        let at = self.at;
        let word = self.word();
        let digits = word.strip_prefix(b"-").unwrap_or(word);
        let is_plain = digits == b"0" || digits.first().is_some_and(|b| (b'1'..=b'9').contains(b));
        let text = str::from_utf8(word).ok().filter(|_| is_plain);
        text.and_then(|text| text.parse().ok()).ok_or(Malformed {
            offset: at,
            what: "expected an integer in range",
        })
    }

    /// A string. What is not UTF-8 becomes U+FFFD, as in Go.
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Malformed> {
        if !self.take(b'"') {
            return Err(self.error("expected a string"));
        }
        let mut out = Vec::new();
        loop {
            let rest = self.text.get(self.at..).unwrap_or_default();
            let plain = rest.iter().take_while(|b| !is_special(**b)).count();
            for chunk in rest.get(..plain).unwrap_or_default().utf8_chunks() {
                out.extend_from_slice(chunk.valid().as_bytes());
                for _ in chunk.invalid() {
                    push_char(&mut out, char::REPLACEMENT_CHARACTER);
                }
            }
            self.at += plain;
            match self.text.get(self.at) {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => {
                    self.at += 1;
                    self.escape(&mut out)?;
                }
                Some(_) => return Err(self.error("control character in string")),
                None => return Err(self.error("unterminated string")),
            }
        }
    }

    /// Passes over a value, however deep it is nested.
    pub(crate) fn skip(&mut self) -> Result<(), Malformed> {
        // The closing brackets that are still to come.
        let mut closing = Vec::new();
        loop {
            match self.peek() {
                Some(bracket @ (b'{' | b'[')) => {
                    self.open(bracket)?;
                    closing.push(if bracket == b'{' { b'}' } else { b']' });
                }
                Some(b'"') => drop(self.string()?),
                Some(b'-' | b'0'..=b'9') => self.number()?,
                _ if self.null() => {}
                _ => drop(self.bool()?),
            }
            loop {
                let more = match closing.last() {
                    None => return Ok(()),
                    Some(b'}') => self.key()?.is_some(),
                    Some(_) => self.element()?,
                };
                if more {
                    break;
                }
                closing.pop();
            }
        }
    }

    fn number(&mut self) -> Result<(), Malformed> {
        let at = self.at;
        let text = str::from_utf8(self.word()).unwrap_or_default();
        match text.parse::<f64>() {
            Ok(_) => Ok(()),
            Err(_) => Err(Malformed {
                offset: at,
                what: "expected a number",
            }),
        }
    }

    /// Letters, digits and signs up to the next other byte.
    fn word(&mut self) -> &'a [u8] {
        self.peek();
        let rest = self.text.get(self.at..).unwrap_or_default();
        let is_part = |b: &&u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'+' | b'.');
        let len = rest.iter().take_while(is_part).count();
        self.at += len;
        rest.get(..len).unwrap_or_default()
    }

    /// Whether an object or array goes on; passes the comma or the closing bracket.
    fn goes_on(&mut self, closing: u8) -> Result<bool, Malformed> {
        let is_first = std::mem::take(&mut self.is_first);
        if self.take(closing) {
            return Ok(false);
        }
        if is_first || self.take(b',') {
            return Ok(true);
        }
        Err(self.error("expected a comma or a closing bracket"))
    }

    fn escape(&mut self, out: &mut Vec<u8>) -> Result<(), Malformed> {
        let byte = self.text.get(self.at).copied();
        self.at += 1;
        let plain = match byte {
            Some(byte @ (b'"' | b'\\' | b'/')) => byte,
            Some(b'b') => 8,
            Some(b'f') => 12,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'u') => {
                let unit = self.hex().ok_or(self.error("expected four hex digits"))?;
                push_char(out, self.character(unit));
                return Ok(());
            }
            _ => return Err(self.error("invalid escape sequence")),
        };
        out.push(plain);
        Ok(())
    }

    /// The character that begins with a UTF-16 unit. Takes the second unit if there must be one and there is.
    fn character(&mut self, unit: u16) -> char {
        if let Some(c) = char::from_u32(u32::from(unit)) {
            return c;
        }
        let before = self.at;
        let rest = self.text.get(self.at..).unwrap_or_default();
        if rest.starts_with(b"\\u") {
            self.at += 2;
            if let Some(second) = self.hex()
                && let Some(Ok(c)) = char::decode_utf16([unit, second]).next()
            {
                return c;
            }
        }
        self.at = before;
        char::REPLACEMENT_CHARACTER
    }

    fn hex(&mut self) -> Option<u16> {
        let digits = self.text.get(self.at..self.at + 4)?;
        let digits = str::from_utf8(digits).ok()?;
        let unit = u16::from_str_radix(digits, 16).ok()?;
        self.at += 4;
        (!digits.starts_with('+')).then_some(unit)
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        if is_next {
            self.at += 1;
        }
        is_next
    }

    /// The next byte that is no space.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.text.get(self.at) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }
}

fn is_special(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | 0..=0x1f)
}

fn push_char(out: &mut Vec<u8>, c: char) {
    out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
}
