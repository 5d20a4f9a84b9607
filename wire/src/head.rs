//! Request and response headers, and their validation (RFC 9113, section 8).

use bytes::Bytes;

use crate::hpack::Field;

/// Decoded request headers, response headers or response trailers.
///
/// `:authority` is not validated, because Go's servers accept any value and clients rely on that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    method: Option<Bytes>,
    scheme: Option<Bytes>,
    path: Option<Bytes>,
    authority: Option<Bytes>,
    status: Option<u16>,
    fields: Vec<Field>,
    content_length: Option<u64>,
}

impl Head {
    /// Returns `:method`, such as `POST`. It is empty in a response.
    pub fn method(&self) -> &[u8] {
        self.method.as_deref().unwrap_or_default()
    }

    /// Returns `:scheme`, normally `http` or `https`. It is empty in a response.
    pub fn scheme(&self) -> &[u8] {
        self.scheme.as_deref().unwrap_or_default()
    }

    /// Returns `:path`, including the query. It is never empty in a request.
    pub fn path(&self) -> &[u8] {
        self.path.as_deref().unwrap_or_default()
    }

    /// Returns `:authority`, if the client sent it.
    pub fn authority(&self) -> Option<&[u8]> {
        self.authority.as_deref()
    }

    /// Returns a response's `:status`, or `None` for a request or trailers.
    pub const fn status(&self) -> Option<u16> {
        self.status
    }

    /// Returns the first value of the header field `name`, which must be lowercase.
    pub fn get(&self, name: &str) -> Option<&Bytes> {
        let mut fields = self.fields.iter();
        let field = fields.find(|field| field.name == name)?;
        Some(&field.value)
    }

    /// Returns all header fields in order, excluding the pseudo-headers.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Bytes that the data has to have, if it says.
    pub(crate) const fn content_length(&self) -> Option<u64> {
        self.content_length
    }
}

/// What is wrong with a head whose block could be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// A rule of HTTP is broken.
    Malformed,
    /// Longer than allowed.
    TooLong,
}

/// Puts a head together from the fields of its block.
#[derive(Debug)]
pub(crate) struct HeadBuilder {
    head: Head,
    /// Bytes that more fields may have.
    left: usize,
    flaw: Option<Flaw>,
    /// Whether a field came that is none of HTTP/2's own. Those stand first.
    has_fields: bool,
}

impl HeadBuilder {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            head: Head::default(),
            left: max_bytes,
            flaw: None,
            has_fields: false,
        }
    }

    /// Takes the next field. After a flaw nothing is kept.
    pub(crate) fn take(&mut self, field: Field) {
        if self.flaw.is_some() {
            return;
        }
        match self.left.checked_sub(field.size()) {
            Some(left) => self.left = left,
            None => {
                self.head = Head::default();
                self.flaw = Some(Flaw::TooLong);
                return;
            }
        }
        if self.add(field).is_none() {
            self.flaw = Some(Flaw::Malformed);
        }
    }

    /// The head of a request.
    pub(crate) fn request(self) -> Result<Head, Flaw> {
        let head = self.head;
        let is_whole = head.method.is_some()
            && head.scheme.is_some()
            && head.path.as_ref().is_some_and(|path| !path.is_empty())
            && head.status.is_none();
        match self.flaw {
            Some(flaw) => Err(flaw),
            None if is_whole => Ok(head),
            None => Err(Flaw::Malformed),
        }
    }

    /// The head of an answer, or its trailers, which have no status.
    pub(crate) fn answer(self) -> Result<Head, Flaw> {
        match self.flaw {
            Some(flaw) => Err(flaw),
            None if self.is_of_request() => Err(Flaw::Malformed),
            None => Ok(self.head),
        }
    }

    /// Whether the fields may be trailers.
    pub(crate) fn are_trailers(&self) -> bool {
        self.flaw.is_none() && self.head.status.is_none() && !self.is_of_request()
    }

    /// Whether there is a field that only the head of a request has.
    const fn is_of_request(&self) -> bool {
        let head = &self.head;
        head.method.is_some()
            || head.scheme.is_some()
            || head.path.is_some()
            || head.authority.is_some()
    }

    /// `None` if the field may not be there.
    fn add(&mut self, field: Field) -> Option<()> {
        let Field { name, value } = &field;
        if name.first() == Some(&b':') {
            let own = match &name[..] {
                b":method" => &mut self.head.method,
                b":scheme" => &mut self.head.scheme,
                b":path" => &mut self.head.path,
                b":authority" => &mut self.head.authority,
                b":status" => {
                    let is_first = self.head.status.replace(status(value)?).is_none();
                    return (is_first && !self.has_fields).then_some(());
                }
                _ => return None,
            };
            let is_first = own.replace(field.value).is_none();
            return (is_first && !self.has_fields).then_some(());
        }
        self.has_fields = true;
        let is_legal = !name.is_empty()
            && name.iter().copied().all(is_of_name)
            && !value
                .iter()
                .any(|byte| matches!(byte, 0..=8 | 10..=0x1f | 0x7f));
        if !is_legal {
            return None;
        }
        match &name[..] {
            b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding"
            | b"upgrade" => return None,
            b"te" if value != "trailers" => return None,
            b"content-length" => {
                let length = std::str::from_utf8(value).ok()?.parse().ok()?;
                if self.head.content_length.replace(length).is_some() {
                    return None;
                }
            }
            _ => {}
        }
        self.head.fields.push(field);
        Some(())
    }
}

/// The three digits of a status code.
fn status(value: &[u8]) -> Option<u16> {
    let &[b'1'..=b'9', b'0'..=b'9', b'0'..=b'9'] = value else {
        return None;
    };
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// Whether a name may have this byte: visible, not in upper case, no separator.
const fn is_of_name(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^'..=b'`' | b'|' | b'~')
}

#[cfg(test)]
mod tests;
