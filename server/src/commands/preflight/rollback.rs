//! The etcd flags that replace `--certs-dir`, `--advertise-host`, `--join` and `--default-listen-all`.
use varve_settings::file::as_flags;
use varve_settings::flags::declaration;
use varve_settings::syntax::Kind;
use varve_settings::{is_removed, variable_of};
use varve_state::directory::shell;

use super::report::Report;
use crate::config::{Config, Url, Warning};
use crate::listen::http::command_line::redact;

pub(super) fn report(config: &Config, args: &[String], warnings: &[Warning], report: &mut Report) {
    let mut implied = config.implied_flags.clone();
    if implied.is_empty() && config.join.is_none() {
        return;
    }
    let file = warnings.iter().find_map(|warning| match warning {
        Warning::FromFile { path, .. } => Some(path),
        _ => None,
    });
    // Not keys, because older releases silently ignore some of the TLS settings in a file.
    let args = match file.map(|path| as_flags(path)) {
        None => {
            // Varve ignores an empty variable, but etcd rejects it beside its flag.
            for variable in implied.iter().map(|(flag, _)| variable_of(flag)) {
                if std::env::var_os(&variable).is_some() {
                    report.warning(format!(
                        "unset {variable}, because etcd rejects a variable beside its flag"
                    ));
                }
            }
            args.to_vec()
        }
        Some(Err(error)) => return report.warning(error),
        Some(Ok((flags, other_keys))) => {
            report.note("start etcd without the configuration file and without ETCD_* variables");
            for key in other_keys {
                report.warning(format!(
                    "the flags omit the file's key {key}, which has no flag, so etcd would not apply it; if it \
                     restricts access, give etcd a file with these settings instead"
                ));
            }
            // A file may set the listeners without this, but a command line may not.
            const ADVERTISE: &str = "advertise-client-urls";
            let is_set = name_value_pairs(&flags).any(|(name, _)| name == ADVERTISE);
            if !is_set && implied.iter().all(|(name, _)| *name != ADVERTISE) {
                let urls: Vec<_> = config
                    .advertise_client_urls
                    .iter()
                    .map(Url::to_string)
                    .collect();
                implied.push((ADVERTISE, urls.join(",")));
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
    for (name, value) in name_value_pairs(&flags) {
        if let Some(limit) = limit_in_etcd(name, value) {
            report.warning(format!("--{name}: {limit}"));
        }
    }
    let words = redact(flags.iter().cloned());
    if words != flags {
        report.warning(
            "what looks like a password is shown as xxxxx; restore it before you use the flags",
        );
    }
    let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
    report.note(format!("equivalent etcd flags: {}", words.join(" ")));
}

/// A flag without `=` is paired with the next word, which is not its value if it is a boolean.
fn name_value_pairs(words: &[String]) -> impl Iterator<Item = (&str, &str)> {
    words.iter().enumerate().filter_map(|(index, word)| {
        let flag = word.strip_prefix('-')?.trim_start_matches('-');
        let next = words.get(index + 1).map_or("", String::as_str);
        Some(flag.split_once('=').unwrap_or((flag, next)))
    })
}

/// What the operator must change in a setting that Varve accepts, but some release of etcd does not.
fn limit_in_etcd(name: &str, value: &str) -> Option<&'static str> {
    let is_url = |origin| Url::parse(origin).is_ok();
    if is_removed(name) {
        Some("etcd 3.7 rejects this flag, so omit it there or use its replacement")
    } else if name == "cors" && !matches!(value, "" | "*") && !value.split(',').all(is_url) {
        Some("etcd accepts only '*', or origins with a scheme and a port")
    } else if name.contains("-cert-allowed-") && value.contains(',') {
        Some(
            "early releases of etcd 3.4 and 3.5 read a list as a single name, and reject every certificate",
        )
    } else {
        None
    }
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
