//! Selects keys by kind and namespace.
//!
//! The key decides wherever it can, because a value may be encrypted, and a deletion has none. After the API server's
//! prefix, a key is `[GROUP/]RESOURCE/[NAMESPACE/]NAME`. Most built-in resources have no group there.
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use crate::header::identify;
use crate::table::TABLE;

/// The directories that are not named after their resource.
const RENAMED: [(&str, &str); 4] = [
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("minions", "nodes"),
    ("specs", "services"),
];

/// Why a key can be neither selected nor ruled out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undecided {
    /// The key does not have the form that the API server's prefix implies.
    Prefix,
    /// A custom resource may have any plural, and no value of this one was readable.
    Kind,
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Prefix => "it is not a resource under the API server's --etcd-prefix",
            Self::Kind => {
                "it has no readable value that names its kind; pass --kind as PLURAL.GROUP"
            }
        })
    }
}

/// A kind or a resource, in lowercase.
#[derive(Clone, Debug)]
struct Wanted {
    name: String,
    plural: String,
    group: Option<String>,
    is_built_in: bool,
    /// Whether any key has had it, in any namespace.
    is_seen: bool,
}

/// The parts of a key.
struct Path<'a> {
    group: Option<&'a str>,
    resource: &'a str,
    /// A namespace counts as part of itself.
    namespace: Option<&'a str>,
}

/// Selects the objects that have one of some kinds, and are in a namespace.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    prefix: Vec<u8>,
    kinds: Vec<Wanted>,
    namespace: Option<String>,
    /// Whether a custom resource, by group and plural, has a wanted kind, as one of its values has shown.
    learned: HashMap<(String, String), bool>,
    /// The directories that are known to be resources, because they are built in or a value has shown it.
    confirmed: HashSet<String>,
    undecided: BTreeMap<Vec<u8>, Undecided>,
}

impl Filter {
    /// `prefix` is the API server's `--etcd-prefix`. A kind is `KIND`, `PLURAL` or `PLURAL.GROUP`, in any case.
    pub fn new(prefix: &[u8], kinds: &[String], namespace: Option<&str>) -> Self {
        Self {
            prefix: [prefix.strip_suffix(b"/").unwrap_or(prefix), b"/"].concat(),
            kinds: kinds.iter().map(|kind| Wanted::parse(kind)).collect(),
            namespace: namespace.map(str::to_owned),
            ..Self::default()
        }
    }

    /// Whether it can reject anything.
    pub fn is_set(&self) -> bool {
        !self.kinds.is_empty() || self.namespace.is_some()
    }

    /// Decides on a key. A deletion has no value.
    pub fn decide(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<bool, Undecided> {
        if !self.is_set() {
            return Ok(true);
        }
        let Some(path) = self
            .path(key)
            .filter(|path| !self.may_be_shifted(path, value))
        else {
            // A key without a slash, such as `compact_rev_key`, is no resource under any prefix.
            let is_other_data =
                !key.contains(&b'/') || value.is_some_and(|value| identify(value).is_none());
            return if is_other_data {
                Ok(false)
            } else {
                Err(Undecided::Prefix)
            };
        };
        // A longer prefix, such as /kubernetes.io, looks like a group.
        if let Some(group) = path.group
            && let Some(Ok(header)) = value.and_then(identify)
            && header.api_version.split('/').next() != Some(group)
        {
            return Err(Undecided::Prefix);
        }
        for kind in &mut self.kinds {
            kind.is_seen |= kind.names(&path);
        }
        if self.namespace.is_some() && self.namespace.as_deref() != path.namespace {
            return Ok(false);
        }
        if self.kinds.is_empty() || self.kinds.iter().any(|kind| kind.names(&path)) {
            return Ok(true);
        }
        let custom = path
            .group
            .filter(|group| !is_built_in(path.resource, Some(group)));
        let Some(group) = custom else {
            return Ok(false);
        };
        let mut bare = self
            .kinds
            .iter_mut()
            .filter(|kind| kind.group.is_none() && !kind.is_built_in)
            .peekable();
        if bare.peek().is_none() {
            return Ok(false);
        }
        let resource = (group.to_owned(), path.resource.to_owned());
        if let Some(Ok(header)) = value.and_then(identify) {
            let mut is_wanted = false;
            for kind in bare.filter(|kind| kind.name.eq_ignore_ascii_case(&header.kind)) {
                (kind.is_seen, is_wanted) = (true, true);
            }
            self.learned.insert(resource, is_wanted);
            return Ok(is_wanted);
        }
        self.learned.get(&resource).copied().ok_or(Undecided::Kind)
    }

    /// Like [`Self::decide`], but leaves an undecided key out, and records it for [`Self::omission`].
    pub fn selects(&mut self, key: &[u8], value: Option<&[u8]>) -> bool {
        self.decide(key, value).unwrap_or_else(|reason| {
            self.undecided.insert(key.to_vec(), reason);
            false
        })
    }

    /// Describes what the result may lack, after all keys were passed to [`Self::selects`].
    pub fn omission(&self) -> Option<String> {
        self.undecided_keys().or_else(|| self.unknown_kinds())
    }

    /// Names the kinds that are not built in, and that no key has had. They may be short names or misspelled.
    pub fn unknown_kinds(&self) -> Option<String> {
        let unknown: Vec<_> = (self.kinds.iter())
            .filter(|kind| !kind.is_built_in && !kind.is_seen)
            .map(|kind| match &kind.group {
                Some(group) => format!("{:?}", format!("{}.{group}", kind.name)),
                None => format!("{:?}", kind.name),
            })
            .collect();
        (!unknown.is_empty()).then(|| {
            format!(
                "--kind {} is not built in and matched no key; write KIND, PLURAL or PLURAL.GROUP, without short names or versions",
                unknown.join(", ")
            )
        })
    }

    fn undecided_keys(&self) -> Option<String> {
        let is_ruled_out = |key: &[u8]| {
            let path = self.path(key)?;
            let resource = (path.group?.to_owned(), path.resource.to_owned());
            self.learned.get(&resource).map(|is_wanted| !is_wanted)
        };
        let mut keys = self
            .undecided
            .iter()
            .filter(|(key, _)| is_ruled_out(key) != Some(true));
        let (key, reason) = keys.next()?;
        Some(format!(
            "left out keys that may match --kind or --namespace ({}), such as \"{}\": {reason}",
            keys.count() + 1,
            key.escape_ascii()
        ))
    }

    /// Under too short a prefix, `registry/namespaces/shop` looks like an object of `registry` in a namespace.
    fn may_be_shifted(&mut self, path: &Path<'_>, value: Option<&[u8]>) -> bool {
        let is_resource = |name: &str| is_built_in(resource_in(name), None);
        if path.group.is_some() || self.confirmed.contains(path.resource) {
            return false;
        }
        let kind = || Some(value.and_then(identify)?.ok()?.kind.to_ascii_lowercase());
        if is_resource(path.resource) || kind().is_some_and(|kind| plural(&kind) == path.resource) {
            self.confirmed.insert(path.resource.to_owned());
            return false;
        }
        path.namespace.is_some_and(is_resource)
    }

    fn path<'a>(&self, key: &'a [u8]) -> Option<Path<'a>> {
        // The API server adds a missing first slash to its --etcd-prefix.
        let path = (key.strip_prefix(&*self.prefix))
            .or_else(|| key.strip_prefix(b"/")?.strip_prefix(&*self.prefix));
        let path = str::from_utf8(path?).ok()?;
        let mut segments = path.split('/').peekable();
        // Services and endpoints are stored as `services/specs` and `services/endpoints`. An API group has a dot.
        segments.next_if_eq(&"services");
        let group = segments.next_if(|segment| segment.contains('.'));
        let directory = segments.next()?;
        let namespace = match (segments.next()?, segments.next(), segments.next()) {
            (name, None, _) if group.is_none() && directory == "namespaces" => Some(name),
            (_, None, _) => None,
            (namespace, _, None) => Some(namespace),
            _ => return None,
        };
        let resource = group.map_or_else(|| resource_in(directory), |_| directory);
        Some(Path {
            group,
            resource,
            namespace,
        })
    }
}

/// The resource in a directory that has no group.
fn resource_in(directory: &str) -> &str {
    let renamed = RENAMED.iter().find(|(name, _)| *name == directory);
    renamed.map_or(directory, |(_, resource)| resource)
}

impl Wanted {
    fn parse(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        let (name, group) = text
            .split_once('.')
            .map_or((&*text, None), |(name, group)| (name, Some(group)));
        Self {
            name: name.to_owned(),
            plural: plural(name),
            group: group.map(str::to_owned),
            is_built_in: is_built_in(name, group),
            is_seen: false,
        }
    }

    fn names(&self, path: &Path<'_>) -> bool {
        let is_in_group = match (&self.group, path.group) {
            (None, _) => true,
            (Some(_), None) => self.is_built_in,
            (Some(wanted), Some(group)) => wanted == group,
        };
        is_in_group && (path.resource == self.name || path.resource == self.plural)
    }
}

/// Whether a lowercase kind or plural is in the table, in this group or in any.
fn is_built_in(name: &str, group: Option<&str>) -> bool {
    TABLE.kinds.iter().any(|[api_version, kind, _]| {
        group.is_none_or(|group| api_version.split('/').next() == Some(group))
            && (kind.eq_ignore_ascii_case(name) || plural(&kind.to_ascii_lowercase()) == name)
    })
}

/// The regular English plural, which all built-in kinds but `Endpoints` have.
fn plural(kind: &str) -> String {
    match kind.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'i', 'o', 'u']) => format!("{stem}ies"),
        _ if ["s", "x", "ch", "sh"].iter().any(|end| kind.ends_with(end)) => format!("{kind}es"),
        _ => format!("{kind}s"),
    }
}
