//! The etcd flags that replace `--certs-dir`, `--advertise-host` and `--join`.
use varve_settings::file::as_flags;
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
    let file = warnings.iter().find_map(|warning| match warning {
        Warning::FromFile { path, .. } => Some(path),
        _ => None,
    });
    // Not keys, because older releases silently ignore some of the TLS settings in a file.
    let args = match file.map(|path| as_flags(path)) {
        None => args.to_vec(),
        Some(Err(error)) => return report.warning(error),
        Some(Ok((flags, other_keys))) => {
            report.note("start etcd without the configuration file and without ETCD_* variables");
            for key in other_keys {
                report.warning(format!(
                    "the flags omit the file's key {key}, which has no flag, so etcd would not apply it; if it \
                     restricts access, give etcd a file with these settings instead"
                ));
            }
            flags
        }
    };
    let implied = implied
        .iter()
        .map(|(flag, value)| format!("--{flag}={value}"));
    let flags: Vec<_> = without_own_flags(&args)
        .into_iter()
        .chain(implied)
        .collect();
    let words = redact(flags.iter().cloned());
    if words != flags {
        report.warning(
            "what looks like a password is shown as xxxxx; restore it before you use the flags",
        );
    }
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
