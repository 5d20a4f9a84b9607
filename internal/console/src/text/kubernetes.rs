//! Objects as Kubernetes' API server stores them: `k8s\0` and an envelope of protobuf around the object.
//!
//! Facts from `k8s.io/apimachinery`: `runtime.Unknown` has type (1) and object (2); the type has apiVersion (1) and kind
//! (2). Every object begins with its metadata (1): name (1), namespace (3), uid (5), labels (11).
use varve_client::proto::wire::Fields;

use super::bytes::plain;
use super::protobuf::{Line, bytes_of, full_outline, outline, repeated_bytes};

const MAGIC: &[u8] = b"k8s\0";
/// How values begin that the API server has encrypted, up to the name of the provider.
const ENCRYPTED: &[u8] = b"k8s:enc:";
/// Lines of an outline.
const MAX_LINES: usize = 400;

/// An object and what its envelope says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    /// Empty if the object has none.
    pub(crate) name: String,
    /// The same.
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(crate) labels: Vec<(String, String)>,
    /// Fields by number: their names are not stored.
    pub(crate) outline: Vec<Line>,
}

/// How the value is encrypted, where the API server has done that: provider, version and key's name.
pub(crate) fn encryption(value: &[u8]) -> Option<String> {
    let rest = value.strip_prefix(ENCRYPTED)?;
    let mut parts = rest.splitn(4, |byte| *byte == b':');
    let words = [parts.next()?, parts.next()?, parts.next()?];
    let words = words.map(plain);
    Some(words.join(", "))
}

/// Opens the envelope. `None` if it is none, or damaged.
pub(crate) fn open(value: &[u8]) -> Option<Object> {
    let envelope = value.strip_prefix(MAGIC)?;
    if Fields::new(envelope).any(|field| field.is_err()) {
        return None;
    }
    let text = |message: &[u8], number| bytes_of(message, number).map(plain).unwrap_or_default();
    let kind = bytes_of(envelope, 1)?;
    let object = bytes_of(envelope, 2).unwrap_or_default();
    let metadata = bytes_of(object, 1).unwrap_or_default();
    Some(Object {
        api_version: text(kind, 1),
        kind: text(kind, 2),
        name: text(metadata, 1),
        namespace: text(metadata, 3),
        uid: text(metadata, 5),
        labels: labels(metadata),
        outline: outline(object, MAX_LINES)?,
    })
}

/// Renders a stored Kubernetes object with one field per line, and escapes control characters. Returns `None` for any
/// other value, including an encrypted one.
///
/// Protobuf does not store field names, so fields outside the metadata are shown by number.
///
/// ```
/// let stored = b"k8s\0\n\x09\n\x02v1\x12\x03Pod\x12\x07\n\x05\n\x03web";
/// let text = varve_console::decode_kubernetes(stored).unwrap();
/// assert_eq!(text, "apiVersion: v1\nkind: Pod\nmetadata:\n  name: \"web\"\n");
/// ```
#[must_use]
pub fn decode_kubernetes(value: &[u8]) -> Option<String> {
    let Some(envelope) = value.strip_prefix(MAGIC) else {
        return decode_json(value);
    };
    let object = open(value)?;
    let mut text = format!(
        "apiVersion: {}\nkind: {}\n",
        object.api_version, object.kind
    );
    let mut is_metadata = false;
    for line in full_outline(bytes_of(envelope, 2).unwrap_or_default())? {
        if line.depth == 0 {
            is_metadata = line.number == 1;
        }
        let field = match metadata_name(&line).filter(|_| is_metadata) {
            Some(name) => format!("{}{name}: {}", "  ".repeat(line.depth), line.text),
            None => line.indented(),
        };
        text.extend([field.trim_end(), "\n"]);
    }
    Some(text)
}

/// Custom resources are stored as JSON.
fn decode_json(value: &[u8]) -> Option<String> {
    let object: serde_json::Value = serde_json::from_slice(value).ok()?;
    object.get("apiVersion").and(object.get("kind"))?;
    let text = serde_json::to_string_pretty(&object).ok()?;
    Some(
        text.lines()
            .map(|line| plain(line.as_bytes()) + "\n")
            .collect(),
    )
}

/// The fields of `ObjectMeta`.
fn metadata_name(line: &Line) -> Option<&'static str> {
    Some(match (line.depth, line.number) {
        (0, _) => "metadata",
        (1, 1) => "name",
        (1, 2) => "generateName",
        (1, 3) => "namespace",
        (1, 4) => "selfLink",
        (1, 5) => "uid",
        (1, 6) => "resourceVersion",
        (1, 7) => "generation",
        (1, 8) => "creationTimestamp",
        (1, 9) => "deletionTimestamp",
        (1, 10) => "deletionGracePeriodSeconds",
        (1, 11) => "labels",
        (1, 12) => "annotations",
        (1, 13) => "ownerReferences",
        (1, 14) => "finalizers",
        (1, 17) => "managedFields",
        _ => return None,
    })
}

/// A map is a field for each of its pairs.
fn labels(metadata: &[u8]) -> Vec<(String, String)> {
    let pairs = repeated_bytes(metadata, 11);
    let text = |pair, number| bytes_of(pair, number).map(plain).unwrap_or_default();
    pairs.map(|pair| (text(pair, 1), text(pair, 2))).collect()
}

#[cfg(test)]
mod tests;
