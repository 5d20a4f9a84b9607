//! Rewrites a command line written for Go's cobra and pflag into one that clap parses the same way.
use std::ffi::OsString;

use clap::Command;

/// Moves the subcommand to the front and joins each flag to its value, which may start with a dash.
///
/// Also returns the positional arguments after the subcommand, which etcd ignores.
pub(super) fn normalize(command: &Command, args: &[OsString]) -> (Vec<OsString>, Vec<OsString>) {
    let needs_value = |name: &str| {
        let mut flags = command.get_subcommands().flat_map(Command::get_arguments);
        flags.any(|flag| flag.get_long() == Some(name) && !flag.is_require_equals_set())
    };
    let (mut flags, mut words) = (Vec::new(), Vec::new());
    let mut args = args.iter().cloned();
    while let Some(mut arg) = args.next() {
        match arg.as_encoded_bytes() {
            b"--" => words.extend(args.by_ref()),
            b"" | b"--help=false" => {}
            b"--help=true" => flags.push("--help".into()),
            [b'-', b'-', name @ ..] if str::from_utf8(name).is_ok_and(needs_value) => {
                if let Some(value) = args.next() {
                    arg.push("=");
                    arg.push(value);
                }
                flags.push(arg);
            }
            [b'-', _, ..] => flags.push(arg),
            _ => words.push(arg),
        }
    }
    let ignored = words.split_off(words.len().min(1));
    words.append(&mut flags);
    if words.is_empty() {
        words.push("--help".into());
    }
    (words, ignored)
}

/// Parses one item of a comma-separated flag. pflag reads these as CSV, so an item may be quoted.
pub(crate) fn list_item(text: &str) -> Result<String, String> {
    let unquoted = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'));
    match unquoted.unwrap_or(text) {
        item if item.contains('"') => Err("unbalanced quotes in a list item".to_owned()),
        item => Ok(item.to_owned()),
    }
}
