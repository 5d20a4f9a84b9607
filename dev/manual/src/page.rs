//! A program's command line as a page of the guide.
use std::collections::HashMap;
use std::fmt::Write as _;

use clap::{Arg, ArgAction, Command};

/// The command that first had each flag, by the flag's syntax and meaning.
type Described = HashMap<(String, String), String>;

/// The whole page.
pub(crate) fn page(mut program: Command) -> String {
    program.build();
    let mut text = format!(
        "# {}\n\n<!-- Written by `cargo xtask reference`. -->\n",
        program.get_name()
    );
    describe(&program, None, 1, &mut Described::new(), &mut text);
    text
}

/// What a command does, its flags, and the same of the commands below it.
fn describe(
    command: &Command,
    parent: Option<&Command>,
    level: usize,
    described: &mut Described,
    text: &mut String,
) {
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
    let mut args: Vec<&Arg> = command.get_arguments().filter(shown).collect();
    let repeated = take_repeated(&mut args, title(command), described);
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
        let listed = args.iter().filter(|arg| arg.get_help_heading() == heading);
        list(&listed.map(|arg| entry(arg)).collect::<Vec<_>>(), text);
    }
    for (other, flags) in repeated {
        let (flags, anchor) = (flags.join(", "), other.replace(' ', "-"));
        put(text, &format!("\nAs in [{other}](#{anchor}): {flags}\n"));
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
        let name = title(inner);
        put(text, &format!("\n#{} {name}\n", "#".repeat(level.min(4))));
        describe(inner, Some(command), level + 1, described, text);
    }
}

fn title(command: &Command) -> &str {
    command.get_bin_name().unwrap_or_else(|| command.get_name())
}

/// Removes the flags that an earlier command describes in the same words, and returns their names by that command.
fn take_repeated(
    args: &mut Vec<&Arg>,
    command: &str,
    described: &mut Described,
) -> Vec<(String, Vec<String>)> {
    let mut repeated: Vec<(String, Vec<String>)> = Vec::new();
    args.retain(|arg| {
        let Some(name) = arg.get_long().map(|long| format!("`--{long}`")) else {
            return true;
        };
        let first = described
            .entry(entry(arg))
            .or_insert_with(|| command.to_owned());
        if first == command {
            return true;
        }
        match repeated.iter_mut().find(|(other, _)| other == first) {
            Some((_, names)) => names.push(name),
            None => repeated.push((first.clone(), vec![name])),
        }
        false
    });
    repeated
}

/// A table, or a line for a single entry.
fn list(entries: &[(String, String)], text: &mut String) {
    if let [(written, meaning)] = entries {
        return put(text, &format!("\n`{written}`: {meaning}\n"));
    }
    put(text, "\n| | |\n|---|---|\n");
    for (written, meaning) in entries {
        let written = written.replace('|', "\\|");
        put(text, &format!("| `{written}` | {meaning} |\n"));
    }
}

/// One flag or argument: how it is written, and what it means.
fn entry(arg: &Arg) -> (String, String) {
    let written = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("-{short}, {arg}"),
        _ => arg.to_string(),
    };
    let help = arg.get_long_help().or_else(|| arg.get_help());
    let mut meaning = help.map_or_default(ToString::to_string);
    let values = arg.get_possible_values();
    let values: Vec<_> = (values.iter().filter(|value| !value.is_hide_set()))
        .map(|value| match value.get_help() {
            Some(help) => format!("{} ({help})", value.get_name()),
            None => value.get_name().to_owned(),
        })
        .collect();
    if !values.is_empty() && !arg.is_hide_possible_values_set() {
        put(&mut meaning, &format!(" (one of {})", values.join(", ")));
    }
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
    (written, inline(&meaning))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_listed_and_a_repeated_flag_is_described_once() {
        let order = |help| {
            let arg = Arg::new("order").long("order").help(help);
            arg.value_parser(["up", "down"])
        };
        let key = Arg::new("key").help("The key");
        let program = Command::new("ctl")
            .disable_help_subcommand(true)
            .subcommands([
                Command::new("get").args([key.clone(), order("Order")]),
                Command::new("del").args([key, order("Order")]),
                Command::new("top").arg(order("Other order")),
            ]);
        let expected = "
## ctl get

| | |
|---|---|
| `[key]` | The key |
| `--order <order>` | Order (one of up, down) |

## ctl del

`[key]`: The key

As in [ctl get](#ctl-get): `--order`

## ctl top

`--order <order>`: Other order (one of up, down)
";
        let page = page(program);
        assert!(page.ends_with(expected), "{page}");
    }
}
