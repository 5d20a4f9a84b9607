//! The hints that all programs give about a command line: the right command after a wrong guess, and ignored flags.
//!
//! Scripts parse the programs' output, so a hint is printed only if standard error is a terminal, and never under
//! etcd's names, because its test tools read a pseudo-terminal.
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

pub mod guesses;
pub mod unused;

/// Whether hints are printed.
pub fn are_shown() -> bool {
    io::stderr().is_terminal() && !runs_as_etcd()
}

/// Whether this program was started in place of `etcd`, `etcdctl` or `etcdutl`. The dump tools have names of their own.
pub fn runs_as_etcd() -> bool {
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let name = program.file_name().unwrap_or_default().as_encoded_bytes();
    name.starts_with(b"etcd") && !name.starts_with(b"etcd-dump-")
}

/// Warns that a part of the command line has no effect.
pub fn warn_ignored(what: impl Display) {
    if are_shown() {
        // A warning that cannot be written must not stop the command.
        drop(writeln!(io::stderr(), "Warning: ignoring {what}"));
    }
}
