//! `ETCDCTL_` variables: each stands for the global flag of its name.
use clap::ArgAction;
use varve_settings::protections::requests::asks_for_tls;
use varve_settings::spelling::{letters, typos};

use super::parse::{complaint, message};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::tell;
use crate::flags::Invocation;

const PREFIX: &str = "ETCDCTL_";
/// Sets nothing, but is an easy mistake.
const WRONG_PREFIX: &str = "VARVECTL_";
/// Variables that are no flags: the API that older releases choose by, and what `watch` reads itself.
const OTHERS: [&str; 3] = [
    "ETCDCTL_API",
    "ETCDCTL_WATCH_KEY",
    "ETCDCTL_WATCH_RANGE_END",
];

/// The flags that turn TLS on.
const TLS_FLAGS: [&str; 4] = ["cacert", "cert", "certs-dir", "insecure-transport"];

/// The variable of a flag: `--dial-timeout` is `ETCDCTL_DIAL_TIMEOUT`.
pub(crate) fn variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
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
    let flags = invocation.inherited_flags();
    let mut variables: Vec<_> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
        .filter(|(name, value)| {
            (name.starts_with(PREFIX) || name.starts_with(WRONG_PREFIX)) && !value.is_empty()
        })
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
    if is_offline || TLS_FLAGS.iter().any(|flag| invocation.is_set(flag)) {
        return Ok(());
    }
    unknown
        .iter()
        .try_for_each(|(name, value)| reject_unused_tls(name, &value.to_string_lossy()))
}

fn reject_unused_tls(name: &str, value: &str) -> Result<(), Failure> {
    let rest = name
        .trim_start_matches(PREFIX)
        .trim_start_matches(WRONG_PREFIX);
    let mut flags = TLS_FLAGS.into_iter();
    let advice = match flags.find(|flag| typos(&letters(rest), &letters(flag)).is_some()) {
        Some(flag) => format!("rename it to {}", variable(flag)),
        None if asks_for_tls(rest, value) => {
            let [ca, cert, dir, _] = TLS_FLAGS.map(variable);
            format!("use {ca}, {cert} or {dir} instead")
        }
        None => return Ok(()),
    };
    let text = format!("{name} would have no effect on TLS; {advice}, or unset it");
    Err(Failure::new(Exit::Error, text))
}
