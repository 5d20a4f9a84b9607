//! A protection that any flag, variable or key asks for is in effect, or the member does not start.
//!
//! The readers of the sources skip much of their input, as etcd does: unknown names, repeated keys, and whatever a file
//! overrides. This module does not depend on those rules. It collects every request from the raw input, and compares it
//! with the final settings. A redundant request is therefore harmless. Only a flag that applies can overrule one.

mod asked;
mod names;
pub mod requests;
mod values;
mod words;

use varve_syntax::parse_bool;

use crate::argv::variable_of;
use crate::declare::Declaration;
use crate::error::ConfigError;
pub use crate::error::refusal;
use crate::flags::{Flags, declaration};
use crate::request::{Request, Source, Subject};
use crate::syntax::{Kind, items};

/// Fails on the first request that is not in effect. Call it after the shorthands are expanded.
pub fn check(flags: &Flags) -> Result<(), ConfigError> {
    reject_pasted_keys(flags)?;
    let mut requests = flags.requests.iter();
    let dropped = requests.find(|request| !is_in_effect(request, flags));
    dropped.map_or(Ok(()), |request| Err(explain(request, flags)))
}

/// The variables that ask for a protection, each with its flag's name and its value, for a command that reads none.
pub fn asked_by(variables: &[(String, String)]) -> Vec<(String, &'static str, String)> {
    let requests = requests::of_variables(variables).into_iter();
    requests
        .filter(|request| !request.is_blank())
        .filter_map(|request| match (request.source, request.subject) {
            (Source::Variable(variable), Subject::Setting(name)) => {
                Some((variable, name, request.value.as_str().to_owned()))
            }
            _ => None,
        })
        .collect()
}

/// Any error about a missing file would print the key.
fn reject_pasted_keys(flags: &Flags) -> Result<(), ConfigError> {
    let is_key =
        |value: &str| value.contains("AGE-SECRET-KEY-") || value.contains("PRIVATE KEY-----");
    let pasted = flags.applied.iter().find(|(_, value)| is_key(value));
    pasted.map_or(Ok(()), |(name, _)| {
        Err(ConfigError::Invalid(format!(
            "{} contains a secret key; save the key in a file, and give that file's name instead",
            flags.spell(name)
        )))
    })
}

impl Flags {
    /// Whether a switch is on, or another setting is not empty.
    pub fn is_on(&self, name: &str) -> bool {
        let is_switch = declaration(name).is_some_and(|setting| setting.kind == Kind::Bool);
        self.applied.get(name).is_some_and(|value| {
            if is_switch {
                parse_bool(value) == Ok(true)
            } else {
                items(value).next().is_some()
            }
        })
    }

    /// Whether a switch is explicitly off.
    pub fn is_off(&self, name: &str) -> bool {
        self.applied.get(name).map(parse_bool) == Some(Ok(false))
    }

    /// A setting's name as the operator has written it, or would write it: its flag, its variable or its key.
    pub fn spell(&self, name: &str) -> String {
        let is_typed = self.overrides.iter().any(|flag| flag == name);
        match declaration(name).and_then(|setting| setting.key.as_ref()) {
            Some(key) if self.from_file && !is_typed => key.clone(),
            _ if !self.from_file && self.inherited.contains(name) => variable_of(name),
            _ => format!("--{name}"),
        }
    }
}

fn is_in_effect(request: &Request, flags: &Flags) -> bool {
    let name = match request.subject {
        Subject::Setting(name) => name,
        Subject::Unknown => return false,
        Subject::UnknownOfArchive => return !flags.is_on("archive"),
    };
    let (asked, applied) = (
        request.value.as_str(),
        flags.applied.get(name).unwrap_or_default(),
    );
    let side = if name.starts_with("peer-") {
        "peer-"
    } else {
        ""
    };
    let side_has = |name: &str| flags.is_on(&format!("{side}{name}"));
    let has_tls = ["cert-file", "auto-tls", "peer-cert-file", "peer-auto-tls"]
        .into_iter()
        .any(|name| flags.is_on(name));
    let is_tls_13 = flags.applied.get("tls-min-version") == Some("TLS1.3");
    let is_secure = |urls: &str| urls.contains("https:") || urls.contains("unixs:");
    let is_limited = |hosts: &str| !hosts.is_empty() && items(hosts).all(|host| host != "*");
    let is_scripts = matches!(request.source, Source::Variable(_)) && !request.is_exact();
    let is_switch = parse_bool(asked).is_ok()
        || ["enabled", "on", "yes"].contains(&&*asked.to_ascii_lowercase());
    let setting = declaration(name);
    let has_value = || values::satisfies(flags, name, request);
    match name.strip_prefix(side).unwrap_or(name) {
        _ if request.is_blank() => false,
        // Installers have similar names for the key that encrypts Kubernetes' Secrets.
        "archive-key-file" if !request.is_exact() && !flags.is_on("archive") => true,
        "auto-tls" => flags.is_on(name) || side_has("cert-file"),
        // A switch such as `ETCD_TLS=true` names no certificate.
        "cert-file" if is_switch => flags.is_on(name) || side_has("auto-tls"),
        // A CA alone requires certificates. Only a client's switch does more: it makes common names users.
        "client-cert-auth" if !side.is_empty() => flags.is_on(name) || side_has("trusted-ca-file"),
        "cert-file" | "key-file" | "client-cert-auth" => flags.is_on(name),
        // Start scripts use this name for the directory of the files that they pass with etcd's flags.
        "certs-dir" if is_scripts && flags.is_on("cert-file") => true,
        "certs-dir" if !flags.is_on(name) => {
            let covers_peers =
                flags.is_on("peer-trusted-ca-file") || !flags.is_on("listen-peer-urls");
            flags.is_on("trusted-ca-file") && covers_peers
        }
        "cipher-suites" => has_value() || is_tls_13 || !has_tls,
        "tls-min-version" => !asked.ends_with('3') || is_tls_13 || !has_tls,
        "config-file" => flags.from_file,
        "discovery-cacert" | "discovery-cert" => has_value() || !flags.is_on("discovery-endpoints"),
        "host-whitelist" => !is_limited(asked) || has_value(),
        "listen-client-urls" | "listen-peer-urls" => !is_secure(asked) || is_secure(applied),
        // Templates for etcd repeat its defaults.
        _ if setting.is_some_and(|it| !it.is_varve_only && it.default == Some(asked)) => true,
        _ => has_value(),
    }
}

fn explain(request: &Request, flags: &Flags) -> ConfigError {
    let setting = match request.subject {
        Subject::Setting(name) => declaration(name),
        Subject::Unknown | Subject::UnknownOfArchive => None,
    };
    let (cause, enforce) = match setting {
        Some(setting) => diagnose(&request.source, setting, flags),
        None => (
            "no setting has that name",
            "correct the name (see varve --help)".to_owned(),
        ),
    };
    let (source, waive) = match &request.source {
        Source::Flag(name) => (format!("--{name}"), "remove the flag"),
        Source::Variable(name) => (name.clone(), "unset the variable"),
        Source::Key(path) => (
            format!(
                "the key {path} in {}",
                flags.config_file.as_deref().unwrap_or_default()
            ),
            "remove the key",
        ),
    };
    if request.is_blank() {
        return ConfigError::Invalid(format!(
            "{source} is empty. To enforce it, give it a value. To run without it, {waive}"
        ));
    }
    refusal(&source, cause, &enforce, waive)
}

/// Why a request has no effect, and how to enforce it.
fn diagnose(source: &Source, setting: &Declaration, flags: &Flags) -> (&'static str, String) {
    let (name, variable) = (&setting.name, variable_of(&setting.name));
    let key = setting
        .key
        .as_deref()
        .map(|key| match key.rsplit_once('.') {
            Some((block, key)) => format!("{key} in the block {block}"),
            None => format!("the top-level key {key}"),
        });
    let enforce = match key {
        Some(key) if flags.from_file => format!("set {key}"),
        Some(key) if !setting.has_flag => format!("use --config-file, with {key}"),
        None if flags.from_file => {
            format!("use flags or variables instead of the file, which has no key for --{name}")
        }
        _ => format!("set {variable}"),
    };
    let is_key = |path: &str| setting.key.iter().any(|key| key.eq_ignore_ascii_case(path));
    match source {
        Source::Key(path) if is_key(path) => (
            "only the last copy of a key or a block counts, and only the first YAML document",
            "merge the copies".to_owned(),
        ),
        Source::Key(_) => ("it is misspelled or misplaced", enforce),
        Source::Variable(given) if *given != variable || !setting.has_flag => {
            ("no setting has that variable", enforce)
        }
        Source::Flag(_) | Source::Variable(_)
            if flags.is_on(name) && !flags.implied.contains(name) =>
        {
            (
                "the configuration file overrides it with another value",
                format!("{enforce} to the same value"),
            )
        }
        Source::Variable(_) if name == "certs-dir" && !flags.is_on("advertise-host") => (
            "ETCD_ADVERTISE_HOST is not set",
            "set that too, or pass --certs-dir as a flag".to_owned(),
        ),
        Source::Flag(_) | Source::Variable(_) => ("the configuration file overrides it", enforce),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::PROTECTIONS;

    #[test]
    fn every_protection_is_a_setting() {
        for name in PROTECTIONS {
            assert!(declaration(name).is_some(), "{name}");
        }
    }
}
