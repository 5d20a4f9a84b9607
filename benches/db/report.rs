//! Prints the results as Markdown tables.
use std::time::Duration;

use crate::settings::Settings;
use crate::shared::figures::{figure, median};
use crate::step::{Metric, Outcome, Step};

const MICROS: &str = "\u{b5}s";
const KIB: f64 = 1024.0;

pub(crate) struct Row<'a> {
    step: &'a Step,
    /// By contender, the outcome of each round.
    pub(crate) cells: Vec<Vec<Outcome>>,
}

impl<'a> Row<'a> {
    pub(crate) fn new(step: &'a Step, contenders: usize) -> Self {
        let cells = vec![Vec::new(); contenders];
        Self { step, cells }
    }

    /// The metric's unit, and the median of each contender in that unit.
    fn line(&self, metric: Metric) -> (String, Vec<String>) {
        let medians: Vec<_> = self.cells.iter().map(|c| summarize(c, metric)).collect();
        let values = medians.iter().flatten().map(|(value, _)| *value);
        let largest = values.fold(0.0, f64::max);
        let (unit, divisor) = match metric {
            Metric::Time | Metric::Cpu if largest < 5000.0 => (MICROS, 1.0),
            Metric::Time | Metric::Cpu | Metric::Slowest => ("ms", 1000.0),
            Metric::Read | Metric::Written if largest < 4.0 * KIB => ("B", 1.0),
            Metric::Read | Metric::Written if largest < 4.0 * KIB * KIB => ("KiB", KIB),
            Metric::Disk | Metric::IdleDisk if largest < 8.0 * KIB * KIB => ("KiB", KIB),
            Metric::Threads => ("count", 1.0),
            _ => ("MiB", KIB * KIB),
        };
        let per = match metric {
            Metric::Time | Metric::Cpu | Metric::Read | Metric::Written => self.step.unit,
            _ => "",
        };
        let cells = medians.into_iter().map(|median| match median {
            Ok((value, true)) if metric == Metric::Time => format!("~{}", figure(value / divisor)),
            Ok((value, _)) if metric == Metric::Threads => format!("{value:.0}"),
            Ok((value, _)) => figure(value / divisor),
            Err(text) => text.to_owned(),
        });
        (format!("{unit}{per}"), cells.collect())
    }

    fn print(&self, label: &str, metric: Metric) {
        let (unit, cells) = self.line(metric);
        println!("| {label}, {unit} | {} |", cells.join(" | "));
    }
}

/// The median of the rounds and whether any was unsteady, or the text to show instead.
fn summarize(rounds: &[Outcome], metric: Metric) -> Result<(f64, bool), &'static str> {
    let (mut values, mut is_unsteady) = (Vec::new(), false);
    for outcome in rounds {
        let sample = match outcome {
            Outcome::Measured(sample) => sample,
            Outcome::OutOfMemory => return Err("out of memory"),
            Outcome::TimedOut => return Err("timed out"),
            Outcome::NotMeasured(_) => return Err("not measured"),
            Outcome::Failed => return Err("failed"),
        };
        values.extend(sample.metrics[metric as usize]);
        is_unsteady |= sample.is_unsteady;
    }
    if values.is_empty() {
        return Err("not measured");
    }
    Ok((median(values), is_unsteady))
}

fn label(metric: Metric) -> &'static str {
    match metric {
        Metric::Time => "Time",
        Metric::Cpu => "CPU",
        Metric::Read => "Read from disk",
        Metric::Written => "Written",
        Metric::Disk => "Peak disk",
        Metric::Memory => "Peak memory",
        Metric::Slowest => "Slowest operation",
        Metric::IdleDisk => "Disk when idle",
        Metric::Threads => "Background threads",
    }
}

fn print_header(title: &str, columns: &[&str]) {
    println!("\n| {title} | {} |", columns.join(" | "));
    println!("|---{}|", "|---:".repeat(columns.len()));
}

pub(crate) fn print_details(row: &Row<'_>, columns: &[&str]) {
    let Step { name, title, .. } = row.step;
    print_header(&format!("{title} (`db/{name}`)"), columns);
    for metric in Metric::ALL {
        row.print(label(metric), metric);
    }
}

pub(crate) fn print_summary(
    settings: &Settings,
    rows: &[Row<'_>],
    columns: &[&str],
    took: Duration,
) {
    println!(
        "\nSummary: {} keys, {:?} order, {:?} per timed row, {} round(s), {} s in total.",
        settings.keys,
        settings.order,
        settings.duration,
        settings.rounds,
        took.as_secs()
    );
    print_header("Workload", columns);
    for row in rows {
        row.print(&row.step.title, Metric::Time);
        for &metric in row.step.highlights {
            row.print(&format!("... {}", label(metric)), metric);
        }
    }
    println!("\nLower is better. `~` marks a cell that did not reach a steady state.");
    for row in rows {
        let mut outcomes = row.cells.iter().flatten();
        if let Some(Outcome::NotMeasured(reason)) =
            outcomes.find(|outcome| matches!(outcome, Outcome::NotMeasured(_)))
        {
            println!("`db/{}` was not measured: {reason}.", row.step.name);
        }
    }
}
