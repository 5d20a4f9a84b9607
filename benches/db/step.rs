//! The description of a scenario and its steps, and the result of one.
use std::time::Duration;

use anyhow::Result;

use crate::client::Client;
use crate::meter::Timing;
use crate::model::Shape;
use crate::settings::Settings;
use crate::shared::database::Tuning;

/// A series of steps on one database. The first step creates it.
pub(crate) struct Scenario {
    pub(crate) shape: Shape,
    pub(crate) tuning: Tuning,
    /// How much longer than its duration a step may take under the memory limit.
    pub(crate) grace: Duration,
    pub(crate) steps: Vec<Step>,
}

/// Gets the duration of a timed step, which a fixed amount of work ignores.
pub(crate) type Workload = fn(&mut Client<'_>, Duration) -> Result<Timing>;

#[derive(Clone, Copy)]
pub(crate) enum Action {
    /// Runs directly after opening.
    Fresh(Workload),
    /// Runs after a full scan, which fills the caches.
    Warm(Workload),
    /// Like `Fresh`, and the database then stays open for the work that its timers start: for a row's duration, or for
    /// this many seconds if that is longer.
    Idle(Workload, u64),
    /// Like `Fresh`, but the process exits at once, without closing the database.
    Crash(Workload),
    /// Opens the database, gets a key and closes it, repeatedly.
    Reopen,
    /// The same with a durable overwrite before closing.
    ReopenAndPut,
    /// Opens the database and gets a key, once.
    Open,
    /// Creates a database, writes a key and closes it.
    Create,
}

/// Where the database's files are when a step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cache {
    Warm,
    Cold,
    /// Cold, and the step runs under the memory limit.
    Limited,
}

pub(crate) struct Step {
    pub(crate) name: &'static str,
    /// Empty for a step that is not a row of the results.
    pub(crate) title: String,
    /// What times, CPU and I/O are divided by.
    pub(crate) unit: &'static str,
    pub(crate) action: Action,
    pub(crate) cache: Cache,
    /// Whether later steps depend on this one.
    pub(crate) is_required: bool,
    /// Whether it runs only if a filter names it.
    pub(crate) is_opt_in: bool,
    /// The metrics that the summary shows in addition to the time.
    pub(crate) highlights: &'static [Metric],
}

impl Step {
    pub(crate) fn is_selected(&self, settings: &Settings) -> bool {
        !self.title.is_empty() && settings.selects(self.name, self.is_opt_in)
    }
}

/// Times are in microseconds, and sizes in bytes. The first four are per unit of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    Time,
    Cpu,
    Read,
    Written,
    Disk,
    Memory,
    Slowest,
    IdleDisk,
    Threads,
}

impl Metric {
    pub(crate) const ALL: [Self; 9] = [
        Self::Time,
        Self::Cpu,
        Self::Read,
        Self::Written,
        Self::Disk,
        Self::Memory,
        Self::Slowest,
        Self::IdleDisk,
        Self::Threads,
    ];
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    /// By [`Metric`], with `None` for one that this system does not report.
    pub(crate) metrics: [Option<f64>; Metric::ALL.len()],
    pub(crate) is_unsteady: bool,
}

/// The result of one step for one contender.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Measured(Sample),
    /// The kernel killed the process at the memory limit.
    OutOfMemory,
    /// Under the memory limit, the process made too little progress to finish.
    TimedOut,
    /// This machine cannot run the step, for the given reason.
    NotMeasured(String),
    /// An error or a wrong read, in this step or another of its scenario.
    Failed,
}
