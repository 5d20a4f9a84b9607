//! Which result of a restore a member continues with: a pure function of what its peers report.
//!
//! # Invariants
//!
//! 1. **A member adopts a lower revision only from a cluster that has a quorum and has never seen it start.** A leftover
//!    of an earlier attempt has a lower revision and no quorum, so it cannot undo a repeated restore.
//! 2. **At most one result ever has a leader.** An election leaves a quorum that has voted. Such a member leaves only if
//!    so many peers have a higher revision that its own result cannot have had that quorum.
//! 3. **If all members can reach each other, some result gets a quorum**, and the others then follow its leader.
//! 4. **A member never moves to an unserved result while a peer has served.** That peer may have acknowledged writes, or
//!    be a leftover. If its revision is lower, only the operator can tell, so the member waits.
//!
//! `tests` checks them in every state of up to five members.
use varve_state::evidence::Adoption;

use crate::seeded::RecoveryBug;

/// What distinguishes the results of one restore. The later one is the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outcome {
    pub(super) revision: i64,
    pub(super) cluster_id: u64,
}

impl Outcome {
    pub(super) fn replacing(self, own: Self) -> Adoption {
        Adoption {
            cluster_id: self.cluster_id,
            revision: self.revision,
            old_revision: own.revision,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    /// It is silent, empty or unrelated.
    Absent,
    /// It has this member's cluster ID.
    Same,
    /// It has another result of this member's restore.
    Other(Outcome, Stage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// It has no entry from a leader.
    Unserved,
    /// It has such entries and no quorum now, and may have seen this member start.
    Served,
    /// It has such entries and no quorum now, and has never seen this member start.
    Leaderless,
    /// A quorum has just confirmed that it has never seen this member start.
    Serving,
}

/// Returns the result to adopt instead of `own`. `peers` has all other voters.
pub(super) fn choose(own: Outcome, has_voted: bool, peers: &[Peer]) -> Option<Outcome> {
    let others = || {
        peers.iter().filter_map(|peer| match peer {
            Peer::Other(outcome, stage) => Some((*outcome, *stage)),
            _ => None,
        })
    };
    if let Some((serving, _)) = others().find(|(_, stage)| *stage == Stage::Serving) {
        return Some(serving);
    }
    let served = others().filter(|(_, stage)| *stage != Stage::Unserved);
    if let Some((latest, stage)) = served.max() {
        let is_later = latest > own || RecoveryBug::LeftoverAdopted.is_enabled();
        return (stage == Stage::Leaderless && is_later).then_some(latest);
    }
    let voters = peers.len() + 1;
    let quorum = voters / 2 + 1;
    if peers.iter().filter(|peer| **peer == Peer::Same).count() + 1 >= quorum {
        return None;
    }
    let later = || others().filter(|(outcome, _)| *outcome > own);
    if has_voted && voters - later().count() >= quorum {
        return None;
    }
    later().map(|(outcome, _)| outcome).max()
}

#[cfg(test)]
mod tests;
