//! `ETCDCTL_` variables: each stands for the global flag of its name.
use std::path::Path;

use clap::ArgAction;
use varve_client::{Endpoint, TlsPolicy};
use varve_settings::protections::Protection;
use varve_settings::protections::requests::of_client_variable;
use varve_settings::spelling::{letters, typos};

use super::parse::{complaint, message};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::tell;
use crate::flags::Invocation;

const PREFIX: &str = "ETCDCTL_";
/// Variables that are no flags: the API that older releases choose by, and what `watch` reads itself.
const OTHERS: [&str; 3] = [
    "ETCDCTL_API",
    "ETCDCTL_WATCH_KEY",
    "ETCDCTL_WATCH_RANGE_END",
];

/// The variable of a flag: `--dial-timeout` is `ETCDCTL_DIAL_TIMEOUT`.
pub(crate) fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// Removes the prefix of a variable that is meant for this program, even if that prefix is wrong.
fn strip_prefix(name: &str) -> Option<&str> {
    let (prefix, rest) = name.split_once('_')?;
    let prefix = letters(prefix);
    let is_close = typos(&prefix, "etcdctl").or(typos(&prefix, "varvectl"));
    (is_close.is_some() && !prefix.ends_with("utl")).then_some(rest)
}

/// Sets inherited flags from the environment.
///
/// # Errors
/// A command that connects to a cluster has both a flag and its variable set, or would lose TLS to a misspelled variable.
pub(crate) fn apply(invocation: &mut Invocation<'_>) -> Result<(), Failure> {
    let is_offline = invocation.is_set("data-dir")
        || matches!(
            invocation.command_names()[..],
            ["version" | "completion" | "options"] | ["snapshot", "status" | "restore"]
        );
    // Templates repeat the default in a variable, so only the flag shows that the user wants plaintext.
    let chooses_plaintext = invocation.is_on("insecure-transport");
    let chooses_endpoints = invocation.is_set("endpoints");
    let flags = invocation.inherited_flags();
    let mut variables: Vec<_> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
        .filter(|(name, value)| strip_prefix(name).is_some() && !value.is_empty())
        .collect();
    variables.sort_unstable();
    let mut unknown = Vec::new();
    for (name, value) in variables {
        let mut named = flags
            .iter()
            .filter_map(|flag| Some((*flag, flag.get_long()?)));
        let Some((flag, long)) = named.find(|(_, long)| variable(long) == name) else {
            if !OTHERS.contains(&name.as_str()) {
                tell(format_args!(
                    "Warning: unrecognized environment variable {name}"
                ))?;
                unknown.push((name, value));
            }
            continue;
        };
        if invocation.is_set(long) {
            if is_offline {
                continue;
            }
            let text = format!(
                "conflicting environment variable {name} and flag --{long}; unset one of them"
            );
            return Err(Failure::new(Exit::Error, text));
        }
        // etcdctl continues after an invalid value, and treats an invalid boolean as false.
        if let Err(error) = invocation.set(flag, &value) {
            let fallback = match flag.get_action() {
                // The default endpoint could belong to a different cluster.
                ArgAction::Append => return Err(complaint(error)),
                ArgAction::SetTrue => {
                    invocation.set(flag, "false".as_ref()).map_err(complaint)?;
                    "false"
                }
                _ => "the default",
            };
            tell(format_args!(
                "Warning: {name}: {}; using {fallback}",
                message(&error)
            ))?;
        }
    }
    if is_offline || chooses_plaintext {
        return Ok(());
    }
    for (name, value) in &unknown {
        let value = value.to_string_lossy();
        let rest = strip_prefix(name).unwrap_or(name);
        if !is_secure_endpoint(rest, &value) {
            reject_unused_tls(invocation, name, &value)?;
        } else if !chooses_endpoints {
            require_tls(invocation, name)?;
        }
    }
    Ok(())
}

fn resembles(name: &str, flag: &str) -> bool {
    typos(&letters(name), &letters(flag)).is_some()
}

fn is_secure_endpoint(name: &str, value: &str) -> bool {
    let names = ["endpoints", "host", "peers", "server", "url"];
    (value.starts_with("https://") || value.starts_with("unixs:"))
        && (letters(name).contains("endpoint") || names.iter().any(|it| resembles(name, it)))
}

/// Fails unless the connections to all endpoints use TLS, as the unknown variable `name` asks.
fn require_tls(invocation: &Invocation<'_>, name: &str) -> Result<(), Failure> {
    let files = ["cacert", "cert", "certs-dir"];
    let has_tls_flags = files.iter().any(|flag| invocation.is_set(flag))
        || invocation.is_on("insecure-skip-tls-verify")
        || invocation.values("insecure-transport") == ["false"];
    let mut endpoints = invocation.values("endpoints");
    for endpoint in &mut endpoints {
        *endpoint = endpoint.trim().to_owned();
    }
    let policy = TlsPolicy::new(has_tls_flags, &endpoints);
    let valid = endpoints
        .iter()
        .filter_map(|it| it.parse::<Endpoint>().ok());
    let is_secure = valid.map(|it| policy.is_secure(&it)).min();
    if is_secure.unwrap_or(has_tls_flags) {
        return Ok(());
    }
    let advice = format!("list only https URLs in {}", variable("endpoints"));
    Err(without_effect(name, &advice))
}

/// Fails if the unknown variable `name` asks for TLS, or for a certificate or a CA, and the flags do not provide that.
fn reject_unused_tls(invocation: &Invocation<'_>, name: &str, value: &str) -> Result<(), Failure> {
    let rest = strip_prefix(name).unwrap_or(name);
    let is_like = |flag: &&str| resembles(rest, flag);
    let asked = of_client_variable(rest, value);
    let asks_for_ca = asked
        .iter()
        .any(|it| matches!(it, Protection::Authentication(_)));
    let asks_for_tls = asked.iter().any(|it| matches!(it, Protection::Tls(_)));
    let names_file = letters(rest).contains("cert") || Path::new(value).exists();
    let providers: &[&str] = if asks_for_ca || is_like(&"cacert") {
        &["cacert", "certs-dir"]
    } else if asks_for_tls && names_file || ["cert", "certs-dir"].iter().any(is_like) {
        &["cert", "cacert", "certs-dir"]
    } else if asks_for_tls || is_like(&"insecure-transport") {
        return require_tls(invocation, name);
    } else {
        return Ok(());
    };
    if providers.iter().any(|flag| invocation.is_set(flag)) {
        return Ok(());
    }
    let advice = match providers.iter().copied().find(is_like) {
        Some(flag) => format!("rename it to {}", variable(flag)),
        None => {
            let names: Vec<_> = providers.iter().map(|flag| variable(flag)).collect();
            format!("use one of {} instead", names.join(", "))
        }
    };
    Err(without_effect(name, &advice))
}

fn without_effect(name: &str, advice: &str) -> Failure {
    let text = format!("{name} would have no effect on TLS; {advice}, or unset it");
    Failure::new(Exit::Error, text)
}
