//! A program's command line as a page of the guide.
use std::fmt::Write as _;

use clap::{Arg, ArgAction, Command};

/// The whole page.
pub(crate) fn page(mut program: Command) -> String {
    program.build();
    let mut text = format!(
        "# {}\n\n<!-- Written by `cargo xtask reference`. -->\n",
        program.get_name()
    );
    describe(&program, None, 1, &mut text);
    text
}

/// What a command does, its flags, and the same of the commands below it.
fn describe(command: &Command, parent: Option<&Command>, level: usize, text: &mut String) {
    let about = command.get_long_about().or_else(|| command.get_about());
    if let Some(about) = about {
        paragraph(&about.to_string(), text);
    }
    // A global flag is listed only under the command that declares it.
    let inherited = |arg: &Arg| {
        let mut above = parent.into_iter().flat_map(Command::get_arguments);
        arg.is_global_set() && above.any(|other| other.get_id() == arg.get_id())
    };
    let shown = |arg: &&Arg| !arg.is_hide_set() && arg.get_id() != "help" && !inherited(arg);
    let args: Vec<&Arg> = command.get_arguments().filter(shown).collect();
    let mut headings: Vec<Option<&str>> = Vec::new();
    for arg in &args {
        let heading = arg.get_help_heading();
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings {
        if let Some(heading) = heading {
            put(text, &format!("\n#{} {heading}\n", "#".repeat(level)));
        }
        put(text, "\n| | |\n|---|---|\n");
        for arg in args.iter().filter(|arg| arg.get_help_heading() == heading) {
            put(text, &row(arg));
        }
    }
    let after = command
        .get_after_long_help()
        .or_else(|| command.get_after_help());
    if let Some(after) = after {
        let after = after.to_string();
        // Examples are in columns.
        if after.contains("\n  ") {
            put(text, &format!("\n```console\n{}\n```\n", after.trim()));
        } else {
            paragraph(&after, text);
        }
    }
    for inner in command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
    {
        let name = inner.get_bin_name().unwrap_or_else(|| inner.get_name());
        put(text, &format!("\n#{} {name}\n", "#".repeat(level.min(4))));
        describe(inner, Some(command), level + 1, text);
    }
}

/// One flag or argument: how it is written, and what it means.
fn row(arg: &Arg) -> String {
    let written = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("-{short}, {arg}"),
        _ => arg.to_string(),
    };
    let help = arg.get_long_help().or_else(|| arg.get_help());
    let mut meaning = help.map(ToString::to_string).unwrap_or_default();
    let switch = matches!(arg.get_action(), ArgAction::SetTrue);
    let defaults: Vec<_> = arg
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy())
        .collect();
    if !switch && !arg.is_hide_default_value_set() && defaults.iter().any(|value| !value.is_empty())
    {
        put(&mut meaning, &format!(" (default {})", defaults.join(",")));
    }
    format!(
        "| `{}` | {} |\n",
        written.replace('|', "\\|"),
        inline(&meaning)
    )
}

/// Text for a cell or a paragraph, in which nothing is markup.
fn inline(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut plain = String::new();
    for letter in text.chars() {
        if "|<>*_$[]".contains(letter) {
            plain.push('\\');
        }
        plain.push(letter);
    }
    plain
}

fn paragraph(text: &str, page: &mut String) {
    for part in text.trim().split("\n\n") {
        put(page, &format!("\n{}\n", inline(part)));
    }
}

fn put(page: &mut String, text: &str) {
    // Writing to a string cannot fail.
    let _infallible = page.write_str(text);
}
