//! The etcd flags that replace `--certs-dir`, `--advertise-host` and `--join`.
use std::collections::BTreeMap;

use serde_json::json;
use varve_settings::certs_dir::Implied;
use varve_settings::file::settings;
use varve_settings::flags::declaration;
use varve_settings::syntax::Kind;
use varve_state::directory::shell;

use super::report::Report;
use crate::config::{Config, Warning};
use crate::listen::http::command_line::redact;

pub(super) fn report(config: &Config, args: &[String], warnings: &[Warning], report: &mut Report) {
    let implied = &config.implied_flags;
    if implied.is_empty() && config.join.is_none() {
        return;
    }
    for warning in warnings {
        // etcd ignores flags when it has a file.
        if let Warning::FromFile { path, .. } = warning {
            return match yaml_lines(path, implied) {
                Ok(lines) if lines.is_empty() => {}
                Ok(lines) => report.note_with_lines(
                    "for etcd, append these lines to the configuration file:",
                    lines,
                ),
                Err(error) => report.warning(format!(
                    "failed to derive etcd's settings from {path}: {error}"
                )),
            };
        }
    }
    let implied = implied
        .iter()
        .map(|(flag, value)| format!("--{flag}={value}"));
    let words = redact(without_own_flags(args).into_iter().chain(implied));
    let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
    report.note(format!("equivalent etcd flags: {}", words.join(" ")));
}

/// The implied settings as YAML. A repeated block replaces the earlier one, so each block includes the file's own keys.
fn yaml_lines(path: &str, implied: &Implied) -> Result<Vec<String>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let own = settings::read(&text)?.known;
    let own = own.iter().map(|it| (it.flag, &it.value, false));
    // By block, where the top level has an empty name, and then by key.
    let mut blocks = BTreeMap::<&str, (bool, BTreeMap<&str, String>)>::new();
    for (flag, value, is_implied) in
        own.chain(implied.iter().map(|(flag, value)| (*flag, value, true)))
    {
        let Some((kind, key)) =
            declaration(flag).and_then(|it| Some((it.kind, it.key.as_deref()?)))
        else {
            continue;
        };
        let (block, key) = key.split_once('.').unwrap_or(("", key));
        if is_implied || !block.is_empty() {
            let value = match kind {
                Kind::Bool => value.clone(),
                Kind::Texts => json!(value.split_terminator(',').collect::<Vec<_>>()).to_string(),
                _ => json!(value).to_string(),
            };
            let (has_implied, keys) = blocks.entry(block).or_default();
            *has_implied |= is_implied;
            keys.insert(key, value);
        }
    }
    let mut lines = Vec::new();
    for (block, (_, keys)) in blocks
        .into_iter()
        .filter(|(_, (has_implied, _))| *has_implied)
    {
        let indent = if block.is_empty() { "" } else { "  " };
        lines.extend((!block.is_empty()).then(|| format!("{block}:")));
        lines.extend(
            keys.iter()
                .map(|(key, value)| format!("{indent}{key}: {value}")),
        );
    }
    Ok(lines)
}

/// Keeps the spelling of etcd's flags, because older releases do not know their current names.
fn without_own_flags(args: &[String]) -> Vec<String> {
    let mut kept = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let flag = arg.strip_prefix('-').unwrap_or_default();
        let name = flag.trim_start_matches('-').split('=').next();
        match name.and_then(declaration).filter(|flag| flag.is_varve_only) {
            None => kept.push(arg.clone()),
            Some(own) if arg.contains('=') || matches!(own.kind, Kind::Bool | Kind::Mode) => {}
            Some(_) => {
                args.next();
            }
        }
    }
    kept
}

/// Quotes each part of `--flag=value` separately, so that most flags need no quotes.
fn quote(word: &str) -> String {
    let parts = word.split('=').map(|part| shell::word(part.as_bytes()));
    parts.collect::<Vec<_>>().join("=")
}
