//! Collects the requests for protections from the raw flags, variables and keys.

use std::collections::BTreeMap;

use super::{names, words};
use crate::flags::declaration;
use crate::request::{Request, Source, Subject};
use crate::spelling::letters;
use crate::variables;

/// `args` have the form `--name=value`. The last value of a flag counts.
pub(crate) fn of_flags(args: &[String]) -> Vec<Request> {
    let pairs = args
        .iter()
        .filter_map(|arg| arg.strip_prefix("--")?.split_once('='));
    let request = |(name, value): (&str, &str)| {
        let subject = Subject::Setting(&declaration(name)?.name);
        Request::new(Source::Flag(name.to_owned()), subject, value)
    };
    let last: BTreeMap<_, _> = pairs.collect();
    last.into_iter().filter_map(request).collect()
}

pub(crate) fn of_variables(variables: &[(String, String)]) -> Vec<Request> {
    let request = |(name, value): &(String, String)| {
        let rest = names::strip_prefix(name)?;
        // Kubernetes defines these for a Service named etcd-archive.
        let is_service_link = rest.contains("_PORT") || rest.contains("_SERVICE_");
        let subject = match names::closest(rest, false) {
            Some(setting) if variables::is_for_script(&setting.name, value) => return None,
            Some(setting) => Subject::Setting(&setting.name),
            None if rest.starts_with("ARCHIVE_") && !is_service_link => Subject::UnknownOfArchive,
            None => Subject::Setting(words::general_meaning(rest, false)?),
        };
        Request::new(Source::Variable(name.clone()), subject, value)
    };
    variables.iter().filter_map(request).collect()
}

/// `keys` has each value of a file in order, with the dotted path of its key.
pub fn of_keys(keys: &[(String, String)]) -> Vec<Request> {
    let mut requests = Vec::new();
    let mut follows_peer_block = false;
    for (path, value) in keys {
        let mut add = |subject| {
            requests.extend(Request::new(Source::Key(path.clone()), subject, value));
        };
        let (blocks, key) = path.rsplit_once('.').unwrap_or(("", path));
        let key = names::strip_prefix(key).unwrap_or(key);
        let is_for_peers = blocks.split('.').any(names::is_peer_block);
        let exact = names::of_key(path);
        match exact.or_else(|| names::closest(key, is_for_peers)) {
            Some(setting) => add(Subject::Setting(&setting.name)),
            None if names::is_tls_block(blocks) || letters(path).starts_with("archive") => {
                add(Subject::Unknown);
            }
            None => {
                if let Some(name) = words::general_meaning(key, is_for_peers) {
                    add(Subject::Setting(name));
                }
            }
        }
        // A key that has lost its indentation may belong to either side.
        if follows_peer_block && blocks.is_empty() && exact.is_none() {
            if let Some(setting) = names::closest(key, true) {
                add(Subject::Setting(&setting.name));
            }
        } else {
            follows_peer_block = names::is_peer_block(path) && names::is_tls_block(path);
        }
    }
    requests
}
