//! Three disasters in a row, each recovered with the commands that `varve recover` prints. See `README.md`.

mod archive;
mod checks;
mod cluster;
mod contents;
mod ledger;
mod old_commands;
mod operator;
mod plan;
mod stage;

use std::fmt;
use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use self::checks::Watches;
use self::cluster::{Cluster, MEMBERS};
use self::ledger::Ledger;
use self::operator::{Operator, Tally};
pub(crate) use self::plan::Plan;
use self::plan::{Disaster, Fate};
use crate::files;
use crate::programs::Server;

/// The requirement that a run has violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Check {
    /// The result is a prefix of the ledger, plus requests with unknown outcomes, and equals what the plan said.
    Prefix,
    /// No restore or promotion of a source recovers more acknowledged changes.
    MostData,
    /// No revision repeats, and a watch that spans the disaster gets every later write or is canceled.
    Revisions,
    /// At most one cluster acknowledges writes.
    OneCluster,
    /// The archive verifies without `--timeline`.
    Archive,
    /// No source is changed or deleted.
    Sources,
    /// The printed commands succeed, and lead to a cluster that serves.
    Procedure,
}

/// Any other error means that the drill could not carry out its plan.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Violation {
    check: Check,
    text: String,
}

impl Check {
    fn violated(self, text: impl fmt::Display) -> anyhow::Error {
        let text = text.to_string();
        anyhow::Error::new(Violation { check: self, text })
    }

    fn require(self, holds: bool, text: impl fmt::Display) -> Result<()> {
        holds.then_some(()).ok_or_else(|| self.violated(text))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.check, self.text)
    }
}

impl std::error::Error for Violation {}

pub(crate) type Outcome = Result<Tally, Violation>;

/// Must run in separate namespaces, which also clean up after it.
pub(crate) fn run(plan: &Plan, server: &Server, dir: &Path) -> Result<Outcome> {
    let layers = dir.join("layers");
    let result = Cluster::create(plan, server, dir, &layers).and_then(|it| run_plan(plan, it));
    files::delete(&layers)?;
    match result {
        Ok(tally) => Ok(Ok(tally)),
        Err(error) => error.downcast().map(Err),
    }
}

fn run_plan(plan: &Plan, mut cluster: Cluster) -> Result<Tally> {
    MEMBERS.into_iter().try_for_each(|at| cluster.start(at))?;
    cluster.await_service(&MEMBERS)?;
    let mut ledger = Ledger::create(cluster.api(0), plan.seed)?;
    let mut tally = Tally::default();
    for (number, disaster) in (1..).zip(&plan.disasters) {
        println!("Disaster {number}: {disaster:?}");
        let mut operator = Operator::new(plan.bug, disaster, &mut tally);
        ledger = survive(&mut cluster, ledger, disaster, &mut operator)?;
    }
    Ok(tally)
}

/// Returns the ledger of the recovered cluster.
fn survive(
    cluster: &mut Cluster,
    mut ledger: Ledger,
    disaster: &Disaster,
    operator: &mut Operator<'_>,
) -> Result<Ledger> {
    let sources = stage::stage(cluster, &mut ledger, disaster)?;
    let recovery = operator.recover(cluster, &sources)?;
    archive::make_readable(cluster)?;

    cluster.start_recovered(recovery.member)?;
    for at in disaster.members(|fate| fate != Fate::Returning) {
        if at != recovery.member {
            operator.join(cluster, at)?;
        }
    }
    // A machine that returns starts its member before the operator gets to it.
    MEMBERS.into_iter().try_for_each(|at| cluster.start(at))?;
    let returning = disaster.members(|fate| fate == Fate::Returning);
    if !returning.is_empty() {
        checks::one_cluster(cluster)?;
        cluster.kill(&returning)?;
        cluster.start_recovered(recovery.member)?;
        returning
            .into_iter()
            .try_for_each(|at| operator.join(cluster, at))?;
        MEMBERS.into_iter().try_for_each(|at| cluster.start(at))?;
    }
    let served = cluster.await_service(&MEMBERS)?;

    let (kept, mut next) = checks::result(cluster, &ledger, &recovery, &served)?;
    operator.tally.lossy += u32::from(kept < ledger.changes());
    operator.tally.comparisons +=
        old_commands::compare(cluster, &ledger, &sources, &recovery, kept)?;
    let watches = Watches::open(cluster, &ledger, &next);
    next.write(cluster.api(recovery.member), 3)?;
    watches.check(&next)?;
    archive::verify(cluster, &next)?;
    Ok(next)
}
