//! `ETCDCTL_` variables: each stands for the global flag of its name.
use clap::ArgAction;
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
    (prefix == "varvectl" || typos(&prefix, "etcdctl").is_some() && prefix != "etcdutl")
        .then_some(rest)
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
    (unknown.iter())
        .try_for_each(|(name, value)| reject_unused_tls(invocation, name, &value.to_string_lossy()))
}

/// Fails if the unknown variable `name` asks for TLS, or for a CA, and no flag provides that.
fn reject_unused_tls(invocation: &Invocation<'_>, name: &str, value: &str) -> Result<(), Failure> {
    let rest = strip_prefix(name).unwrap_or(name);
    let resembles = |flag: &&str| typos(&letters(rest), &letters(flag)).is_some();
    let asked = of_client_variable(rest, value);
    let asks_for_ca = asked
        .iter()
        .any(|it| matches!(it, Protection::Authentication(_)));
    let asks_for_tls = asked.iter().any(|it| matches!(it, Protection::Tls(_)));
    let is_secure_endpoint = (value.starts_with("https://") || value.starts_with("unixs:"))
        && (letters(rest).contains("endpoint")
            || ["endpoints", "host", "peers", "server", "url"]
                .iter()
                .any(resembles));
    let providers: &[&str] = if is_secure_endpoint {
        &["endpoints", "cacert", "cert", "certs-dir"]
    } else if asks_for_ca || resembles(&"cacert") {
        &["cacert", "certs-dir"]
    } else if asks_for_tls
        || ["cert", "certs-dir", "insecure-transport"]
            .iter()
            .any(resembles)
    {
        &["cert", "cacert", "certs-dir"]
    } else {
        return Ok(());
    };
    if providers.iter().any(|flag| invocation.is_set(flag)) {
        return Ok(());
    }
    let advice = match providers.iter().copied().find(resembles) {
        Some(flag) => format!("rename it to {}", variable(flag)),
        None => {
            let names: Vec<_> = providers.iter().map(|flag| variable(flag)).collect();
            format!("use one of {} instead", names.join(", "))
        }
    };
    let text = format!("{name} would have no effect on TLS; {advice}, or unset it");
    Err(Failure::new(Exit::Error, text))
}
