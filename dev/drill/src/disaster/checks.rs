//! Compares a recovered cluster with the ledger and with the printed plan.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use varve_testkit::try_wait_for;

use super::Check;
use super::cluster::{Cluster, DEADLINE, MEMBERS, NAMES};
use super::ledger::{Ledger, State};
use super::operator::Recovery;
use crate::api::number;

/// Long enough for old members to elect a leader.
const COEXISTENCE: Duration = Duration::from_secs(3);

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

/// `served` has a response header from each member. Returns the number of recovered changes, and the new ledger.
pub(super) fn result(
    cluster: &Cluster,
    ledger: &Ledger,
    recovery: &Recovery,
    served: &[Value],
) -> Result<(usize, Ledger)> {
    let state = State::read(cluster.api(recovery.member))?;
    for (at, header) in served.iter().enumerate() {
        let (name, id, revision) = (
            NAMES[at],
            number(&header["cluster_id"]),
            number(&header["revision"]),
        );
        Check::OneCluster.require(
            id == recovery.cluster_id,
            format!("{name} is in cluster {id:x}: {recovery:x?}"),
        )?;
        Check::Prefix.require(
            revision == recovery.revision,
            format!("{name} is at revision {revision}: {recovery:?}"),
        )?;
        let own = State::read(cluster.api(at))?;
        Check::Prefix.require(
            own == state,
            format!("{name} has {own:?}, and not {state:?}"),
        )?;
    }
    let explained = ledger.explain(&state);
    let (kept, unknown) = explained
        .ok_or_else(|| Check::Prefix.violated(format!("the cluster never had {state:?}")))?;
    println!(
        "recovered {kept} of {} changes, and {unknown} uncommitted puts",
        ledger.changes()
    );
    // The entry of a change is after the position of the one before, and not after its own.
    let is_too_few = ledger
        .entries
        .get(kept + 1)
        .is_some_and(|next| next.position <= recovery.end);
    let is_too_many = ledger.entries[..kept]
        .last()
        .is_some_and(|previous| recovery.end <= previous.position);
    let last = &ledger.entries[kept];
    Check::Prefix.require(
        !is_too_few && !is_too_many && last.revision + unknown == recovery.old_revision,
        format!(
            "the result is {:?} at revision {}, plus {unknown} puts: {recovery:?}",
            last.position, last.revision
        ),
    )?;
    let seen = ledger.last().revision;
    Check::Revisions.require(
        recovery.revision > seen,
        format!(
            "the cluster continues at revision {}, but clients have seen {seen}",
            recovery.revision
        ),
    )?;
    Ok((kept, ledger.successor(cluster.api(recovery.member), state)?))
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
