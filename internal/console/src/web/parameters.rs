//! Parameters of links and forms. Their values are bytes, as keys are.
use bytes::Bytes;
use percent_encoding::percent_decode;

/// No page has this many. Each one takes far more memory than its two bytes of input.
const MAX_PARAMETERS: usize = 64;

/// Names and values, decoded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parameters(Vec<(String, Bytes)>);

impl Parameters {
    /// Reads `name=value&name=value`, and ignores any parameters beyond the limit.
    pub(crate) fn parse(text: &[u8]) -> Self {
        let pairs = text
            .split(|byte| *byte == b'&')
            .filter(|pair| !pair.is_empty());
        let pairs = pairs.take(MAX_PARAMETERS).map(|pair| {
            let (name, value) = match pair.iter().position(|byte| *byte == b'=') {
                Some(at) => (&pair[..at], &pair[at + 1..]),
                None => (pair, &[][..]),
            };
            (
                String::from_utf8_lossy(&decode(name)).into_owned(),
                decode(value),
            )
        });
        Self(pairs.collect())
    }

    /// The first value of this name.
    pub(crate) fn get(&self, name: &str) -> Option<&Bytes> {
        let mut pairs = self.0.iter();
        pairs
            .find(|(known, _)| known == name)
            .map(|(_, value)| value)
    }

    /// The same; missing and empty are one.
    pub(crate) fn bytes(&self, name: &str) -> Bytes {
        self.get(name).cloned().unwrap_or_default()
    }

    /// The same as text; empty if it is none.
    pub(crate) fn text(&self, name: &str) -> &str {
        let value = self.get(name).map(|value| std::str::from_utf8(value));
        value.and_then(Result::ok).unwrap_or_default()
    }

    /// The same as a number.
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }
}

fn decode(text: &[u8]) -> Bytes {
    let spaced: Vec<u8> = text
        .iter()
        .map(|byte| if *byte == b'+' { b' ' } else { *byte })
        .collect();
    percent_decode(&spaced).collect()
}

#[cfg(test)]
mod tests;
