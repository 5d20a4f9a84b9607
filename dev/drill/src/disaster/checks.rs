//! Compares a recovered cluster with the ledger and with the printed plan.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use varve_testkit::try_wait_for;

use super::Check;
use super::cluster::{Cluster, DEADLINE, MEMBERS};
use super::ledger::{Ledger, Position, State};
use crate::api::number;

/// Long enough for old members to elect a leader.
const COEXISTENCE: Duration = Duration::from_secs(3);

/// What the operator's commands have created.
#[derive(Debug)]
pub(super) struct Recovery {
    /// A member that has the data.
    pub(super) member: usize,
    /// Whether the others have to add themselves.
    pub(super) is_alone: bool,
    pub(super) expected: Expected,
    pub(super) printed: Option<Printed>,
}

#[derive(Debug)]
pub(super) enum Expected {
    /// This many of the ledger's changes, or more.
    AtLeast(usize),
    /// The state in a snapshot, which may be from an earlier cluster.
    Backup(State),
}

/// What `varve recover` has printed.
#[derive(Debug)]
pub(super) struct Printed {
    /// The end of the chosen data, unless that is a backup.
    pub(super) end: Option<Position>,
    pub(super) old_revision: u64,
    pub(super) revision: u64,
    pub(super) cluster_id: u64,
}

/// Writes to every member while old ones run beside the recovered one.
pub(super) fn one_cluster(cluster: &Cluster) -> Result<()> {
    let acknowledging = |at| {
        let header = try_wait_for(COEXISTENCE, || cluster.probe(at).ok())?;
        Some(number(&header["cluster_id"]))
    };
    let ids: BTreeSet<_> = thread::scope(|scope| {
        let probes = MEMBERS.map(|at| scope.spawn(move || acknowledging(at)));
        probes
            .into_iter()
            .filter_map(|probe| probe.join().expect("a probe does not panic"))
            .collect()
    });
    println!("clusters that acknowledge writes: {ids:x?}");
    Check::OneCluster.require(
        ids.len() <= 1,
        format!("clusters {ids:x?} acknowledge writes"),
    )
}

/// `served` has a response header from each member. Returns whether any change is lost, and the new ledger.
pub(super) fn result(
    cluster: &Cluster,
    ledger: &Ledger,
    recovery: &Recovery,
    served: &[Value],
) -> Result<(bool, Ledger)> {
    let (api, printed) = (cluster.api(recovery.member), recovery.printed.as_ref());
    let state = State::read(api)?;
    let identity = |header: &Value| (number(&header["cluster_id"]), number(&header["revision"]));
    let (cluster_id, revision) = printed.map_or_else(
        || identity(&served[recovery.member]),
        |it| (it.cluster_id, it.revision),
    );
    for (at, header) in served.iter().enumerate() {
        let (name, own) = (cluster.name(at), identity(header));
        Check::OneCluster.require(
            own.0 == cluster_id,
            format!("{name} is in cluster {:x}, not {cluster_id:x}", own.0),
        )?;
        Check::Prefix.require(
            own.1 == revision,
            format!("{name} is at revision {}, not {revision}", own.1),
        )?;
        let own = State::read(cluster.api(at))?;
        Check::Prefix.require(
            own == state,
            format!("{name} has {own:?}, and not {state:?}"),
        )?;
    }
    let is_lossy = match &recovery.expected {
        Expected::AtLeast(changes) => prefix(ledger, &state, *changes, printed)? < ledger.changes(),
        Expected::Backup(saved) => {
            Check::Prefix.require(
                state == *saved,
                format!("the cluster has {state:?}, and the backup {saved:?}"),
            )?;
            true
        }
    };
    Ok((is_lossy, ledger.successor(api, state)?))
}

/// Returns the number of changes that `state` has.
fn prefix(
    ledger: &Ledger,
    state: &State,
    at_least: usize,
    printed: Option<&Printed>,
) -> Result<usize> {
    let explained = ledger.explain(state);
    let (kept, unknown) = explained
        .ok_or_else(|| Check::Prefix.violated(format!("the cluster never had {state:?}")))?;
    println!(
        "recovered {kept} of {} changes, and {unknown} uncommitted puts",
        ledger.changes()
    );
    if let Some((printed, end)) = printed.and_then(|it| Some((it, it.end?))) {
        // The entry of a change is after the position of the one before, and not after its own.
        let is_too_few = ledger
            .entries
            .get(kept + 1)
            .is_some_and(|next| next.position <= end);
        let is_too_many = ledger.entries[..kept]
            .last()
            .is_some_and(|previous| end <= previous.position);
        let last = &ledger.entries[kept];
        Check::Prefix.require(
            !is_too_few && !is_too_many && last.revision + unknown == printed.old_revision,
            format!(
                "the result is {:?} at revision {}, plus {unknown} puts: {printed:?}",
                last.position, last.revision
            ),
        )?;
    }
    Check::MostData.require(
        kept >= at_least,
        format!("the result has {kept} changes, and a source had {at_least}"),
    )?;
    Ok(kept)
}

/// Each receives the keys and revisions of the puts, and is disconnected once its watch has ended.
#[derive(Debug)]
pub(super) struct Watches {
    /// Resumes after the old cluster's last revision.
    resumed: Receiver<(String, u64)>,
    /// Begins in the new cluster. It shows that a watch does not end for another reason, such as its login.
    fresh: Receiver<(String, u64)>,
}

impl Watches {
    pub(super) fn open(cluster: &Cluster, old: &Ledger, new: &Ledger) -> Self {
        let open = |ledger: &Ledger| {
            let (api, (sender, events)) = (cluster.members[0].api.clone(), mpsc::channel());
            let revision = ledger.last().revision + 1;
            thread::spawn(move || {
                api.watch(revision, |event, _| {
                    drop(sender.send((event.key.clone(), event.revision)));
                })
            });
            events
        };
        Self {
            resumed: open(old),
            fresh: open(new),
        }
    }

    pub(super) fn check(self, ledger: &Ledger) -> Result<()> {
        let puts = ledger.entries.iter().flat_map(|entry| &entry.state.keys);
        let puts = puts.map(|(key, (_, revision))| (key.clone(), *revision));
        let puts: BTreeSet<_> = puts
            .filter(|it| it.1 > ledger.entries[0].revision)
            .collect();
        for (events, may_end) in [(self.resumed, true), (self.fresh, false)] {
            let mut missing = puts.clone();
            while !missing.is_empty() {
                match events.recv_timeout(DEADLINE) {
                    Ok(event) => drop(missing.remove(&event)),
                    Err(RecvTimeoutError::Disconnected) if may_end => break,
                    Err(error) => {
                        return Err(Check::Revisions
                            .violated(format!("a watch lacks {missing:?}: {error}")));
                    }
                }
            }
        }
        Ok(())
    }
}
