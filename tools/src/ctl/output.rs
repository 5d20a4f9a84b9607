//! What commands print. Each form of output is one module that knows every answer.
//!
//! A command makes an [`Answer`] and hands it to [`Form::print`]; it never writes an answer itself.
mod answer;
mod columns;
mod fields;
mod json;
mod simple;
mod table;
pub(crate) mod text;

use std::io::Write as _;

pub(crate) use answer::{Answer, Health};
pub(crate) use columns::Columns;

use super::failure::{Exit, Failure};
use super::line::global::{Global, Release};

/// The forms of `--write-out`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Simple,
    Fields,
    Json,
    Protobuf,
    Table,
}

impl Format {
    fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Fields => "fields",
            Self::Json => "json",
            Self::Protobuf => "protobuf",
            Self::Table => "table",
        }
    }
}

/// How answers are printed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Form {
    pub(crate) format: Format,
    /// Bytes and ids in hexadecimal digits.
    pub(crate) hex: bool,
    /// Of pairs the value alone.
    pub(crate) value_only: bool,
    pub(crate) release: Release,
}

/// What goes where. Only the simple form has something for standard error.
#[derive(Debug, Default)]
struct Page {
    out: Vec<u8>,
    err: Vec<u8>,
}

impl Form {
    pub(crate) fn from_flags(global: &Global) -> Result<Self, Failure> {
        let format = match global.write_out.as_str() {
            "simple" => Format::Simple,
            "fields" => Format::Fields,
            "json" => Format::Json,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => return Err(Failure::new(Exit::Feature, "unsupported output format")),
        };
        Ok(Self {
            format,
            hex: global.hex,
            value_only: false,
            release: global.compat_version,
        })
    }

    /// Rejects any format that `command` cannot print.
    pub(crate) fn require(self, command: &str, supported: &[Format]) -> Result<(), Failure> {
        if supported.contains(&self.format) {
            return Ok(());
        }
        let names: Vec<_> = supported.iter().map(|format| format.name()).collect();
        let (name, names) = (self.format.name(), names.join(", "));
        let text = format!("{command} does not support -w {name}; use one of: {names}");
        Err(Failure::new(Exit::Feature, text))
    }

    /// Prints an answer, whole and at once.
    ///
    /// # Errors
    /// The form cannot show this answer, or nobody reads the output any more.
    pub(crate) fn print(self, answer: &Answer) -> Result<(), Failure> {
        let page = self.page(answer)?;
        std::io::stderr().write_all(&page.err)?;
        let mut out = std::io::stdout().lock();
        out.write_all(&page.out)?;
        Ok(out.flush()?)
    }

    fn page(self, answer: &Answer) -> Result<Page, Failure> {
        let mut page = Page::default();
        let is_shown = match self.format {
            Format::Simple => {
                simple::write(self, answer, &mut page)?;
                true
            }
            Format::Fields => fields::write(self, answer, &mut page.out)?,
            Format::Json => {
                json::write(self, answer, &mut page.out)?;
                true
            }
            Format::Protobuf => match answer.message() {
                Some(message) => {
                    page.out = message.wire;
                    true
                }
                None => false,
            },
            Format::Table => match table::of(self, answer) {
                Some(table) => {
                    write!(page.out, "{table}")?;
                    true
                }
                None => false,
            },
        };
        if is_shown {
            return Ok(page);
        }
        let text = format!("{} not supported as output format", self.format.name());
        Err(Failure::new(Exit::Feature, text))
    }
}

/// Prints a line that is the same in every form.
pub(crate) fn say(text: impl std::fmt::Display) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}

/// Prints a value as one line of JSON.
pub(crate) fn say_json(value: &impl serde::Serialize) -> Result<(), Failure> {
    say(text::json(value).map_err(|error| Failure::new(Exit::Error, error))?)
}

/// Tells on standard error what is no answer.
pub(crate) fn tell(text: impl std::fmt::Display) -> Result<(), Failure> {
    Ok(writeln!(std::io::stderr(), "{text}")?)
}

#[cfg(test)]
mod tests;
