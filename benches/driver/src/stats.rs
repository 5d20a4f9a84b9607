//! Paired runs, statistics and Markdown tables.

use std::fs::File;
use std::io::Write as _;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::args::Args;
use crate::programs::Program;

/// The metrics of one run, by column heading.
pub(crate) type Run = Vec<(&'static str, f64)>;

/// Returns NaN for a missing number. The JSON gateway sends 64-bit integers as strings.
pub(crate) fn number(value: &Value) -> f64 {
    let parsed = || value.as_str()?.parse().ok();
    value.as_f64().or_else(parsed).unwrap_or(f64::NAN)
}

/// Averages the two nearest ranks. Returns NaN without values.
pub(crate) fn quantile(values: impl IntoIterator<Item = f64>, per_mille: usize) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let rank = values.len().saturating_sub(1) * per_mille;
    let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
    at(rank / 1000).midpoint(at(rank.div_ceil(1000)))
}

pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(values, 500)
}

pub(crate) fn max(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(values, 1000)
}

pub(crate) fn figure(value: f64) -> String {
    let limits = [100.0, 10.0, 0.1, 0.01, 0.001].into_iter();
    let decimals = limits.filter(|&limit| value > 0.0 && value < limit).count();
    format!("{value:.decimals$}")
}

/// Runs sides 0 and 1 in A B B A order, so that drift affects both equally. Each round gives two pairs.
pub(crate) fn paired<T>(
    rounds: u32,
    mut run: impl FnMut(usize) -> Result<T>,
) -> Result<Vec<[T; 2]>> {
    ensure!(rounds > 0, "at least one round is required");
    let mut pairs = Vec::new();
    for _ in 0..rounds {
        let (a1, b1, b2, a2) = (run(0)?, run(1)?, run(1)?, run(0)?);
        pairs.extend([[a1, b1], [a2, b2]]);
    }
    Ok(pairs)
}

/// Formats both medians, the median ratio and its 95% bootstrap interval.
pub(crate) fn cell(pairs: &[[f64; 2]]) -> String {
    let [a, b] = [0, 1].map(|side| figure(median(pairs.iter().map(|pair| pair[side]))));
    if pairs.iter().any(|[a, _]| *a <= 0.0) {
        return format!("{a} / {b}");
    }
    let ratios: Vec<f64> = pairs.iter().map(|[a, b]| b / a).collect();
    let mut rng = fastrand::Rng::with_seed(1);
    let resample = |_| median(ratios.iter().map(|_| ratios[rng.usize(..ratios.len())]));
    let medians: Vec<f64> = (0..1000).map(resample).collect();
    let [low, high] = [25, 975].map(|rank| figure(quantile(medians.clone(), rank)));
    let interval = (low != high).then(|| format!(" [{low}, {high}]"));
    let (ratio, interval) = (figure(median(ratios)), interval.unwrap_or_default());
    format!("{a} / {b} (**{ratio}**{interval})")
}

/// Prints rows as they are measured, and a header whenever the columns change.
#[derive(Default)]
pub(crate) struct Table {
    header: String,
    raw: Option<File>,
}

impl Table {
    pub(crate) fn comparing(args: &Args, [a, b]: [&str; 2]) -> Result<Self> {
        println!("Cells show {a} / {b} (ratio [95% interval]).");
        let raw = args.text("--keep").ok().map(File::create).transpose()?;
        let header = String::new();
        Ok(Self { header, raw })
    }

    pub(crate) fn row<'a>(
        &mut self,
        label: &str,
        cells: impl IntoIterator<Item = (&'a str, String)>,
    ) {
        let (names, cells): (Vec<_>, Vec<_>) = cells.into_iter().unzip();
        if self.header != names.join(" | ") {
            self.header = names.join(" | ");
            let rule = "---|".repeat(names.len());
            println!("\n| Case | {} |\n|---|{rule}", self.header);
        }
        println!("| {label} | {} |", cells.join(" | "));
    }

    /// Prints a row with a column for each server.
    pub(crate) fn each(
        &mut self,
        label: &str,
        servers: &[Program],
        run: impl Fn(&Program) -> Result<String>,
    ) -> Result<()> {
        let cells = servers.iter().map(|s| Ok((s.name.as_str(), run(s)?)));
        self.row(label, cells.collect::<Result<Vec<_>>>()?);
        Ok(())
    }

    /// Prints a row with a column for each metric.
    pub(crate) fn compare(&mut self, label: &str, pairs: &[[Run; 2]]) -> Result<()> {
        if let Some(file) = &mut self.raw {
            for (run, side) in pairs.iter().flat_map(|pair| pair.iter().zip(["a", "b"])) {
                let metrics: Value = run.iter().copied().collect();
                let line = json!({"workload": label, "side": side, "metrics": metrics});
                writeln!(file, "{line}")?;
            }
        }
        let cells = pairs[0][0].iter().enumerate().map(|(at, (name, _))| {
            let values: Vec<_> = pairs.iter().map(|[a, b]| [a[at].1, b[at].1]).collect();
            (*name, cell(&values))
        });
        self.row(label, cells.chain([("Pairs", pairs.len().to_string())]));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_compares_neighboring_runs() {
        let mut results = [10.0, 20.0, 120.0, 30.0].into_iter();
        let pairs = paired(1, |_| Ok(results.next().unwrap())).unwrap();
        assert_eq!(cell(&pairs), "20.0 / 70.0 (**3.00** [2.00, 4.00])");
        assert_eq!(cell(&[[0.0, 0.05]]), "0 / 0.050");
    }
}
