//! Finds commands and flags by name, and suggests alternatives for mistyped ones.
use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, Error};
use varve_settings::hints::guesses;

use crate::go_text::go_quoted;

/// Commands that etcd's tools lack. They reject stray operands, and they never make an
/// abbreviation of an etcd command ambiguous.
const EXTENSIONS: [&str; 12] = [
    "console", "doctor", "history", "load", "restore", "salvage", "slow", "space", "top", "undo",
    "verify", "watchers",
];
/// Maximum edit distance of a suggestion.
const MAX_DISTANCE: usize = 2;

pub(super) fn is_switch(flag: &Arg) -> bool {
    matches!(flag.get_action(), ArgAction::SetTrue)
}

/// The selected command and its parents.
#[derive(Clone, Debug)]
pub(super) struct CommandPath<'a> {
    parents: Vec<&'a Command>,
    leaf: &'a Command,
}

impl<'a> CommandPath<'a> {
    /// Removes the command names from `args`. Flags may precede the command they belong to.
    pub(super) fn extract(
        root: &'a Command,
        allow_prefix: bool,
        args: &mut Vec<OsString>,
    ) -> Result<Self, Error> {
        let mut path = Self {
            parents: Vec::new(),
            leaf: root,
        };
        while path.leaf.has_subcommands()
            && let Some(index) = path.first_operand(args)
        {
            let name = args.remove(index);
            if name == "help" {
                args.insert(0, "--help".into());
                continue;
            }
            let child = path.child(&name.to_string_lossy(), allow_prefix)?;
            path.parents.push(path.leaf);
            path.leaf = child;
        }
        Ok(path)
    }

    /// Like cobra, assumes that a flag which is not known yet has a value.
    fn first_operand(&self, args: &[OsString]) -> Option<usize> {
        let mut index = 0;
        loop {
            let text = args.get(index)?.to_string_lossy();
            let has_value = match text.as_bytes() {
                b"--" => return None,
                b"" | b"--help" | b"-h" => false,
                [b'-', b'-', ..] => {
                    !text.contains('=') && !self.long(&text[2..]).is_some_and(is_switch)
                }
                [b'-', letter] => !self.short(char::from(*letter)).is_some_and(is_switch),
                [b'-', ..] => false,
                _ => return Some(index),
            };
            index += 1 + usize::from(has_value);
        }
    }

    fn child(&self, name: &str, allow_prefix: bool) -> Result<&'a Command, Error> {
        if let Some(exact) = self.leaf.find_subcommand(name) {
            return Ok(exact);
        }
        let children = self.leaf.get_subcommands();
        let mut candidates: Vec<_> = children
            .filter(|child| child.get_name().starts_with(name))
            .collect();
        if candidates.len() > 1 {
            candidates.retain(|child| !EXTENSIONS.contains(&child.get_name()));
        }
        if allow_prefix && let [only] = candidates[..] {
            return Ok(only);
        }
        let known = self.leaf.get_subcommands().map(Command::get_name);
        let hint = self.guess(name).unwrap_or_else(|| suggest(name, "", known));
        let (name, parent) = (
            go_quoted(name.as_bytes()),
            self.names().collect::<Vec<_>>().join(" "),
        );
        let message = format!("unknown command {name} for \"{parent}\"\n{hint}");
        Err(Error::raw(ErrorKind::InvalidSubcommand, message))
    }

    /// The commands that the user may mean if the unknown `word` follows the selected command.
    fn guess(&self, word: &str) -> Option<String> {
        let words: Vec<&str> = self.names().skip(1).collect();
        guesses::hint(&[&words[..], &[word]].concat().join(" "))
    }

    pub(super) fn root(&self) -> &'a Command {
        self.parents.first().copied().unwrap_or(self.leaf)
    }

    pub(super) fn leaf(&self) -> &'a Command {
        self.leaf
    }

    /// The program name, followed by the command names.
    pub(super) fn names(&self) -> impl Iterator<Item = &'a str> {
        self.parents
            .iter()
            .copied()
            .chain([self.leaf])
            .map(Command::get_name)
    }

    pub(super) fn inherited(&self) -> impl Iterator<Item = &'a Arg> {
        self.parents
            .iter()
            .copied()
            .flat_map(Command::get_arguments)
            .filter(|flag| flag.is_global_set())
    }

    fn flags(&self) -> impl Iterator<Item = &'a Arg> {
        self.leaf.get_arguments().chain(self.inherited())
    }

    pub(super) fn long(&self, name: &str) -> Option<&'a Arg> {
        self.flags().find(|flag| flag.get_long() == Some(name))
    }

    pub(super) fn short(&self, letter: char) -> Option<&'a Arg> {
        self.flags().find(|flag| flag.get_short() == Some(letter))
    }

    /// cobra commands that need no operands ignore them.
    pub(super) fn ignores_operands(&self) -> bool {
        self.leaf.get_positionals().next().is_none()
            && !self.leaf.has_subcommands()
            && !EXTENSIONS.contains(&self.leaf.get_name())
    }

    pub(super) fn unknown_flag(&self, name: &str) -> Error {
        let known = self.flags().filter_map(Arg::get_long);
        let hint = self
            .guess(&format!("--{name}"))
            .unwrap_or_else(|| suggest(name, "--", known));
        Error::raw(
            ErrorKind::UnknownArgument,
            format!("unknown flag: --{name}\n{hint}"),
        )
    }
}

/// Lists the closest names, or returns an empty string if none is close.
fn suggest<'a>(typed: &str, dashes: &str, known: impl Iterator<Item = &'a str>) -> String {
    let typed = typed.to_ascii_lowercase();
    let distance = |name: &str| {
        if name.starts_with(&typed) || typed.starts_with(name) {
            1
        } else {
            strsim::osa_distance(name, &typed)
        }
    };
    let ranked: Vec<_> = known.map(|name| (distance(name), name)).collect();
    let best = ranked.iter().map(|(distance, _)| *distance).min();
    let Some(best) = best.filter(|best| *best <= MAX_DISTANCE) else {
        return String::new();
    };
    let mut text = "\nDid you mean this?\n".to_owned();
    for (_, name) in ranked.into_iter().filter(|(distance, _)| *distance == best) {
        text.extend(["\t", dashes, name, "\n"]);
    }
    text
}
