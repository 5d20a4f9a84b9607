//! The trace that a client's call belongs to: the headers `traceparent` and `tracestate`.
//!
//! Source: W3C Trace Context, <https://www.w3.org/TR/trace-context/>.

use http::HeaderMap;

/// The client's span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parent {
    pub(super) trace_id: [u8; 16],
    pub(super) span_id: [u8; 8],
    /// Whether the client has it recorded.
    pub(super) is_sampled: bool,
    /// What tracing systems say to each other.
    pub(super) state: String,
}

impl Parent {
    /// The parent that a call names; `None` if there is none, or its form is wrong.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let text = headers.get("traceparent")?.to_str().ok()?;
        let mut parts = text.split('-');
        let [version] = hex(parts.next()?)?;
        let trace_id = hex(parts.next()?)?;
        let span_id = hex(parts.next()?)?;
        let [flags] = hex(parts.next()?)?;
        // Later versions may have more parts.
        let is_known = version == 0 && parts.next().is_none() || (1..0xff).contains(&version);
        if !is_known || trace_id == [0; 16] || span_id == [0; 8] {
            return None;
        }
        let state = headers
            .get("tracestate")
            .and_then(|state| state.to_str().ok());
        Some(Self {
            trace_id,
            span_id,
            is_sampled: flags & 1 != 0,
            state: state.unwrap_or_default().to_owned(),
        })
    }
}

/// Bytes in lower-case hexadecimal digits.
fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.as_bytes();
    if digits.len() != 2 * N {
        return None;
    }
    let mut bytes = [0; N];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        for digit in pair {
            let value = match digit {
                b'0'..=b'9' => digit - b'0',
                b'a'..=b'f' => digit - b'a' + 10,
                _ => return None,
            };
            *byte = *byte << 4 | value;
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parent(text: &str) -> Option<Parent> {
        let mut headers = HeaderMap::new();
        headers.insert("traceparent", text.parse().unwrap());
        headers.insert("tracestate", "a=b".parse().unwrap());
        Parent::of(&headers)
    }

    #[test]
    fn a_parent_is_read_from_its_header() {
        let read = parent("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01").unwrap();
        assert_eq!(read.trace_id[..3], [0x0a, 0xf7, 0x65]);
        assert_eq!(read.span_id[7], 0x31);
        assert!(read.is_sampled);
        assert_eq!(read.state, "a=b");
        let other = "01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00-more";
        assert!(!parent(other).unwrap().is_sampled);
        assert_eq!(Parent::of(&HeaderMap::new()), None);
        for bad in [
            "",
            "00",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0af7651916cd43dd8448eb211c80319-b7ad6b7169203331-01",
        ] {
            assert_eq!(parent(bad), None, "{bad}");
        }
    }
}
