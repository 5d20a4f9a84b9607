//! `--config-file`: a member configured by a file instead of flags and variables.
//!
//! As in etcd, a file replaces etcd's flags and variables. Varve's own flags and their variables still apply
//! (`applies_with_file`). [`settings`] turns keys into flags, so that both ways share every check.

pub mod settings;
mod yaml;

use std::collections::BTreeSet;

use super::argv::{self, Typed, reason};
use super::environment::{Environment, require_utf8};
use super::error::ConfigError;
use super::flags::{Flags, declaration};
use super::warning::Warning;
use super::{known, variables};
use settings::Setting;

/// Whether a flag still applies when a file is used: Varve's own flags, and two that etcd has no keys for.
pub(super) fn applies_with_file(flag: &str) -> bool {
    declaration(flag).is_some_and(|setting| setting.applies_with_file)
}

/// The file that was asked for, by flag or by variable.
pub(super) fn named(
    flags: &Flags,
    environment: &Environment,
) -> Result<Option<String>, ConfigError> {
    if let Some(path) = flags.config_file.clone().filter(|path| !path.is_empty()) {
        return Ok(Some(path));
    }
    let variable = argv::variable_of("config-file");
    let mut variables = environment.variables.iter();
    let found = variables.find(|(name, path)| *name == variable && !path.is_empty());
    let path = found.map(|(name, path)| require_utf8(name, path).map(|()| path.clone()));
    path.transpose()
}

/// Reads the text of the file at `path`.
pub(super) fn read(path: &str) -> Result<String, ConfigError> {
    let unreadable = |e: &dyn std::fmt::Display| {
        ConfigError::Invalid(format!("failed to read the configuration file {path}: {e}"))
    };
    let text = std::fs::read(path).map_err(|e| unreadable(&e))?;
    decode(&text).map_err(|e| unreadable(&e))
}

/// Whether a key's value stands for the default. `keeps` is set for a flag that ignores an empty value.
pub(super) fn is_unset(flag: &str, value: &str, keeps: bool) -> bool {
    let is_default = matches!(value, "" | "0" | "0ns")
        && declaration(flag).is_some_and(|setting| setting.empty_key_is_default);
    is_default || value.is_empty() && keeps
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, as etcd's YAML parser does.
fn decode(bytes: &[u8]) -> Result<String, String> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (text, encoding, true) => {
            let valid = text
                .chars()
                .take_while(|it| *it != char::REPLACEMENT_CHARACTER);
            let line = 1 + valid.filter(|it| *it == '\n').count();
            Err(format!("invalid {} in line {line}", encoding.name()))
        }
    }
}

/// A member from the text of a file.
pub(super) fn configure(
    path: &str,
    text: &str,
    typed: &Typed,
    environment: &Environment,
) -> Result<(Flags, Vec<Warning>), ConfigError> {
    let wrong = |what: String| ConfigError::Invalid(format!("{path}: {what}"));
    let read = settings::read(text).map_err(wrong)?;
    let mut warnings = vec![Warning::FromFile {
        path: path.to_owned(),
        ignored: ignored(typed, environment),
    }];
    warnings.extend(read.unknown.into_iter().map(Warning::UnknownKey));

    for (key, reason) in &read.stale {
        warnings.push(Warning::skipped(key, reason));
    }

    let present: BTreeSet<&str> = read.known.iter().map(|setting| setting.flag).collect();
    let mut unsupported = None;
    let table = argv::table(&Flags::command());
    let mut given = BTreeSet::new();
    let mut args = Vec::new();
    let mut without_flag = Vec::new();
    for Setting { key, flag, value } in read.known {
        let known = table.get(flag);
        if is_unset(flag, &value, known.is_some_and(|known| known.keeps)) {
            continue;
        }
        match known {
            Some(known) if known.name != flag && present.contains(known.name.as_str()) => {
                warnings.push(Warning::skipped(
                    &key,
                    &format!("{} is already set", known.name),
                ));
            }
            Some(known) => {
                let arg = format!("--{}={value}", known.name);
                match Flags::default().set(&known.name, &value) {
                    Ok(()) => {
                        given.insert(flag.to_owned());
                        warnings.extend(known.old_name(flag));
                        args.push(arg);
                    }
                    // etcd validates --v2-deprecation on the command line only.
                    Err(e) if known::is_removed(flag) || flag == "v2-deprecation" => {
                        warnings.push(Warning::skipped(&key, &e));
                    }
                    Err(e) => return Err(wrong(format!("{key}: {e}"))),
                }
            }
            None if declaration(flag).is_some() => without_flag.push((flag, value)),
            None => match known::unsupported(flag).map(|flag| flag.accept(&value)) {
                None => warnings.push(Warning::UnknownKey(key)),
                Some(Ok(warning)) => warnings.extend(warning),
                Some(Err(error)) => unsupported = Some(wrong(error.to_string())),
            },
        }
    }
    args.extend(variables::read_own(
        &environment.variables,
        given.union(&typed.given),
        &mut warnings,
    )?);
    args.extend(typed.args.iter().filter(|arg| is_beside(arg)).cloned());
    let mut flags = Flags::read(&args).map_err(|e| wrong(reason(&e)))?;
    // A file may name other listeners without saying what to advertise.
    flags.advertise_client_urls.get_or_insert_default();
    flags.inherited = given;
    flags.from_file = true;
    flags.config_file = Some(path.to_owned());
    let overrides = typed.given.iter().filter(|flag| applies_with_file(flag));
    flags.overrides = overrides.cloned().collect();
    flags.unsupported = unsupported;
    for (flag, value) in without_flag {
        flags.set(flag, &value).map_err(wrong)?;
    }
    Ok((flags, warnings))
}

fn is_beside(arg: &str) -> bool {
    let name = arg.trim_start_matches('-').split('=').next();
    name.is_some_and(applies_with_file)
}

/// What was typed or stands in the environment in vain.
fn ignored(typed: &Typed, environment: &Environment) -> Vec<String> {
    let flags = typed
        .given
        .iter()
        .filter(|flag| *flag != "config-file" && !applies_with_file(flag))
        .map(|flag| format!("--{flag}"));
    let variables = environment
        .variables
        .iter()
        .map(|(name, _)| name)
        .filter(|name| name.starts_with("ETCD_") && *name != "ETCD_CONFIG_FILE")
        .filter(|name| {
            !variables::is_own(name) && !known::FOREIGN_VARIABLES.contains(&name.as_str())
        });
    flags.chain(variables.cloned()).collect()
}
