//! The hints that all programs give about a command line: the right command after a wrong guess, and ignored flags.
//!
//! Scripts parse the programs' output, so a hint is printed only if standard error is a terminal.
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

pub mod guesses;
pub mod unused;

/// Whether hints are printed.
pub fn are_shown() -> bool {
    io::stderr().is_terminal()
}

/// Warns that a part of the command line has no effect.
pub fn warn_ignored(what: impl Display) {
    if are_shown() {
        // A warning that cannot be written must not stop the command.
        drop(writeln!(io::stderr(), "Warning: ignoring {what}"));
    }
}
