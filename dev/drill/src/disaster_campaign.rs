//! Runs many plans of disasters, and reports each.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;

use crate::campaign::Totals;
use crate::disaster::Plan;
use crate::programs::Server;
use crate::{files, sandbox};

/// Each plan has a label that is usable as a directory name.
pub(crate) fn run_all(
    plans: &[(String, Plan)],
    server: &Server,
    output: &Path,
    jobs: usize,
    keep_logs: bool,
) -> Totals {
    Totals::of(plans.iter().cloned(), jobs, |label, plan| {
        try_plan(label, &plan, server, &output.join(label), keep_logs)
    })
}

/// Returns whether the plan passed.
fn try_plan(
    label: &str,
    plan: &Plan,
    server: &Server,
    dir: &Path,
    keep_logs: bool,
) -> Result<bool> {
    files::delete(dir)?;
    fs::create_dir_all(dir)?;
    fs::write(dir.join("plan.json"), serde_json::to_vec_pretty(plan)?)?;
    let began = Instant::now();
    let outcome = sandbox::run_disasters(plan, server, dir)?;
    let seconds = began.elapsed().as_secs();
    match &outcome {
        Ok(it) => println!(
            "{label}: passed in {seconds} s ({} applies killed, {} stops for a choice, {} recoveries with losses)",
            it.kills, it.choices, it.lossy
        ),
        Err(violation) => println!(
            "{label}: FAILED {violation}\nThe plan and the logs are in {}",
            dir.display()
        ),
    }
    if outcome.is_ok() && !keep_logs {
        files::delete(dir)?;
    }
    Ok(outcome.is_ok())
}
