//! How a plan is run, by itself or drawn from a seed.

use varve_server::stepped::Seeded;

use super::plan::{Action, ActionSet, Plan, Timed};
use super::report::{Outcome, Stats};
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
/// The violation that it led to; [`crate::explain`] tells more.
pub fn run_seed(set: ActionSet, seed: u64) -> Result<Outcome, Violation> {
    schedule::judge(&Plan::draw(set, seed), Seeded::default())
}
