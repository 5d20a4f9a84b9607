//! The etcd settings that replace `--certs-dir`, `--advertise-host`, `--join` and `--default-listen-all`.
use serde_json::{Value, json};
use varve_settings::declare::Declaration;
use varve_settings::flags::DECLARATIONS;
use varve_settings::for_etcd::CommandLine;
use varve_settings::is_removed;
use varve_settings::syntax::{Kind, items};
use varve_syntax::{parse_bool, parse_duration, parse_int, parse_uint, shell};

use super::report::Report;
use crate::config::{Config, Url};
use crate::listen::http::command_line::redact;

pub(super) mod translation;

pub(super) fn report(config: &Config, report: &mut Report) {
    if !config.has_shorthands {
        return;
    }
    let mut line = config.etcd_command_line.clone();
    if !line.own_flags.is_empty() {
        let flags = line.own_flags.join(", --");
        report.note(format!("etcd has no equivalent of --{flags}"));
    }
    add_identity(config, &mut line);
    for (name, value) in &line.flags {
        if let Some(limit) = limit_in_etcd(name, value) {
            report.warning(format!("--{name}: {limit}"));
        }
    }
    let flags: Vec<_> = line
        .flags
        .iter()
        .map(|(name, value)| format!("--{name}={}", **value))
        .collect();
    let words = redact(flags.iter().cloned());
    if words != flags {
        report.warning(
            "what looks like a password is shown as xxxxx; restore it before you use the flags",
        );
    }
    // Flags are preferred, because a release that lacks one rejects it, whereas it ignores an unknown key.
    let only_key = words.iter().find_map(|word| {
        let (setting, ..) = declared(word)?;
        setting.key.as_ref().filter(|_| !setting.has_flag)
    });
    if let Some(key) = only_key {
        return report_file(key, &words, report);
    }
    report.note(
        "start etcd without ETCD_* variables or a configuration file; an older release rejects the flags that it lacks. \
         For Debian's etcd.service, run '/usr/lib/varve/varve-switch to-etcd' instead, which translates the settings",
    );
    let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
    report.note(format!("equivalent etcd flags: {}", words.join(" ")));
}

/// Adds the settings whose defaults depend on where the settings came from.
fn add_identity(config: &Config, line: &mut CommandLine) {
    let urls = config.advertise_client_urls.iter().map(Url::to_string);
    let identity = [
        ("advertise-client-urls", urls.collect::<Vec<_>>().join(",")),
        ("name", config.name.clone()),
        ("data-dir", config.data_dir.display().to_string()),
    ];
    for (name, value) in identity {
        if line.get(name).is_none() {
            line.set(name, &value);
        }
    }
}

/// The flags as a configuration file, and those that have no key.
fn to_file(words: &[String]) -> (Value, Vec<&str>) {
    let (mut file, mut beside) = (json!({}), Vec::new());
    for word in words {
        match declared(word) {
            Some((setting, Some(key), value)) => {
                *key.split('.').fold(&mut file, |block, key| &mut block[key]) =
                    typed(setting.kind, value);
            }
            _ => beside.push(word.as_str()),
        }
    }
    (file, beside)
}

/// Prints the settings as a configuration file in JSON, because `only_key` has no flag.
fn report_file(only_key: &str, words: &[String], report: &mut Report) {
    let (mut file, beside) = to_file(words);
    for word in beside {
        report.note(format!("pass {} beside the file", quote(word)));
    }
    // etcd 3.4 and 3.5 expect a boolean here, and later releases ignore the key.
    file["enable-v2"] = json!("this file needs etcd 3.6 or later");
    report.note(format!(
        "etcd has no flag for {only_key}, so start it with --config-file. Releases before 3.5.15 would ignore the allowed \
         names in a file, so its enable-v2 makes 3.4 and 3.5 fail; for 3.5.15 or later, set that key to true or false"
    ));
    report.note(format!("equivalent etcd configuration file: {file}"));
}

/// The setting of `--name=value`, its key in the same spelling, and the value.
fn declared(word: &str) -> Option<(&'static Declaration, Option<&'static str>, &str)> {
    let (name, value) = word.strip_prefix("--")?.split_once('=')?;
    DECLARATIONS.iter().find_map(|setting| {
        let is_alias = setting.alias.as_deref() == Some(name);
        let key = setting.alias_key.as_deref().filter(|_| is_alias);
        (is_alias || setting.name == name).then(|| (setting, key.or(setting.key.as_deref()), value))
    })
}

/// A flag's value with the type that etcd expects in a file.
fn typed(kind: Kind, text: &str) -> Value {
    let value = match kind {
        Kind::Bool => parse_bool(text).map(Value::from),
        Kind::Count => parse_uint::<u64>(text).map(Value::from),
        Kind::Number | Kind::Size => parse_int(text).map(Value::from),
        Kind::Nanoseconds => parse_duration(text).map(|time| json!(time.as_nanos())),
        Kind::Texts => Ok(items(text).collect()),
        Kind::Text | Kind::Duration | Kind::Mode | Kind::Block => Ok(text.into()),
    };
    value.unwrap_or_else(|_| text.into())
}

/// What the operator must change in a setting that Varve accepts, but some release of etcd does not.
fn limit_in_etcd(name: &str, value: &str) -> Option<&'static str> {
    let is_url = |origin| Url::parse(origin).is_ok();
    if is_removed(name) {
        Some(
            "etcd 3.7 rejects this flag, and 3.5 or 3.6 may too; omit it there or use its replacement",
        )
    } else if name == "cors" && value != "*" && !value.split(',').all(is_url) {
        Some("etcd accepts only '*', or origins with a scheme and a port")
    } else if name.contains("-cert-allowed-") && value.contains(',') {
        Some(
            "early releases of etcd 3.4 and 3.5 read a list as a single name, and reject every certificate",
        )
    } else {
        None
    }
}

/// Quotes each part of `--flag=value` separately, so that most flags need no quotes.
fn quote(word: &str) -> String {
    let parts = word.split('=').map(|part| shell::word(part.as_bytes()));
    parts.collect::<Vec<_>>().join("=")
}
