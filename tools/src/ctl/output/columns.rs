//! Left-aligned columns with one line per row, which `grep` and `awk` can filter.
use std::fmt;

use unicode_width::UnicodeWidthStr as _;

use crate::table::Table;

/// Longer cells push the rest of their row to the right instead of widening every row.
const MAX_WIDTH: usize = 60;

/// Rows of escaped text under headings. Displays without a final newline.
#[derive(Debug)]
pub(crate) struct Columns {
    titles: &'static [&'static str],
    rows: Vec<Vec<String>>,
}

impl Columns {
    pub(crate) fn new(
        titles: &'static [&'static str],
        rows: impl IntoIterator<Item = Vec<String>>,
    ) -> Self {
        let rows = rows.into_iter().collect();
        Self { titles, rows }
    }

    /// The same rows for `-w table`.
    pub(crate) fn framed(self) -> String {
        let mut table = Table::new(self.titles.iter().copied());
        for row in self.rows {
            table.row(row);
        }
        table.to_string().trim_end().to_owned()
    }
}

impl fmt::Display for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let titles: Vec<_> = self.titles.iter().map(|it| it.to_uppercase()).collect();
        let rows = || std::iter::once(&titles).chain(&self.rows);
        let width = |column: usize| {
            let widths = rows().filter_map(|row| Some(row.get(column)?.width()));
            widths
                .filter(|width| *width <= MAX_WIDTH)
                .max()
                .unwrap_or(0)
        };
        let widths: Vec<usize> = (0..titles.len()).map(width).collect();
        for (number, row) in rows().enumerate() {
            if number > 0 {
                writeln!(f)?;
            }
            let mut padding = 0;
            for (cell, width) in row.iter().zip(&widths) {
                write!(f, "{:padding$}{cell}", "")?;
                padding = width.saturating_sub(cell.width()) + 2;
            }
        }
        Ok(())
    }
}
