//! Converts `ETCD_*` environment variables to flags.
//!
//! etcd ignores a variable that matches none of its flags. A working deployment can therefore contain variables for
//! flags that etcd has removed, and variables of start scripts whose names collide with Varve's own flags. Those are
//! ignored with a warning. Any other invalid variable is an error.

use std::collections::{BTreeMap, BTreeSet};

use varve_syntax::parse_bool;

use super::argv::{self, Typed, variable_of};
use super::choices::parse_engine;
use super::environment::require_utf8;
use super::error::{ConfigError, refusal};
use super::flags::Flags;
use super::known;
use super::warning::Warning;

/// Flags that have no variable. Container images set `ETCD_VERSION` to describe their contents.
const COMMAND_LINE_ONLY: [&str; 2] = ["help", "version"];

/// Returns the variables as `--name=value` arguments, and the names of the flags that they set.
pub(super) fn read(
    variables: &[(String, String)],
    typed: &mut Typed,
) -> Result<(Vec<String>, BTreeSet<String>), ConfigError> {
    let table = argv::table(&Flags::command());
    argv::one_name(&table, &typed.given)?;
    let mut unused: BTreeMap<&str, &str> = variables
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, _)| name.starts_with("ETCD_") && !known::FOREIGN_VARIABLES.contains(name))
        .collect();
    let mut flags: Vec<&str> = (table.keys().map(String::as_str))
        .chain(known::UNSUPPORTED.iter().map(|flag| flag.name))
        .chain(known::IGNORED.iter().copied())
        .filter(|flag| !COMMAND_LINE_ONLY.contains(flag))
        .collect();
    // Current names go first, so that they take precedence over deprecated aliases.
    flags.sort_by_key(|flag| known::is_removed(flag));
    let on_command_line = typed.given.iter().filter_map(|flag| table.get(flag));
    let mut set: BTreeSet<&str> = on_command_line.map(|known| known.name.as_str()).collect();

    let (mut args, mut inherited) = (Vec::new(), BTreeSet::new());
    for flag in flags {
        let name = variable_of(flag);
        let Some(value) = unused.remove(name.as_str()) else {
            continue;
        };
        let is_own = known::is_own(flag);
        if typed.given.contains(flag) && !is_own {
            return Err(ConfigError::Shadowed {
                variable: name,
                flag: flag.to_owned(),
            });
        }
        if value.is_empty() {
            continue;
        }
        let Some(known) = table.get(flag) else {
            without_effect(flag, value, typed);
            continue;
        };
        require_utf8(&name, value)?;
        let arg = format!("--{}={value}", known.name);
        let problem = if set.contains(known.name.as_str()) {
            Some(format!("--{} is already set", known.name))
        } else if let Some(reason) = collision(flag, value, &set, &unused) {
            Some(reason)
        } else {
            match validate(&known.name, value) {
                Ok(()) => None,
                Err(reason) if known::is_removed(flag) => Some(reason),
                Err(reason) => {
                    let advice = if is_own {
                        "; correct the variable, or unset it"
                    } else {
                        ""
                    };
                    return Err(ConfigError::Invalid(format!(
                        "invalid value {value:?} for {name}: {reason}{advice}"
                    )));
                }
            }
        };
        if let Some(reason) = problem {
            typed.warnings.push(Warning::skipped(&name, &reason));
            continue;
        }
        require_parent(flag, &set)?;
        typed.warnings.extend(known.old_name(flag));
        set.insert(&known.name);
        inherited.insert(flag.to_owned());
        args.push(arg);
    }
    for (name, _) in unused {
        typed
            .warnings
            .push(Warning::UnknownVariable(name.to_string()));
    }
    Ok((args, inherited))
}

/// Whether a variable belongs to a flag that only Varve has.
pub(super) fn is_own(name: &str) -> bool {
    known::own().any(|flag| variable_of(flag) == name)
}

/// Returns only the variables of Varve's own flags as arguments. The flags in `given` take precedence.
pub(super) fn read_own<'a>(
    variables: &[(String, String)],
    given: impl Iterator<Item = &'a String>,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<String>, ConfigError> {
    let own: Vec<_> = variables
        .iter()
        .filter(|(name, _)| is_own(name))
        .cloned()
        .collect();
    let mut typed = argv::typed(&[]);
    typed.given = given.filter(|flag| known::is_own(flag)).cloned().collect();
    let (args, _) = read(&own, &mut typed)?;
    warnings.append(&mut typed.warnings);
    Ok(args)
}

/// Whether a value shows that the variable of one of Varve's flags belongs to an installation or start script.
pub(super) fn is_for_script(flag: &str, value: &str) -> bool {
    const PACKAGES: [&str; 6] = [".tar", ".tar.gz", ".tar.xz", ".tar.bz2", ".tgz", ".zip"];
    match flag {
        "archive" => !is_archive_url(value) && PACKAGES.iter().any(|end| value.ends_with(end)),
        "join" => parse_bool(value).is_ok(),
        _ => false,
    }
}

fn is_archive_url(value: &str) -> bool {
    matches!(
        value.split_once(':'),
        Some(("file" | "s3" | "gs" | "az", _))
    )
}

/// Also checks the values that the flag's syntax leaves to the server, so that the error names the variable.
fn validate(flag: &str, value: &str) -> Result<(), String> {
    match flag {
        "archive" if !is_archive_url(value) => {
            Err("expected a URL such as file:///DIRECTORY or s3://BUCKET/PREFIX".to_owned())
        }
        "audit-log" if parse_bool(value).is_ok() => Err("expected a file name".to_owned()),
        "backend" => parse_engine(value)
            .map(drop)
            .map_err(|error| error.to_string()),
        _ => Flags::default().set(flag, value),
    }
}

/// Rejects a variable that adjusts the archive or the audit log if that is off.
fn require_parent(flag: &str, set: &BTreeSet<&str>) -> Result<(), ConfigError> {
    let is_missing =
        |parent: &&str| flag.starts_with(&format!("{parent}-")) && !set.contains(parent);
    let missing = ["archive", "audit-log"].into_iter().find(is_missing);
    missing.map_or(Ok(()), |parent| {
        Err(refusal(
            &variable_of(flag),
            &format!("{} is not set", variable_of(parent)),
            "set that too",
            "unset the variable",
        ))
    })
}

/// Explains why a variable is not meant for the Varve flag of the same name.
fn collision(
    flag: &str,
    value: &str,
    set: &BTreeSet<&str>,
    unread: &BTreeMap<&str, &str>,
) -> Option<String> {
    let requires = |other: &str| {
        let variable = unread.get(variable_of(other).as_str());
        (!set.contains(other) && variable.is_none_or(|value| value.is_empty()))
            .then(|| format!("--{other} is not set"))
    };
    match flag {
        _ if is_for_script(flag, value) => Some("its value is meant for a script".to_owned()),
        // Start scripts for etcd often define one of these for their own use.
        "advertise-host" => requires("certs-dir"),
        // The image has no start script. Elsewhere, `protections` checks that etcd's flags enable mTLS instead.
        "certs-dir" if !set.contains("default-listen-all") => requires("advertise-host"),
        _ => None,
    }
}

/// Handles the variable of an etcd flag that Varve does not implement.
fn without_effect(flag: &str, value: &str, typed: &mut Typed) {
    match known::unsupported(flag).map(|unsupported| unsupported.accept(value)) {
        None => typed.warnings.push(Warning::Ignored(flag.to_owned())),
        Some(Ok(warning)) => typed.warnings.extend(warning),
        Some(Err(error)) => typed.not_yet = Some(error),
    }
}
