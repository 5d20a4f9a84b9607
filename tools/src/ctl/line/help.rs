//! What `varvectl --help` shows: every command on one screen.
use std::fmt::Write as _;

use clap::{Args as _, Command};

use super::global::Global;

/// The commands, by what they are for.
pub(crate) const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Keys",
        &[
            "get",
            "put",
            "del",
            "txn",
            "watch",
            "history",
            "undo",
            "export",
            "import",
            "lease",
            "compaction",
        ],
    ),
    (
        "Diagnosis",
        &[
            "doctor", "top", "load", "space", "slow", "watchers", "console",
        ],
    ),
    (
        "Cluster",
        &[
            "endpoint",
            "member",
            "alarm",
            "move-leader",
            "check",
            "downgrade",
            "snapshot",
            "defrag",
            "make-mirror",
        ],
    ),
    ("Access", &["auth", "user", "role"]),
    (
        "Other",
        &["lock", "elect", "completion", "options", "version"],
    ),
];

const HEAD: &str = "\
A command-line client for etcd and Varve, compatible with etcdctl.

Usage: varvectl [OPTIONS] <COMMAND>
";

const TAIL: &str = "
Run 'varvectl <COMMAND> --help' for a command's arguments and flags.
Run 'varvectl options' for global flags such as --endpoints.
";

/// Applies varvectl's help layout. Global flags are listed only by `varvectl options`.
pub(crate) fn with_layout(command: Command) -> Command {
    let overview = overview(&command);
    command
        .override_help(overview)
        .mut_args(|arg| arg.hide(true))
        .mut_subcommands(|child| subcommand_layout(child, ""))
}

fn subcommand_layout(command: Command, parents: &str) -> Command {
    let path = format!("{parents} {}", command.get_name());
    let template = format!(
        "NAME:\n {path} - {{about}}\n\nUSAGE:\n  {{usage}}\n\n{{all-args}}\n\nRun 'varvectl options' for global flags."
    );
    command
        .help_template(template)
        .mut_subcommands(|child| subcommand_layout(child, &path))
}

/// The overview, made of what the commands say of themselves.
pub(crate) fn overview(command: &Command) -> String {
    let mut text = HEAD.to_owned();
    for (title, names) in GROUPS {
        writeln!(text, "\n{title}").expect("a String takes everything");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_default(ToString::to_string);
            writeln!(text, "  {name:<12} {about}").expect("a String takes everything");
        }
    }
    text + TAIL
}

/// The flags that all commands have.
pub(crate) fn options() -> String {
    let command = Global::augment_args(Command::new("varvectl"));
    let mut command = command.disable_help_flag(true).help_template("{all-args}");
    command.render_help().to_string()
}

#[cfg(test)]
mod tests;
