//! How a plan is run, by itself or drawn from a seed.

use varve_server::stepped::Seeded;

use super::fault_bugs::FaultBug;
use super::plan::{Action, Plan, Timed};
use super::report::{Failure, Outcome, Stats};
use super::world::World;
use crate::check::Violation;
use crate::net::Weather;
use crate::schedule::{self, Schedule};

impl Schedule for Plan {
    type Action = Timed;
    type Bugs = Seeded;
    type Stats = Stats;

    fn carry_out(&self, bugs: Seeded, lines: usize) -> Outcome {
        World::new(self, bugs, lines).run()
    }

    fn actions(&mut self) -> &mut Vec<Timed> {
        &mut self.actions
    }

    fn weather(&mut self) -> &mut Weather {
        &mut self.settings.weather
    }

    fn with_crash_moved(&self) -> Vec<Self> {
        let crashes = self
            .actions
            .iter()
            .rposition(|timed| matches!(timed.action, Action::Crash { ops, .. } if ops > 0));
        let moved = |by: i64| {
            let mut plan = self.clone();
            let Action::Crash { ops, .. } = &mut plan.actions.get_mut(crashes?)?.action else {
                return None;
            };
            *ops = ops.checked_add_signed(by).filter(|ops| *ops > 0)?;
            Some(plan)
        };
        [-1, 1, -2, 2, -3, 3]
            .into_iter()
            .filter_map(moved)
            .collect()
    }
}

/// Draws and carries out the plan of a seed.
///
/// # Errors
/// The violation that it led to; [`explain`] tells more.
pub fn run_seed(seed: u64, seeded: Seeded) -> Result<Outcome, Violation> {
    schedule::judge(&Plan::draw(seed), seeded)
}

/// Like [`run_seed`], with a bug in the handling of faults.
///
/// # Errors
/// The violation that it led to.
pub fn run_seed_with(
    seed: u64,
    seeded: Seeded,
    bug: Option<FaultBug>,
) -> Result<Outcome, Violation> {
    schedule::judge(
        &Plan {
            bug,
            ..Plan::draw(seed)
        },
        seeded,
    )
}

/// Shrinks the plan of a failing seed, trying so many shorter ones, and keeps so many lines of its trace.
/// `None` if the seed does not fail.
pub fn explain(seed: u64, seeded: Seeded, tries: usize, lines: usize) -> Option<Failure> {
    schedule::explain(Plan::draw(seed), seeded, tries, lines)
}
