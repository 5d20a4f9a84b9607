//! Narrows a prefix to the keys of `--match`, `--exclude`, `--kind` and `--kubernetes-namespace`.
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Arc;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use parking_lot::Mutex;
use varve_kubernetes::{Filter as ObjectFilter, Undecided};

use crate::go_text::go_quoted;

pub(super) type Objects = Arc<Mutex<ObjectFilter>>;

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
    /// Restore only Kubernetes objects of these kinds, separated by commas: Deployment, secrets or
    /// PLURAL.GROUP. KEY is the API server's --etcd-prefix.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    pub(super) kind: Vec<String>,
}

impl Filter {
    pub(super) fn is_set(&self) -> bool {
        !self.include.is_empty()
            || !self.exclude.is_empty()
            || self.kubernetes_namespace.is_some()
            || !self.kind.is_empty()
    }

    /// Whether a `--kind` is not built in, so that only the keys can show what it means.
    pub(super) fn has_custom_kinds(&self) -> bool {
        let unused = ObjectFilter::new(b"", &self.kind, None);
        unused.unknown_kinds().is_some()
    }

    /// The filter of `--kind` and `--kubernetes-namespace`. It is shared, because it learns which kinds exist.
    pub(super) fn objects(&self, prefix: &[u8]) -> Objects {
        let namespace = self.kubernetes_namespace.as_deref();
        Arc::new(Mutex::new(ObjectFilter::new(prefix, &self.kind, namespace)))
    }

    /// Returns whether to restore a key with a value, or the reason why that is unknown.
    pub(super) fn predicate(
        &self,
        objects: Objects,
    ) -> impl Fn(&[u8], Option<&[u8]>) -> Result<bool, String> + use<> {
        let (include, exclude) = (self.include.clone(), self.exclude.clone());
        move |key, value| {
            let any = |patterns: &[OsString]| {
                patterns
                    .iter()
                    .any(|pattern| matches(pattern.as_bytes(), key))
            };
            if !(include.is_empty() || any(&include)) || any(&exclude) {
                return Ok(false);
            }
            let decided = objects.lock().decide(key, value);
            decided.map_err(|reason| {
                let advice = match reason {
                    Undecided::Prefix => "; pass one such prefix as KEY, with its final slash, or leave out this key with --exclude",
                    Undecided::Kind => "",
                };
                format!(
                    "{} may match --kind or --kubernetes-namespace, but {reason}{advice}",
                    go_quoted(key)
                )
            })
        }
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
