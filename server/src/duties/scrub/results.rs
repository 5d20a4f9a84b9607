//! The last comparison result for each voter, and the metrics that report it.
use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::duties::comparison::other_voters;
use crate::member::core::Core;
use crate::runtime::unix_ms;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Method {
    /// Varve's digest of the whole state.
    Digest,
    /// etcd's hash of the keys.
    HashKv,
}

/// The result of one comparison, with its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Match(i64),
    Mismatch(i64),
}

#[derive(Default)]
struct Peers {
    known: BTreeSet<u64>,
    compared: BTreeSet<(u64, Method)>,
    differing: BTreeSet<u64>,
}

pub(super) struct Results<'a> {
    core: &'a Core,
    peers: Mutex<Peers>,
}

impl<'a> Results<'a> {
    pub(super) fn new(core: &'a Core) -> Self {
        Self {
            core,
            peers: Mutex::default(),
        }
    }

    /// The last revision at which the voter matched, or 0. The first call creates its series.
    pub(super) fn last_match(&self, id: u64) -> i64 {
        let (faults, label) = (self.core.metrics().faults(), format!("{id:x}"));
        faults.matched_time.with_label_values(&[&label]);
        faults.matched_revision.with_label_values(&[&label]).get()
    }

    /// A voter without an outcome counts as uncompared, and keeps its last result.
    pub(super) fn record(&self, id: u64, method: Method, outcome: Option<Outcome>) {
        let (faults, label) = (self.core.metrics().faults(), format!("{id:x}"));
        let mut peers = self.peers.lock();
        peers.known.insert(id);
        let Some(outcome) = outcome else {
            peers.compared.remove(&(id, method));
            return;
        };
        peers.compared.insert((id, method));
        let last_match = self.last_match(id);
        match outcome {
            Outcome::Match(revision) => {
                peers.differing.remove(&id);
                let now = varve_telemetry::saturating(unix_ms() / 1000);
                faults.matched_time.with_label_values(&[&label]).set(now);
                faults
                    .matched_revision
                    .with_label_values(&[&label])
                    .set(revision.max(last_match));
            }
            Outcome::Mismatch(revision) => {
                peers.differing.insert(id);
                faults
                    .mismatched_revision
                    .with_label_values(&[&label])
                    .set(revision);
            }
        }
    }

    /// The voters whose data differed when they were last compared.
    pub(super) fn differing(&self) -> BTreeSet<u64> {
        self.peers.lock().differing.clone()
    }

    /// Whether the last published results have a match with each voter.
    pub(super) fn all_match(&self) -> bool {
        let faults = self.core.metrics().faults();
        faults.uncompared_peers.get() == 0 && faults.hash_mismatch.get() == 0
    }

    /// Forgets removed members, and updates the gauges that cover all voters.
    pub(super) fn publish(&self) {
        let faults = self.core.metrics().faults();
        let voters: BTreeSet<_> = other_voters(self.core, None)
            .iter()
            .map(|voter| voter.id)
            .collect();
        let mut peers = self.peers.lock();
        for id in peers.known.difference(&voters) {
            for series in [
                &faults.matched_revision,
                &faults.matched_time,
                &faults.mismatched_revision,
            ] {
                // A member that was never compared has no series.
                drop(series.remove_label_values(&[&format!("{id:x}")]));
            }
        }
        peers.known.retain(|id| voters.contains(id));
        peers.differing.retain(|id| voters.contains(id));
        peers.compared.retain(|(id, _)| voters.contains(id));
        let compared: BTreeSet<_> = peers.compared.iter().map(|(id, _)| *id).collect();
        faults
            .uncompared_peers
            .set(i64::try_from(voters.len() - compared.len()).unwrap_or(i64::MAX));
        faults
            .hash_mismatch
            .set(i64::from(!peers.differing.is_empty()));
    }
}
