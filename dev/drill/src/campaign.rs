//! Runs many plans concurrently, and shortens and reports those that fail.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use crate::finding::{Finding, Outcome};
use crate::judge::{Evidence, Runner, Verdict, judge};
use crate::plan::Plan;
use crate::programs::Programs;
use crate::shrink::shrink;
use crate::{files, report, sandbox};

#[derive(Debug)]
pub(crate) struct Campaign {
    pub(crate) programs: Programs,
    pub(crate) output: PathBuf,
    pub(crate) jobs: usize,
    pub(crate) time_limit: Option<Duration>,
    pub(crate) shrink: bool,
    /// The plans were saved or written by a person, so one that has no effect is an error.
    pub(crate) is_replay: bool,
    pub(crate) keep_logs: bool,
    pub(crate) began: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    /// Plans that the drill could not carry out.
    pub(crate) errors: usize,
}

impl Totals {
    /// Runs `jobs` plans at a time. `try_plan` returns whether the plan passed.
    pub(crate) fn of<P>(
        plans: impl Iterator<Item = (String, P)> + Send,
        jobs: usize,
        try_plan: impl Fn(&str, P) -> Result<bool> + Sync,
    ) -> Self {
        let (plans, totals) = (Mutex::new(plans), Mutex::new(Self::default()));
        let next = || plans.lock().next();
        thread::scope(|scope| {
            for _ in 0..jobs {
                scope.spawn(|| {
                    while let Some((label, plan)) = next() {
                        match try_plan(&label, plan) {
                            Ok(true) => totals.lock().passed += 1,
                            Ok(false) => totals.lock().failed += 1,
                            Err(error) => {
                                println!("{label}: ERROR: {error:#}");
                                totals.lock().errors += 1;
                            }
                        }
                    }
                });
            }
        });
        totals.into_inner()
    }
}

impl Campaign {
    /// Runs plans, each with a label that is usable as a directory name.
    pub(crate) fn run(&self, plans: impl Iterator<Item = (String, Plan)> + Send) -> Totals {
        let plans = plans.take_while(|_| self.has_time());
        Totals::of(plans, self.jobs, |label, plan| self.try_plan(label, plan))
    }

    fn has_time(&self) -> bool {
        self.time_limit
            .is_none_or(|limit| self.began.elapsed() < limit)
    }

    /// Returns whether the plan passed.
    fn try_plan(&self, label: &str, mut plan: Plan) -> Result<bool> {
        let (dir, began) = (self.output.join(label), Instant::now());
        files::delete(&dir)?;
        let mut runner = Sandboxed {
            programs: &self.programs,
            dir: &dir,
            deadline: self
                .time_limit
                .and_then(|limit| self.began.checked_add(limit)),
            runs: 0,
            is_replay: self.is_replay,
        };
        let verdict = judge(&mut runner, &plan, Evidence::FailureRates, None)?;
        println!(
            "{}",
            report::summary(label, &verdict, began.elapsed(), self.began.elapsed())
        );
        let Verdict::Failed(finding) = verdict else {
            if !self.keep_logs {
                files::delete(&dir)?;
            }
            return Ok(true);
        };
        plan.steps.truncate(finding.step);
        let mut failure = (save(&plan, &dir.join("plan.json"))?, plan, finding);
        if self.shrink
            && failure.1.soak_time().is_zero()
            && let Some((plan, finding)) = self.shorten(&mut runner, &failure.1, &failure.2)
        {
            failure = (save(&plan, &dir.join("shortened.json"))?, plan, finding);
        }
        println!(
            "{}",
            report::failure(label, &failure.1, &failure.2, &failure.0)
        );
        Ok(false)
    }

    /// Returns `None` unless a shorter plan fails with the same symptom.
    fn shorten(
        &self,
        runner: &mut Sandboxed<'_>,
        plan: &Plan,
        finding: &Finding,
    ) -> Option<(Plan, Finding)> {
        let mut reproduce =
            |plan: &Plan, evidence| match judge(runner, plan, evidence, Some(finding.symptom)) {
                Ok(Verdict::Failed(again)) if again.symptom.resembles(finding.symptom) => {
                    Some(again)
                }
                _ => None,
            };

        let shorter = shrink(plan.clone(), |plan| {
            self.has_time() && reproduce(plan, Evidence::OneRun).is_some()
        });
        let finding = self
            .has_time()
            .then(|| reproduce(&shorter, Evidence::FailureRates))??;
        Some((shorter, finding))
    }
}

fn save(plan: &Plan, path: &Path) -> Result<PathBuf> {
    fs::write(path, serde_json::to_vec_pretty(plan)?)?;
    Ok(path.to_owned())
}

/// Gives each run of one plan a numbered directory.
struct Sandboxed<'a> {
    programs: &'a Programs,
    dir: &'a Path,
    deadline: Option<Instant>,
    runs: usize,
    is_replay: bool,
}

impl Sandboxed<'_> {
    fn run(&mut self, plan: &Plan, programs: &Programs, suffix: &str) -> Result<Outcome> {
        self.runs += 1;
        sandbox::run_plan(
            plan,
            programs,
            &self.dir.join(format!("{:02}-{suffix}", self.runs)),
        )
    }
}

impl Runner for Sandboxed<'_> {
    fn run_server(&mut self, plan: &Plan) -> Result<Outcome> {
        let outcome = self.run(plan, self.programs, "server")?;
        ensure!(
            !(self.is_replay && self.runs == 1 && outcome.is_vacuous(plan.steps.len())),
            "every step was skipped, at least in part; see {}",
            self.dir.display()
        );
        Ok(outcome)
    }

    fn run_etcd(&mut self, plan: &Plan) -> Result<Option<Outcome>> {
        let reference = self
            .programs
            .reference()
            .filter(|_| !self.programs.server.is_etcd);
        reference
            .map(|programs| self.run(plan, &programs, "etcd"))
            .transpose()
    }

    fn has_time(&self) -> bool {
        self.deadline
            .is_none_or(|deadline| Instant::now() < deadline)
    }
}
