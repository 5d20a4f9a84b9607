//! How a plan is run, by itself or drawn from a seed.

use super::plan::{Plan, StoreKind, Timed};
use super::report::{Failure, Outcome, Stats};
use super::world::World;
use crate::bugs::Bugs;
use crate::check::Violation;
use crate::net::Weather;
use crate::schedule::{self, Schedule};

impl Schedule for Plan {
    type Action = Timed;
    type Bugs = Bugs;
    type Stats = Stats;

    fn carry_out(&self, bugs: Bugs, lines: usize) -> Outcome {
        World::new(self, bugs, lines).run()
    }

    fn actions(&mut self) -> &mut Vec<Timed> {
        &mut self.actions
    }

    fn weather(&mut self) -> &mut Weather {
        &mut self.settings.weather
    }
}

/// Draws and carries out the plan of a seed.
///
/// # Errors
/// The violation that it led to; [`explain`] tells more.
pub fn run_seed(seed: u64, store: Option<StoreKind>, bugs: Bugs) -> Result<Outcome, Violation> {
    schedule::judge(&Plan::draw(seed, store), bugs)
}

/// Shrinks the plan of a failing seed, trying so many shorter ones, and keeps so many lines of its trace.
/// `None` if the seed does not fail.
pub fn explain(
    seed: u64,
    store: Option<StoreKind>,
    bugs: Bugs,
    tries: usize,
    lines: usize,
) -> Option<Failure> {
    schedule::explain(Plan::draw(seed, store), bugs, tries, lines)
}
