//! Prints the rows as tables in markdown.
use std::time::Duration;

use crate::cost::Cost;
use crate::shared::figures::{figure, median, ratio};
use crate::stores::Costs;

/// One workload.
pub(crate) struct Row {
    name: String,
    /// How many operations a round has.
    operations: u64,
    costs: Costs,
}

impl Row {
    pub(crate) fn new(name: &str, operations: u64, costs: Costs) -> Self {
        Self {
            name: name.to_owned(),
            operations,
            costs,
        }
    }

    fn columns(&self) -> Vec<&'static str> {
        self.costs.iter().map(|(name, _)| *name).collect()
    }

    fn only_writes(&self) -> bool {
        let mut all = self.costs.iter().flat_map(|(_, costs)| costs);
        all.all(|cost| cost.read == 0)
    }

    /// The median per operation by column; from the second column on also how many times the first.
    fn print(&self, value: fn(&Cost) -> f64) {
        let per_operation: Vec<f64> = self
            .costs
            .iter()
            .map(|(_, costs)| median(costs.iter().map(value).collect()) / ratio(self.operations, 1))
            .collect();
        let first = per_operation.first().copied().unwrap_or_default();
        let cells = per_operation.iter().enumerate().map(|(at, value)| {
            if at == 0 || first == 0.0 {
                format!(" {} |", figure(*value))
            } else {
                format!(" {} ({:.2}) |", figure(*value), value / first)
            }
        });
        println!("| {} |{}", self.name, cells.collect::<String>());
    }
}

/// Three tables: time, processor time and, for writes, bytes.
pub(crate) fn print(rows: &[Row]) {
    if rows.is_empty() {
        return;
    }
    println!(
        "\nPer operation, median of the rounds. In brackets: how many times the first column."
    );
    let all: Vec<&Row> = rows.iter().collect();
    table("Wall clock, us", &all, |cost| micros(cost.wall));
    table("Processor time of all threads, us", &all, |cost| {
        micros(cost.cpu)
    });
    let writes: Vec<&Row> = rows.iter().filter(|row| row.only_writes()).collect();
    table("Bytes written", &writes, |cost| ratio(cost.written, 1));
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

fn table(title: &str, rows: &[&Row], value: fn(&Cost) -> f64) {
    let mut columns = Vec::new();
    for row in rows {
        if row.columns() != columns {
            columns = row.columns();
            println!("\n| {title} | {} |", columns.join(" | "));
            println!("|---|{}", "---|".repeat(columns.len()));
        }
        row.print(value);
    }
}
