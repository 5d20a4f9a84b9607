//! The etcd flags that replace `--certs-dir`, `--advertise-host` and `--join`.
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
    let is_file = |warning: &Warning| matches!(warning, Warning::FromFile { .. });
    if warnings.iter().any(is_file) {
        // etcd ignores flags when it has a file.
        let keys = implied.iter().filter_map(|(flag, value)| {
            let setting = declaration(flag)?;
            let key = setting.key.as_ref()?;
            Some(match setting.kind {
                Kind::Bool => format!("{key}: {value}"),
                Kind::Texts => format!("{key}: [{value:?}]"),
                _ => format!("{key}: {value:?}"),
            })
        });
        let keys = keys.collect::<Vec<_>>().join(", ");
        if !keys.is_empty() {
            report.note(format!(
                "etcd needs these keys in the configuration file: {keys}"
            ));
        }
        return;
    }
    let implied = implied
        .iter()
        .map(|(flag, value)| format!("--{flag}={value}"));
    let words = redact(without_own_flags(args).into_iter().chain(implied));
    let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
    report.note(format!("equivalent etcd flags: {}", words.join(" ")));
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
