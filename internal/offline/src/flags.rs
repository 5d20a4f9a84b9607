//! Command-line parsing with the conventions of Go's cobra, pflag and flag packages.
//!
//! Commands are declared with clap. [`Invocation`] splits the arguments the way the Go packages
//! do, then passes them to clap in a canonical form for validation and conversion.
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod lookup;
pub mod values;

use std::any::TypeId;
use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, Error, Parser};
use varve_settings::hints;

use crate::go_text::go_quoted;
use lookup::{CommandPath, is_switch};

/// The Go program whose conventions apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// etcdctl and etcdutl: cobra, and a command may be abbreviated to a unique prefix.
    Etcdctl,
    /// cobra with its default settings.
    Cobra,
    /// The standard `flag` package: long flags may have a single dash.
    Flag,
}

/// Parses a command line that starts with the program name. Help is returned as an error.
pub fn parse<T: Parser>(
    syntax: Syntax,
    args: impl IntoIterator<Item = OsString>,
) -> Result<T, Error> {
    let mut args: Vec<_> = args.into_iter().skip(1).collect();
    // These programs have no commands, so `help` may also be a path.
    if syntax == Syntax::Flag && args == ["help"] && Path::new("help").symlink_metadata().is_err() {
        args = vec!["--help".into()];
    }
    parse_args(syntax, args)
}

/// Like [`parse`], without the program name.
pub fn parse_args<T: Parser>(syntax: Syntax, args: Vec<OsString>) -> Result<T, Error> {
    Invocation::split(&T::command(), syntax, args)?.parse()
}

/// Warns of the operands that a command has left over, which etcd's tools drop silently.
pub fn warn_of_surplus(operands: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    for operand in operands {
        hints::warn_ignored(format_args!(
            "unexpected argument {}",
            go_quoted(operand.as_ref())
        ));
    }
}

/// Converts a part of an argument back from bytes.
fn os_str(bytes: &[u8]) -> Result<&OsStr, Error> {
    #[cfg(unix)]
    let text = Ok(std::os::unix::ffi::OsStrExt::from_bytes(bytes));
    #[cfg(not(unix))]
    let text = std::str::from_utf8(bytes).map(OsStr::new);
    text.map_err(|_: std::str::Utf8Error| {
        invalid(format!("{} is not valid Unicode", go_quoted(bytes)))
    })
}

/// A command line split into command, flags and operands.
#[derive(Clone, Debug)]
pub struct Invocation<'a> {
    syntax: Syntax,
    path: CommandPath<'a>,
    flags: Vec<(&'a Arg, OsString)>,
    /// Positional arguments, including the `--` separator.
    operands: Vec<OsString>,
    /// A help or version flag, which overrides the other arguments.
    builtin: Option<&'static str>,
}

impl<'a> Invocation<'a> {
    /// Splits `args`, which do not include the program name.
    pub fn split(
        root: &'a Command,
        syntax: Syntax,
        mut args: Vec<OsString>,
    ) -> Result<Self, Error> {
        let path = CommandPath::extract(root, syntax == Syntax::Etcdctl, &mut args)?;
        let runs_program = path
            .leaf()
            .get_positionals()
            .any(Arg::is_trailing_var_arg_set);
        let mut this = Self {
            syntax,
            path,
            flags: Vec::new(),
            operands: Vec::new(),
            builtin: None,
        };
        let mut fallback = None;
        let mut rest = args.iter();
        while let Some(arg) = rest.next() {
            let result = match arg.as_encoded_bytes() {
                b"--" => {
                    this.operands.push(arg.clone());
                    this.operands.extend(rest.cloned());
                    break;
                }
                [b'-', b'-', flag @ ..] => this.long_flag(flag, &mut rest),
                [b'-', flag @ ..] if syntax == Syntax::Flag && flag.len() > 1 => {
                    this.long_flag(flag, &mut rest)
                }
                [b'-', letters @ ..] if !letters.is_empty() => this.short_flags(letters, &mut rest),
                _ => {
                    this.operands.push(arg.clone());
                    // etcdctl rejects `lock NAME sh -c ...`. We pass the flags to the program.
                    if runs_program && this.operands.len() == 2 {
                        let mut verbatim = this.clone();
                        verbatim.operands.push("--".into());
                        verbatim.operands.extend(rest.clone().cloned());
                        fallback = Some(verbatim);
                    }
                    Ok(())
                }
            };
            if let Err(error) = result {
                return fallback
                    .filter(|_| error.kind() == ErrorKind::UnknownArgument)
                    .ok_or(error);
            }
        }
        Ok(this)
    }

    fn long_flag(
        &mut self,
        text: &[u8],
        rest: &mut std::slice::Iter<'_, OsString>,
    ) -> Result<(), Error> {
        let mut parts = text.splitn(2, |byte| *byte == b'=');
        let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
        let inline = parts.next().map(os_str).transpose()?;
        let Some(flag) = self.path.long(&name) else {
            let builtin = match &*name {
                "help" => "--help",
                "version" if self.path.leaf().get_version().is_some() => "--version",
                _ => return Err(self.path.unknown_flag(&name)),
            };
            let enabled =
                inline.map_or(Ok(true), |value| values::boolean(&value.to_string_lossy()));
            self.builtin = enabled.map_err(invalid)?.then_some(builtin);
            return Ok(());
        };
        let value = match inline {
            Some(value) => value,
            None if is_switch(flag) => OsStr::new("true"),
            None => rest
                .next()
                .ok_or_else(|| invalid(format!("flag needs an argument: --{name}")))?,
        };
        self.set(flag, value)
    }

    fn short_flags(
        &mut self,
        mut letters: &[u8],
        rest: &mut std::slice::Iter<'_, OsString>,
    ) -> Result<(), Error> {
        while let [letter, tail @ ..] = letters {
            let letter = char::from(*letter);
            let location = format!("'{letter}' in -{}", String::from_utf8_lossy(letters));
            match (self.path.short(letter), tail) {
                (Some(flag), [b'=', value @ ..]) if !value.is_empty() => {
                    return self.set(flag, os_str(value)?);
                }
                (Some(flag), _) if is_switch(flag) => self.set(flag, OsStr::new("true"))?,
                (Some(flag), []) => {
                    let missing = || invalid(format!("flag needs an argument: {location}"));
                    return self.set(flag, rest.next().ok_or_else(missing)?);
                }
                (Some(flag), value) => return self.set(flag, os_str(value)?),
                (None, _) if letter == 'h' => self.builtin = Some("-h"),
                (None, _) if letter == 'V' && self.path.leaf().get_version().is_some() => {
                    self.builtin = Some("-V");
                }
                (None, _) => {
                    let message = format!("unknown shorthand flag: {location}\n");
                    return Err(Error::raw(ErrorKind::UnknownArgument, message));
                }
            }
            letters = tail;
        }
        Ok(())
    }

    /// Sets a flag. List flags accumulate; for other flags the last value wins.
    pub fn set(&mut self, flag: &'a Arg, value: &OsStr) -> Result<(), Error> {
        let values = canonical(flag, value).map_err(|cause| {
            let (value, name) = (
                go_quoted(value.as_encoded_bytes()),
                flag.get_long().unwrap_or_default(),
            );
            invalid(format!(
                "invalid argument {value} for \"--{name}\" flag: {cause}"
            ))
        })?;
        if !matches!(flag.get_action(), ArgAction::Append) {
            self.flags
                .retain(|(other, _)| other.get_id() != flag.get_id());
        }
        self.flags
            .extend(values.into_iter().map(|value| (flag, value)));
        Ok(())
    }

    /// Whether the flag with this long name has been set, even to its default.
    pub fn is_set(&self, name: &str) -> bool {
        self.flags
            .iter()
            .any(|(flag, _)| flag.get_long() == Some(name))
    }

    /// The values of the flag with this long name.
    pub fn values(&self, name: &str) -> Vec<String> {
        let flags = self.flags.iter();
        let named = flags.filter(|(flag, _)| flag.get_long() == Some(name));
        named
            .map(|(_, value)| value.to_string_lossy().into_owned())
            .collect()
    }

    /// Whether the switch with this long name has been turned on.
    pub fn is_on(&self, name: &str) -> bool {
        let mut flags = self.flags.iter();
        flags.any(|(flag, value)| flag.get_long() == Some(name) && value == "true")
    }

    /// Whether the invocation prints help or the version instead of running a command.
    pub fn is_help(&self) -> bool {
        self.builtin.is_some() || self.path.leaf().has_subcommands()
    }

    /// The full names of the selected command and subcommand.
    pub fn command_names(&self) -> Vec<&'a str> {
        self.path.names().skip(1).collect()
    }

    /// The flags that the selected command inherits from its parents.
    pub fn inherited_flags(&self) -> Vec<&'a Arg> {
        self.path.inherited().collect()
    }

    /// The long names of the flags that have been set.
    pub fn flag_names(&self) -> Vec<&'a str> {
        let mut names: Vec<_> = self
            .flags
            .iter()
            .filter_map(|(flag, _)| flag.get_long())
            .collect();
        names.dedup();
        names
    }

    /// Warns of the flags in `typed` that the selected command does not use.
    pub fn warn_of_unused(&self, typed: &[&str]) {
        let is_in_effect = |name: &str| {
            self.flags.iter().any(|(flag, value)| {
                flag.get_long() == Some(name)
                    && !value.is_empty()
                    && (!is_switch(flag) || value == "true")
            })
        };
        hints::unused::warn(&self.path.names().collect::<Vec<_>>(), typed, is_in_effect);
    }

    /// The operand, if there is exactly one.
    pub(crate) fn only_operand(&self) -> Option<&OsStr> {
        match &self.operands[..] {
            [operand] => Some(operand),
            [dashes, operand] if dashes == "--" => Some(operand),
            _ => None,
        }
    }

    /// The same arguments for the command `names`, or `None` if it lacks one of the flags.
    pub(crate) fn redirect(&self, names: &[&str]) -> Option<Self> {
        let mut names = names.iter().map(OsString::from).collect();
        let path = CommandPath::extract(self.path.root(), false, &mut names).ok()?;
        let flags = self.flags.iter();
        let flags = flags.map(|(flag, value)| Some((path.long(flag.get_long()?)?, value.clone())));
        Some(Self {
            flags: flags.collect::<Option<_>>()?,
            path,
            ..self.clone()
        })
    }

    /// Converts the arguments to the program's type, and warns of unused flags.
    pub(crate) fn parse<T: Parser>(&self) -> Result<T, Error> {
        let parsed = T::from_arg_matches(&self.matches()?)?;
        self.warn_of_unused(&self.flag_names());
        Ok(parsed)
    }

    /// Validates and converts the arguments with clap.
    pub fn matches(&self) -> Result<ArgMatches, Error> {
        let root = self.path.root().clone();
        let mut args: Vec<OsString> = self.path.names().map(OsString::from).collect();
        let is_bare_group =
            self.syntax == Syntax::Etcdctl && self.is_help() && self.operands.is_empty();
        if let Some(builtin) = self.builtin.or(is_bare_group.then_some("--help")) {
            args.push(builtin.into());
            return root.try_get_matches_from(args);
        }
        args.extend(
            self.flags
                .iter()
                .filter_map(|(flag, value)| self.render(flag, value)),
        );
        // `--force false` sets the switch, which is the opposite of what the user meant.
        if self.path.ignores_operands() && !self.operands.iter().any(|operand| operand == "false") {
            for operand in self.operands.iter().filter(|operand| *operand != "--") {
                let operand = go_quoted(operand.as_encoded_bytes());
                writeln!(
                    std::io::stderr(),
                    "Warning: ignoring unexpected argument {operand}"
                )?;
            }
        } else {
            args.extend(self.operands.iter().cloned());
        }
        for_parsing(root).try_get_matches_from(args)
    }

    /// The clap argument for a flag, or `None` if the value means "not set".
    fn render(&self, flag: &Arg, value: &OsStr) -> Option<OsString> {
        let mut text = OsString::from(format!("--{}", flag.get_long()?));
        if is_switch(flag) && !defaults_to_true(flag) {
            return (value == "true").then_some(text);
        }
        let empty_is_unset = match self.syntax {
            // etcdctl reports an empty --cert, --key or --cacert as an error.
            Syntax::Etcdctl => has_type::<PathBuf>(flag) && !flag.is_global_set(),
            Syntax::Cobra => has_type::<PathBuf>(flag),
            Syntax::Flag => flag.get_default_values().is_empty(),
        };
        if value.is_empty() && empty_is_unset {
            return None;
        }
        text.push("=");
        text.push(value);
        Some(text)
    }
}

fn invalid(message: String) -> Error {
    Error::raw(ErrorKind::InvalidValue, message + "\n")
}

fn has_type<T: 'static>(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<T>()
}

fn defaults_to_true(flag: &Arg) -> bool {
    flag.get_default_values()
        .iter()
        .any(|value| value == "true")
}

/// Translates a value from Go's syntax for the flag's type to the syntax that clap expects.
fn canonical(flag: &Arg, value: &OsStr) -> Result<Vec<OsString>, String> {
    let text = value.to_string_lossy();
    if flag.get_value_delimiter().is_some() {
        let items = values::list(value.to_str().ok_or("invalid UTF-8")?)?;
        return Ok(items.into_iter().map(OsString::from).collect());
    }
    let value = if is_switch(flag) {
        values::boolean(&text)?.to_string().into()
    } else if has_type::<i64>(flag) {
        values::literal::<i64>("ParseInt", &text)?
            .to_string()
            .into()
    } else if has_type::<u64>(flag) || has_type::<u32>(flag) || has_type::<usize>(flag) {
        values::literal::<u64>("ParseUint", &text)?
            .to_string()
            .into()
    } else {
        if has_type::<std::time::Duration>(flag) {
            values::duration(&text)?;
        }
        value.to_owned()
    };
    Ok(vec![value])
}

/// Adapts a declaration, which is written for help output, to the canonical arguments.
pub fn for_parsing(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        if arg.get_id() == "args" {
            // Commands count their `args` themselves, to report etcd's message and exit code.
            arg.required(false)
                .num_args(1..)
                .action(ArgAction::Append)
                .trailing_var_arg(false)
        } else if is_switch(&arg) && defaults_to_true(&arg) {
            arg.action(ArgAction::Set)
        } else {
            arg.value_delimiter(None)
        }
    });
    command.mut_subcommands(for_parsing)
}
