//! Runs the selected steps of each scenario. The contenders take turns at each step, in a shuffled order.
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::cell::Cell;
use crate::cgroup::Limit;
use crate::contenders::Contender;
use crate::files;
use crate::report::{self, Row};
use crate::settings::{Mode, Settings};
use crate::step::{Cache, Outcome, Scenario};

struct Runner<'a> {
    settings: &'a Settings,
    /// The columns of the current scenario.
    contenders: Vec<&'static Contender>,
    rng: fastrand::Rng,
    failures: Vec<String>,
}

/// Prints the results, and returns a message for each cell that failed.
pub(crate) fn run(
    settings: &Settings,
    scenarios: &[Scenario],
    contenders: &[&'static Contender],
) -> Result<Vec<String>> {
    let began = Instant::now();
    let mut runner = Runner {
        settings,
        contenders: Vec::new(),
        rng: fastrand::Rng::with_seed(0),
        failures: Vec::new(),
    };
    let mut all = Vec::new();
    for (index, scenario) in scenarios.iter().enumerate() {
        runner.contenders = contenders.to_vec();
        runner
            .contenders
            .retain(|c| c.suites.contains(&scenario.steps[0].suite));
        if settings.mode == Mode::Tiny {
            // This tests the harness, for which one engine per scenario is enough.
            runner
                .contenders
                .retain(|c| c.name != ["lsm", "btree"][index % 2]);
        }
        let columns: Vec<_> = runner.contenders.iter().map(|c| &*c.title).collect();
        let steps = scenario.steps.iter();
        let selected = steps.filter(|step| step.is_selected(settings));
        let mut rows: Vec<_> = selected.map(|s| Row::new(s, &columns)).collect();
        if rows.is_empty() || columns.is_empty() {
            continue;
        }
        for _ in 0..settings.rounds {
            runner.round(index, scenario, &mut rows)?;
        }
        if settings.mode != Mode::Tiny {
            for row in &rows {
                report::print_details(row);
            }
        }
        all.extend(rows);
    }
    report::print_summary(settings, &all, began.elapsed());
    if settings.mode != Mode::Tiny {
        report::csv(&all).save("db")?;
    }
    Ok(runner.failures)
}

impl Runner<'_> {
    /// Runs a scenario once on new databases, and adds an outcome to each cell of `rows`.
    fn round(&mut self, index: usize, scenario: &Scenario, rows: &mut [Row<'_>]) -> Result<()> {
        let parent = &self.settings.dir;
        let root = tempfile::Builder::new()
            .prefix("varve-bench-")
            .tempdir_in(parent)
            .with_context(|| format!("failed to create a directory in {}", parent.display()))?;
        let mut order: Vec<_> = (0..self.contenders.len()).collect();
        // The outcome of a contender's remaining steps, once its database may differ from the model.
        let mut ended: Vec<Option<Outcome>> = vec![None; order.len()];
        let mut next_row = 0;
        for (position, step) in scenario.steps.iter().enumerate() {
            let is_selected = step.is_selected(self.settings);
            if !is_selected && !step.is_required {
                continue;
            }
            self.rng.shuffle(&mut order);
            for &column in &order {
                let contender = self.contenders[column];
                let cell = Cell {
                    scenario: index,
                    step: position,
                    contender: contender.name.to_owned(),
                    dir: root.path().join(column.to_string()),
                };
                let outcome = match ended[column].clone() {
                    Some(outcome) => outcome,
                    None => self
                        .cell(&cell, scenario, root.path())
                        .unwrap_or_else(|error| {
                            let (step, title) = (step.full_name(), &contender.title);
                            let failure = format!("failed to run {step} on {title}: {error:#}");
                            println!("{failure}");
                            self.failures.push(failure);
                            // Its earlier writes are unverified now.
                            for row in &mut rows[..next_row] {
                                row.cells[column].pop();
                                row.cells[column].push(Outcome::Failed);
                            }
                            Outcome::Failed
                        }),
                };
                let is_skipped = matches!(outcome, Outcome::NotMeasured(_)) && !step.is_required;
                if !is_skipped && !matches!(outcome, Outcome::Measured(_)) {
                    ended[column] = Some(outcome.clone());
                }
                if is_selected {
                    rows[next_row].cells[column].push(outcome);
                }
            }
            next_row += usize::from(is_selected);
        }
        root.close().context("failed to remove the databases")
    }

    fn cell(&self, cell: &Cell, scenario: &Scenario, root: &Path) -> Result<Outcome> {
        let step = &scenario.steps[cell.step];
        if step.cache == Cache::Warm || self.settings.mode == Mode::Tiny {
            return cell.spawn(None);
        }
        let limit = files::check_eviction(root).and_then(|()| {
            let bytes = scenario.tuning.memory_limit;
            let bytes = bytes.filter(|_| step.cache == Cache::Limited);
            bytes.map(Limit::new).transpose()
        });
        match limit {
            Ok(limit) => {
                // Pages that are already cached would also not count against the limit.
                if cell.step > 0 {
                    files::evict(&cell.dir).context("failed to evict the database")?;
                }
                let timeout = self.settings.duration + scenario.grace;
                Ok(
                    match cell.spawn(limit.as_ref().map(|limit| (limit, timeout)))? {
                        Outcome::Measured(sample) if step.missed_the_disk(&sample) => {
                            Outcome::NotMeasured("a store served it mostly from memory".into())
                        }
                        outcome => outcome,
                    },
                )
            }
            Err(reason) => Ok(Outcome::NotMeasured(format!("{reason:#}"))),
        }
    }
}
