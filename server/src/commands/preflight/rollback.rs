//! The etcd flags that replace `--certs-dir`, `--advertise-host`, `--join` and `--default-listen-all`.
use varve_settings::is_removed;
use varve_state::directory::shell;

use super::report::Report;
use crate::config::{Config, Url};
use crate::listen::http::command_line::redact;

pub(super) fn report(config: &Config, report: &mut Report) {
    let Some(mut line) = config.etcd_command_line.clone() else {
        return;
    };
    for key in &line.omitted_keys {
        report.warning(format!(
            "the flags omit the file's key {key}, which has no flag, so etcd would not apply it; if it \
             restricts access, give etcd a file with these settings instead"
        ));
    }
    if !line.own_flags.is_empty() {
        let flags = line.own_flags.join(", --");
        report.note(format!("etcd has no equivalent of --{flags}"));
    }
    // The defaults of these depend on where the settings came from.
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
    report.note(
        "start etcd without ETCD_* variables or a configuration file; an older release rejects the flags that it lacks",
    );
    let words: Vec<_> = words.iter().map(|word| quote(word)).collect();
    report.note(format!("equivalent etcd flags: {}", words.join(" ")));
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
