//! Everything that the command prints. Names, paths and errors come from files and peers, so only this module starts a line.
use std::io;

use varve_syntax::is_printable;

use crate::commands::tell;

/// Lines that can neither break nor control a terminal.
#[derive(Clone, Debug, Default)]
pub(super) struct Lines(Vec<String>);

impl Lines {
    /// Reads the result of [`Self::to_stored`].
    pub(super) fn from_stored(text: &str) -> Self {
        let mut lines = Self::default();
        lines.extend(text.lines());
        lines
    }

    pub(super) fn to_stored(&self) -> String {
        self.0.join("\n")
    }

    pub(super) fn push(&mut self, line: &str) {
        self.0.push(escape(line));
    }

    pub(super) fn print(&self) {
        tell(&mut io::stdout(), &self.to_stored());
    }
}

impl<T: AsRef<str>> Extend<T> for Lines {
    fn extend<I: IntoIterator<Item = T>>(&mut self, lines: I) {
        for line in lines {
            self.push(line.as_ref());
        }
    }
}

pub(super) fn print(line: &str) {
    tell(&mut io::stdout(), &escape(line));
}

pub(super) fn print_error(line: &str) {
    tell(&mut io::stderr(), &escape(line));
}

/// Keeps quotes and backslashes, so that a command that is quoted for the shell stays intact.
fn escape(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for c in line.chars() {
        if is_printable(c) {
            escaped.push(c);
        } else {
            escaped.extend(c.escape_default());
        }
    }
    escaped
}
