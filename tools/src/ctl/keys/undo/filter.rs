//! Narrows a prefix to the keys of `--match`, `--exclude` and `--kubernetes-namespace`.
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;

#[derive(Clone, Debug, Args)]
pub(super) struct Filter {
    /// Restore only the keys that match this pattern, in which * stands for any text. Can be
    /// repeated.
    #[arg(long = "match", value_name = "PATTERN")]
    pub(super) include: Vec<OsString>,
    /// Skip the keys that match this pattern, in which * stands for any text. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    pub(super) exclude: Vec<OsString>,
    /// Restore only this Kubernetes namespace and its objects. KEY is the API server's
    /// --etcd-prefix, usually /registry/.
    #[arg(long, value_name = "NAME")]
    pub(super) kubernetes_namespace: Option<String>,
}

impl Filter {
    pub(super) fn is_set(&self) -> bool {
        !self.include.is_empty() || !self.exclude.is_empty() || self.kubernetes_namespace.is_some()
    }

    pub(super) fn keeps(&self, prefix: &[u8], key: &[u8]) -> bool {
        let any = |patterns: &[OsString]| {
            patterns
                .iter()
                .any(|pattern| matches(pattern.as_bytes(), key))
        };
        let namespace = self.kubernetes_namespace.as_deref();
        (self.include.is_empty() || any(&self.include))
            && !any(&self.exclude)
            && (namespace.is_none() || namespace_of(prefix, key) == namespace)
    }
}

/// Uses only the key, because the value may be encrypted.
fn namespace_of<'a>(prefix: &[u8], key: &'a [u8]) -> Option<&'a str> {
    let path = key.strip_prefix(prefix.strip_suffix(b"/").unwrap_or(prefix))?;
    let path = std::str::from_utf8(path).ok()?.strip_prefix('/')?;
    let segments: Vec<_> = path.split('/').collect();
    // An API group has a dot. Services and endpoints are stored as `services/specs` and `services/endpoints`.
    let is_group = |segment: &str| segment.contains('.') || segment == "services";
    match segments[..] {
        ["namespaces", name] => Some(name),
        [resource, namespace, _] if !is_group(resource) => Some(namespace),
        [group, _, namespace, _] if is_group(group) => Some(namespace),
        _ => None,
    }
}

/// Whether the whole key matches.
fn matches(pattern: &[u8], key: &[u8]) -> bool {
    let mut parts = pattern.split(|byte| *byte == b'*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == key;
    };
    let middle = key
        .strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last));
    let rest = middle.and_then(|middle| {
        parts.try_fold(middle, |rest, part| {
            (0..=rest.len()).find_map(|at| rest[at..].strip_prefix(part))
        })
    });
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_key() {
        for pattern in ["*", "a/b/a", "a*", "*/b/*", "a**a", "a*b*a*"] {
            assert!(matches(pattern.as_bytes(), b"a/b/a"), "{pattern}");
        }
        for pattern in ["", "a", "b*", "*b", "a/b*b/a", "*b*b*", "a/?/a"] {
            assert!(!matches(pattern.as_bytes(), b"a/b/a"), "{pattern}");
        }
    }
}
