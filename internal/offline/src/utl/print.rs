//! etcdutl's output formats: one row of named values.
use anyhow::Result;
use serde_json::{Map, Value as Json};

use super::exit::bad_feature;
use crate::console::Console;
use crate::table::Table;

/// How to print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Simple,
    Fields,
    Json,
    Table,
}

/// One value, and what it is called in each format.
#[derive(Debug)]
pub(super) struct Column {
    /// Heading in a table.
    title: &'static str,
    /// In `fields`.
    field: &'static str,
    /// In JSON.
    key: &'static str,
    /// What `fields` and JSON show.
    value: Json,
    /// What people read.
    shown: String,
}

impl Format {
    /// Reads `--write-out`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        match text {
            "simple" => Ok(Self::Simple),
            "fields" => Ok(Self::Fields),
            "json" => Ok(Self::Json),
            "table" => Ok(Self::Table),
            // No message of etcd's has these values.
            "protobuf" => Err(bad_feature("protobuf not supported as output format")),
            _ => Err(bad_feature("unsupported output format")),
        }
    }
}

impl Column {
    pub(super) fn new([title, field, key]: [&'static str; 3], value: impl Into<Json>) -> Self {
        let value = value.into();
        let shown = plain(&value);
        Self {
            title,
            field,
            key,
            value,
            shown,
        }
    }

    pub(super) fn shown_as(self, shown: String) -> Self {
        Self { shown, ..self }
    }
}

fn plain(value: &Json) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Prints a row.
pub(super) fn row(columns: Vec<Column>, format: Format, console: &mut Console<'_>) -> Result<()> {
    match format {
        Format::Simple => {
            let shown: Vec<_> = columns.into_iter().map(|column| column.shown).collect();
            writeln!(console.out, "{}", shown.join(", "))?;
        }
        Format::Fields => {
            for column in &columns {
                writeln!(
                    console.out,
                    "\"{}\" : {}",
                    column.field,
                    plain(&column.value)
                )?;
            }
        }
        Format::Json => {
            let pairs = columns.into_iter().map(|c| (c.key.to_owned(), c.value));
            writeln!(
                console.out,
                "{}",
                Json::Object(pairs.collect::<Map<_, _>>())
            )?;
        }
        Format::Table => {
            let titles = columns.iter().map(|column| column.title);
            let mut table = Table::new(titles);
            table.row(columns.into_iter().map(|column| column.shown));
            write!(console.out, "{table}")?;
        }
    }
    Ok(())
}
