//! Three disasters in a row, each followed by `varve recover`, a restore or a forced start. See `README.md`.

mod archive;
mod checks;
mod cluster;
mod contents;
mod ledger;
mod membership;
mod operator;
mod plan;
mod restore;
mod stage;

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use self::checks::{Recovery, Watches};
use self::cluster::{Cluster, MEMBERS, others};
use self::ledger::Ledger;
use self::operator::{Operator, Tally};
pub(crate) use self::plan::Plan;
use self::plan::{Bug, Disaster, Fate, Method};
use self::stage::Backup;
use crate::api::number;
use crate::files;
use crate::programs::Server;

/// The requirement that a run has violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Check {
    /// The result is a prefix of the ledger, plus requests with unknown outcomes, and equals what the plan said.
    Prefix,
    /// The result has every change that one of its sources certainly had.
    MostData,
    /// The plan lists the members that the cluster had last.
    Voters,
    /// No revision repeats, falls or reaches 10^14. A watch that spans the disaster gets every later write or is canceled.
    Revisions,
    /// At most one cluster acknowledges writes, and only a forced start keeps a cluster ID.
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
    let mut ids = vec![number(&cluster.await_service(&MEMBERS)?[0]["cluster_id"])];
    let mut ledger = Ledger::create(cluster.api(0), plan.seed)?;
    let (mut tally, mut backups) = (Tally::default(), Vec::new());
    for disaster in &plan.disasters {
        println!("Disaster {}: {disaster:?}", backups.len());
        for (at, change) in &disaster.changes {
            membership::change(&mut cluster, *at, *change)?;
        }
        backups.push(stage::back_up(&cluster, &mut ledger, backups.len())?);
        let mut operator = Operator::new(plan.bug, disaster, &mut tally);
        ledger = survive(&mut cluster, ledger, (disaster, &backups), &mut operator)?;
        let id = number(&cluster.await_service(&[0])?[0]["cluster_id"]);
        Check::OneCluster.require(
            disaster.method == Method::Force || !ids.contains(&id),
            format!("an earlier cluster also had the ID {id:x}"),
        )?;
        ids.push(id);
    }
    Ok(tally)
}

/// The last of `backups` is this disaster's. Returns the ledger of the recovered cluster.
fn survive(
    cluster: &mut Cluster,
    mut ledger: Ledger,
    (disaster, backups): (&Disaster, &[Backup]),
    operator: &mut Operator<'_>,
) -> Result<Ledger> {
    let latest = backups.len() - 1;
    let backup = backups.get(disaster.backup.unwrap_or(latest));
    let backup = backup.context("the backup is from a later disaster")?;
    let sources = stage::stage(cluster, &mut ledger, disaster, &backups[latest])?;
    let recovery = match (disaster.method, disaster.backup) {
        (Method::Recover, None) => operator.recover(cluster, &sources, &ledger)?,
        (Method::Recover, Some(_)) => operator.rewind(cluster, backup)?,
        _ => {
            let bump = operator.bug.and_then(Bug::bump);
            restore::rebuild(cluster, (&sources, backup), disaster, bump)?
        }
    };
    archive::make_readable(cluster)?;
    start(cluster, disaster, &recovery, operator)?;
    let served = cluster.await_service(&MEMBERS)?;

    let (is_lossy, mut next) = checks::result(cluster, &ledger, &recovery, &served)?;
    operator.tally.lossy += u32::from(is_lossy);
    let watches = Watches::open(cluster, &ledger, &next);
    next.write(cluster.api(recovery.member), 3)?;
    watches.check(&next)?;
    archive::verify(cluster, &next)?;
    Ok(next)
}

/// Starts all members of the new cluster.
fn start(
    cluster: &mut Cluster,
    disaster: &Disaster,
    recovery: &Recovery,
    operator: &mut Operator<'_>,
) -> Result<()> {
    let (first, follows) = (recovery.member, disaster.method == Method::Recover);
    if recovery.is_alone {
        cluster.start(first)?;
        cluster.await_member(first, "serve alone", |cluster| cluster.probe(first))?;
        for at in MEMBERS {
            membership::set_join(cluster, at)?;
        }
    } else if follows {
        cluster.start_recovered(first)?;
    }
    for at in others(first) {
        if follows && disaster.fates[at] != Fate::Returning {
            operator.join(cluster, at, first)?;
        }
    }
    // A machine that returns starts its member before the operator gets to it.
    MEMBERS.into_iter().try_for_each(|at| cluster.start(at))?;
    let returning = disaster.members(|fate| fate == Fate::Returning);
    if !returning.is_empty() {
        checks::one_cluster(cluster)?;
        cluster.kill(&returning)?;
        cluster.start_recovered(first)?;
        for at in returning {
            operator.join(cluster, at, first)?;
        }
        MEMBERS.into_iter().try_for_each(|at| cluster.start(at))?;
    }
    Ok(())
}
