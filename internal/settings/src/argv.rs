//! From what was typed to what clap reads: Go's flag syntax and known refusals.
//!
//! Go takes `-name x`, `--name x`, `-name=x`; a boolean takes a value only behind `=`. It reads from left to right and
//! acts on the first thing that is wrong, or asks for help. What was typed becomes a list of `--name=value` up to
//! there.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error as _;
use std::iter::Peekable;
use std::slice::Iter;

use clap::error::ContextKind;
use clap::{ArgAction, Command};

use super::error::{ConfigError, refusal};
use super::flags::Flags;
use super::hints::unused::flag_name;
use super::known;
use super::request::is_protection;
use super::warning::Warning;

/// What was typed, up to where Go stops reading.
pub(crate) struct Typed {
    /// What clap gets.
    pub args: Vec<String>,
    pub end: End,
    pub warnings: Vec<Warning>,
    /// Every flag named, as it was.
    pub given: BTreeSet<String>,
    /// The first flag that asks for what is not there. It matters where no configuration file takes the flags' place.
    pub not_yet: Option<ConfigError>,
}

/// Why reading stopped.
#[derive(Debug)]
pub(crate) enum End {
    /// There is no more.
    All,
    /// Somebody wants help.
    Help,
    /// This is wrong, if nothing before it is.
    Wrong(ConfigError),
}

/// One flag clap knows.
#[derive(Debug, Clone)]
pub(crate) struct Known {
    pub name: String,
    boolean: bool,
    /// Whether an empty value leaves what was given before, as Go's URL flags of etcd do.
    pub keeps: bool,
}

/// Every flag we honour, under each of its names.
pub(crate) fn table(command: &Command) -> BTreeMap<String, Known> {
    let mut table = BTreeMap::new();
    for arg in command.get_arguments() {
        let Some(name) = arg.get_long() else { continue };
        let boolean = matches!(arg.get_action(), ArgAction::SetTrue) || arg.is_require_equals_set();
        let known = Known {
            name: name.to_owned(),
            boolean,
            keeps: arg.get_value_names().is_some_and(|names| names == ["URLS"]),
        };
        table.insert(name.to_owned(), known.clone());
        for alias in arg.get_all_aliases().unwrap_or_default() {
            table.insert(alias.to_owned(), known.clone());
        }
    }
    table
}

/// The environment variable of a flag.
pub(crate) fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.to_ascii_uppercase().replace('-', "_"))
}

/// Reads `args` (without the program's name).
pub(crate) fn typed(args: &[String]) -> Typed {
    let table = table(&Flags::command());
    let mut typed = Typed {
        args: Vec::new(),
        end: End::All,
        warnings: Vec::new(),
        given: BTreeSet::new(),
        not_yet: None,
    };
    let mut rest = args.iter().peekable();
    while let Some(arg) = rest.next() {
        match typed.read(&table, arg, &mut rest) {
            Ok(End::All) => {}
            Ok(end) => {
                typed.end = end;
                break;
            }
            Err(wrong) => {
                typed.end = End::Wrong(wrong);
                break;
            }
        }
    }
    typed
}

impl Typed {
    /// Reads one argument and the value behind it.
    fn read(
        &mut self,
        table: &BTreeMap<String, Known>,
        arg: &str,
        rest: &mut Peekable<Iter<'_, String>>,
    ) -> Result<End, ConfigError> {
        let Some(body) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')) else {
            return Err(stray(arg));
        };
        if body.is_empty() {
            // Go stops reading flags here, and a stray argument is refused.
            return match rest.next() {
                Some(next) => Err(stray(next)),
                None if arg == "-" => Err(stray(arg)),
                None => Ok(End::All),
            };
        }
        let (name, value) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (body, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(ConfigError::Usage(format!("bad flag syntax: {arg}")));
        }
        if matches!(name, "h" | "help") {
            return Ok(End::Help);
        }
        let name = if name == "V" { "version" } else { name };
        self.given.insert(name.to_owned());
        if name == "config" && value.is_some_and(|path| path.contains(['/', '.'])) {
            let cause = "etcd ignores that flag";
            return Err(refusal(
                "--config",
                cause,
                "use --config-file",
                "remove the flag",
            ));
        }
        if known::ignored(name) {
            self.warnings.push(Warning::Ignored(name.to_owned()));
            return Ok(End::All);
        }
        let unsupported = known::unsupported(name);
        let boolean = match (table.get(name), unsupported) {
            (Some(known), _) => known.boolean,
            (None, Some(_)) => false,
            (None, None) => {
                // clap refuses it, with a hint when a name is near.
                self.args.push(format!("--{name}"));
                return Err(ConfigError::Usage(format!(
                    "flag provided but not defined: -{name}"
                )));
            }
        };
        let value = match value {
            Some(value) => value.to_owned(),
            // Its value is optional, but it is not one of Go's booleans.
            None if name == "console" => rest
                .next_if(|next| !next.starts_with('-'))
                .map_or_else(|| "true".to_owned(), String::clone),
            None if boolean => "true".to_owned(),
            None => next_value(name, rest)?,
        };
        if let Some(unsupported) = unsupported {
            match unsupported.accept(&value) {
                Ok(missing) => self.warnings.extend(missing),
                Err(error) => {
                    self.not_yet.get_or_insert(error);
                }
            }
        } else if let Some(known) = table.get(name) {
            self.warnings.extend(known.old_name(name));
            let flag = format!("--{}=", known.name);
            let before = self.args.iter().rfind(|arg| arg.starts_with(&flag));
            match before {
                Some(_) if known.keeps && value.is_empty() => {}
                // etcd merges repeated feature gates. For every other flag, the last value wins.
                Some(gates) if name == "feature-gates" => {
                    self.args.push(format!("{gates},{value}"));
                }
                _ => self.args.push(flag + &value),
            }
        }
        Ok(End::All)
    }
}

/// Takes the argument after the flag `name`. After an empty, unquoted shell variable, that is the next flag.
fn next_value(name: &str, rest: &mut Peekable<Iter<'_, String>>) -> Result<String, ConfigError> {
    let missing = || ConfigError::Usage(format!("flag needs an argument: -{name}"));
    let value = rest.next().ok_or_else(missing)?;
    match flag_name(value).filter(|flag| is_protection(flag)) {
        Some(flag) => Err(refusal(
            &format!("--{flag}"),
            &format!("it would be the value of --{name}"),
            &format!("give --{name} a value"),
            "remove both flags",
        )),
        None => Ok(value.clone()),
    }
}

impl Known {
    pub(crate) fn old_name(&self, given: &str) -> Option<Warning> {
        (self.name != given).then(|| Warning::OldName {
            given: given.to_owned(),
            current: self.name.clone(),
        })
    }
}

/// Refuses a flag that was given under two names.
pub(crate) fn one_name(
    table: &BTreeMap<String, Known>,
    given: &BTreeSet<String>,
) -> Result<(), ConfigError> {
    for old in given {
        let current = table.get(old).map(|known| &known.name);
        if let Some(current) = current.filter(|name| *name != old && given.contains(*name)) {
            return Err(ConfigError::Invalid(format!(
                "cannot set --{old} and --{current} at the same time, please use --{current} only"
            )));
        }
    }
    Ok(())
}

fn stray(arg: &str) -> ConfigError {
    let commands = ["convert", "gateway", "grpc-proxy", "preflight", "recover"].map(Command::new);
    let parser = Command::new("varve")
        .disable_help_subcommand(true)
        .subcommands(commands);
    let hint = match parser.try_get_matches_from(["varve", arg]) {
        Ok(matches) => matches
            .subcommand_name()
            .map(|_| "; a command must be the first argument".to_owned()),
        Err(error) => error
            .get(ContextKind::SuggestedSubcommand)
            .map(|name| format!("; did you mean the command '{name}'?")),
    };
    ConfigError::Invalid(format!(
        "'{arg}' is not a valid flag{}",
        hint.unwrap_or_default()
    ))
}

/// What clap has against a value, without its advice for a command line.
pub(super) fn reason(error: &clap::Error) -> String {
    match error.source() {
        Some(source) => source.to_string(),
        None => error
            .to_string()
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned(),
    }
}
