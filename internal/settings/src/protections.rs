//! A protection that any flag, variable or key asks for is in effect, or the member does not start.
//!
//! The readers of the sources skip much of their input, as etcd does: unknown names, repeated keys, and whatever a file
//! overrides. This module does not depend on those rules. It collects every request from the raw input, and compares it
//! with the final settings. A redundant request is therefore harmless. Only a flag that applies can overrule one.
//!
//! The scope is closed:
//!
//! 1. Every real name that turns on a protection: the settings in `PROTECTIONS`, and the variables of Bitnami's image.
//! 2. Each of those with any one typo, as a flag, a variable or a key. It asks for what the real name would with that
//!    value, and no flag overrules it (`declared`). `ETCD_CERT_DIR` is a real name of start scripts, and asks only for TLS.
//! 3. As a best effort only, invented names (`words`, `readings` and `contents`). No word list can be complete.
//!
//! The tests of the first two are generated from the declarations.

mod contents;
mod declared;
mod effect;
mod names;
mod passwords;
mod readings;
pub mod requests;
mod values;
mod words;

use std::path::Path;

use varve_syntax::parse_bool;

use crate::argv::variable_of;
use crate::declare::Declaration;
use crate::error::ConfigError;
pub use crate::error::refusal;
use crate::file::settings::all_keys;
use crate::flags::{Flags, declaration};
pub use crate::request::{Protection, Side};
use crate::request::{Request, Source, Subject, has_tls_url};
use crate::syntax::{Kind, items};
pub use passwords::RequiredAuth;
use words::Words;

/// Fails on the first request that is not in effect. Call it after the shorthands are expanded.
pub fn check(flags: &Flags) -> Result<(), ConfigError> {
    reject_pasted_keys(flags)?;
    let mut requests = flags.requests.iter();
    let dropped = requests.find(|request| !is_in_effect(request, flags));
    dropped.map_or(Ok(()), |request| Err(explain(request, flags)))
}

/// For a command that reads no variables: each protection that one asks for and `flags` lack, with that variable.
///
/// A script's own variable may name one of the files in `other_files`, which the command uses for another purpose.
pub fn ignored(
    variables: &[(String, String)],
    flags: &Flags,
    other_files: &[&str],
) -> Vec<(String, Protection)> {
    let lacking = |request: &Request| {
        let value = request.value.as_str();
        let is_other = other_files
            .iter()
            .any(|file| values::is_or_contains(value, file));
        let words = request.words();
        let is_for_listener = |protection| {
            words.has("listen* proxy trust*")
                || words.has("client*") && matches!(protection, Protection::Authentication(_))
        };
        let protection = match request.subject {
            Subject::Setting("listen-client-urls") if has_tls_url(value) => {
                Protection::Tls(Side::Clients)
            }
            // Calico and other clients have these two variables for their own certificate.
            Subject::Setting(name @ ("cert-file" | "key-file"))
                if is_other
                    && matches!(&request.source, Source::Variable(it) if *it == variable_of(name)) =>
            {
                return None;
            }
            Subject::Setting("certs-dir") => Protection::Authentication(Side::Clients),
            Subject::Setting("tls-min-version") if value.ends_with('3') => Protection::Tls13,
            Subject::Implied(it) | Subject::Contents(it) if is_other && !is_for_listener(it) => {
                return None;
            }
            Subject::Contents(_) if values::is_used(flags, value) => return None,
            subject => subject.protection()?,
        };
        (!protection.is_in_effect(flags)).then_some(protection)
    };
    let mut ignored = Vec::new();
    for request in requests::of_variables(variables) {
        let Source::Variable(variable) = request.source.clone() else {
            continue;
        };
        let requests = match request.subject {
            Subject::Setting("config-file") | Subject::Contents(Protection::ConfigFile) => {
                let text = contents::read(request.value.as_str().as_ref()).unwrap_or_default();
                requests::of_keys(&all_keys(&text))
            }
            _ => vec![request],
        };
        let protections = requests.iter().filter_map(lacking);
        ignored.extend(protections.map(|protection| (variable.clone(), protection)));
    }
    ignored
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

impl Request {
    fn words(&self) -> Words {
        let (Source::Flag(name) | Source::Variable(name) | Source::Key(name)) = &self.source;
        Words::of(name)
    }
}

fn is_in_effect(request: &Request, flags: &Flags) -> bool {
    let value = request.value.as_str().trim();
    match request.subject {
        // The root password has two variables, and one of them is enough.
        Subject::Blank(passwords::FILE) if matches!(request.source, Source::Variable(_)) => {
            RequiredAuth::of(flags).is_some_and(|it| it.has_password())
        }
        Subject::Blank(_) | Subject::Unknown => false,
        Subject::Setting(name) => has_setting(flags, name, request),
        // Scripts have similar names for other copies of the same files.
        Subject::Misspelled(name) => match Protection::of_setting(name) {
            Some(protection) if name.ends_with("-file") => protection.is_in_effect(flags),
            _ => has_setting(flags, name, request),
        },
        // A directory of certificates can be for the other side alone.
        Subject::Implied(Protection::Tls(_))
            if Path::new(value).is_dir()
                && values::is_used(flags, value)
                && !request.words().has("client*") =>
        {
            true
        }
        Subject::Implied(protection) => protection.is_in_effect(flags),
        Subject::Contents(protection) => {
            protection.is_in_effect(flags) || values::is_used(flags, value)
        }
    }
}

/// Whether the setting `name` has the requested value, or other settings do as much.
fn has_setting(flags: &Flags, name: &str, request: &Request) -> bool {
    let asked = request.value.as_str();
    let is_provided = || Protection::of_setting(name).is_some_and(|it| it.is_in_effect(flags));
    let has_value = || values::satisfies(flags, name, request);
    let is_limited = items(asked).all(|host| host != "*");
    let is_default =
        |setting: &Declaration| !setting.is_varve_only && setting.default == Some(asked);
    match name {
        "auto-tls" | "peer-auto-tls" | "peer-client-cert-auth" => {
            flags.is_on(name) || is_provided()
        }
        // A CA does not replace the clients' switch, which also makes common names users.
        "cert-file" | "key-file" | "peer-cert-file" | "peer-key-file" | "client-cert-auth" => {
            flags.is_on(name)
        }
        "certs-dir" if !flags.is_on(name) => {
            let covers_peers =
                flags.is_on("peer-trusted-ca-file") || !flags.is_on("listen-peer-urls");
            flags.is_on("trusted-ca-file") && covers_peers
        }
        "cipher-suites" => has_value() || Protection::Tls13.is_in_effect(flags),
        "tls-min-version" => !asked.ends_with('3') || Protection::Tls13.is_in_effect(flags),
        "config-file" => {
            let used = flags.config_file.as_deref().unwrap_or_default();
            flags.from_file && (!request.is_misnamed || values::is_same_location(asked, used))
        }
        "discovery-cacert" | "discovery-cert" => has_value() || !flags.is_on("discovery-endpoints"),
        "discovery-insecure-transport" => flags.is_off(name) || !flags.is_on("discovery-endpoints"),
        "host-whitelist" => !is_limited || has_value(),
        // Without a listener of their own, the client URLs serve these.
        "listen-client-http-urls" | "listen-metrics-urls" if !flags.is_on(name) => {
            has_setting(flags, "listen-client-urls", request)
        }
        _ if name.starts_with("listen-") => {
            !has_tls_url(asked) || flags.applied.get(name).is_some_and(has_tls_url)
        }
        // Templates for etcd repeat its defaults.
        _ => declaration(name).is_some_and(is_default) || has_value(),
    }
}

fn explain(request: &Request, flags: &Flags) -> ConfigError {
    let name = match request.subject {
        Subject::Setting(name) | Subject::Blank(name) | Subject::Misspelled(name) => Some(name),
        Subject::Implied(it) | Subject::Contents(it) => it.settings().first().copied(),
        Subject::Unknown => None,
    };
    let (cause, enforce) = match name.and_then(declaration) {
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
mod tests;
