//! The fields that a block can name by number: the standard's own, then the latest that the client sent.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use std::collections::VecDeque;

use bytes::Bytes;

/// A header field. Cloning shares its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The lowercase name.
    pub name: Bytes,
    /// The value, which can be arbitrary bytes.
    pub value: Bytes,
}

impl Field {
    /// What the standard counts for a field beside its text.
    const OVERHEAD_BYTES: usize = 32;

    /// Returns the size that counts toward limits: the name, the value and 32 bytes (RFC 7541, section 4.1).
    pub fn size(&self) -> usize {
        self.name.len() + self.value.len() + Self::OVERHEAD_BYTES
    }
}

/// Most bytes of fields that are kept for a client. This is the default, which no setting of ours changes.
pub(super) const MAX_BYTES: usize = 4096;

/// The table of one direction.
#[derive(Debug)]
pub(super) struct Table {
    /// The newest first.
    fields: VecDeque<Field>,
    bytes: usize,
    limit_bytes: usize,
    changes: u64,
}

impl Default for Table {
    fn default() -> Self {
        Self {
            fields: VecDeque::new(),
            bytes: 0,
            limit_bytes: MAX_BYTES,
            changes: 0,
        }
    }
}

impl Table {
    /// The field with this number, which counts from 1.
    pub(super) fn get(&self, number: usize) -> Option<Field> {
        let at = number.checked_sub(1)?;
        if let Some((name, value)) = STATIC.get(at) {
            return Some(Field {
                name: Bytes::from_static(name.as_bytes()),
                value: Bytes::from_static(value.as_bytes()),
            });
        }
        self.fields.get(at - STATIC.len()).cloned()
    }

    /// Adds a field. The oldest make room; a field that is larger than the table empties it.
    pub(super) fn insert(&mut self, field: Field) {
        self.changes += 1;
        let size = field.size();
        self.shrink(self.limit_bytes.saturating_sub(size));
        if size <= self.limit_bytes {
            self.bytes += size;
            self.fields.push_front(field);
        }
    }

    /// Sets how much the client wants kept.
    pub(super) fn resize(&mut self, limit_bytes: usize) {
        self.changes += 1;
        self.limit_bytes = limit_bytes;
        self.shrink(limit_bytes);
    }

    /// Counts how often anything changed: the same block means the same fields while this stays.
    pub(super) const fn changes(&self) -> u64 {
        self.changes
    }

    fn shrink(&mut self, limit_bytes: usize) {
        while self.bytes > limit_bytes
            && let Some(oldest) = self.fields.pop_back()
        {
            self.bytes -= oldest.size();
        }
    }
}

/// The number of the first field of the standard's table with this name.
pub(super) fn number_of(name: &str) -> Option<usize> {
    let at = STATIC.iter().position(|(known, _)| *known == name)?;
    Some(at + 1)
}

/// RFC 7541, appendix A.
const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];
