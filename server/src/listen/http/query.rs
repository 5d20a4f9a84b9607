//! Parses query strings.
use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// The query of a URI.
#[derive(Clone, Copy, Debug)]
pub(super) struct Query<'a>(pub(super) &'a str);

impl<'a> Query<'a> {
    fn pairs(self) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
        let parts = self.0.split('&').filter(|part| !part.is_empty());
        let decode = |text| percent_decode_str(text).decode_utf8_lossy();
        parts
            .map(|part| part.split_once('=').unwrap_or((part, "")))
            .map(move |(name, value)| (decode(name), decode(value)))
    }

    /// The values of a name, without empty ones.
    pub(super) fn all(self, name: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
        self.pairs()
            .filter(move |(n, v)| *n == name && !v.is_empty())
            .map(|(_, v)| v)
    }

    pub(super) fn has(self, name: &str) -> bool {
        self.pairs().any(|(n, _)| n == name)
    }
}
