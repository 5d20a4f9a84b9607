//! The results of a run, and the cases in which no implementation can do better.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What went wrong. Runs are compared by symptom, because the details depend on timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Symptom {
    /// Check 1: A read lacks an acknowledged write, has one of another history, or has a key twice or out of order. A
    /// watch skips a revision, or repeats or invents an event.
    ///
    /// Check 2 also reports it if a restored member serves data from after the snapshot.
    Contradiction,
    /// Check 1: A write has two revisions, or two writes have the same one. This is usually the first sign of a
    /// contradiction, which then replaces it.
    WrongRevision,
    /// Check 1: An open watch does not reach a write that its member acknowledged 15 s ago.
    WatchStalled,
    /// Check 1: A response has a key or a value that no client wrote.
    CorruptValue,
    /// Check 1: The same for a value that was changed before its checksum was computed.
    ForgedValue,
    /// Check 1: An intact member replaced its correct value with another member's wrong one.
    ForgerySpread,
    /// Check 1: A voter still serves its forged value a minute after it could compare itself with all others, which are
    /// intact. Or it reports that it is outvoted, but is ready or serves a read or a snapshot.
    OutvotedServes,
    /// Check 1: The members are not those that the operator configured, or two have one address.
    WrongMembership,
    /// Check 2: A restored member serves without the restored keys.
    RestoreLost,
    /// Check 3: An acknowledged value was in an undamaged file, and is now neither served nor in any file. A
    /// quarantined file counts as a copy. If `lsm` has compressed blocks, the check waits until a member serves.
    LastCopyDeleted,
    /// Check 4: A lease's key disappeared before the TTL of its last grant or renewal had passed. A restore or a forced
    /// start must keep the leases in its data.
    LeaseEndedEarly,
    /// Check 4: A lease's key is served after its revocation, or 30 s after the last renewal at the end of the plan.
    LeaseNeverEnded,
    /// Check 5: The cluster is new, or all faults have ended and a quorum has its data or responds in spite of damage.
    /// One of those members still fails a put, range, watch, lease or member list request, even when restarted. Corrupt
    /// auxiliary files are no excuse, but a corruption alarm after a forged value is.
    ///
    /// It is also reported if a quorum serves, and another voter neither serves nor exits, even after the server's
    /// delay between two replacements, or if there is no intact quorum and no voter serves, even after a repair.
    Unavailable,
    /// Check 5: The server exited without a fatal record, and was not removed from its cluster.
    NoFatalMessage,
    /// Check 5: The server panicked, or ended on a signal that the drill did not send, also during shutdown. SIGBUS
    /// from a damaged file is accepted if a restart helps.
    Crash,
    /// Check 5: A member does not serve after the operator's remedy, or there is no remedy.
    ///
    /// The drill restarts a member that has exited or waits for its peers, and applies the first remedy that its
    /// message names (`exec/remedy.rs`). It only logs advice that it cannot follow: a salvage, or a restore of a
    /// cluster that has no snapshot. A member that has started and lacks a quorum, or has a corruption alarm, needs no
    /// advice. If a cluster stays down until a remedy other than `varveutl repair` or moving files aside, that remains
    /// an `Unavailable` finding. The exception is a cluster that has never had a write: `--auto-rejoin` asks its
    /// members to wait for each other, so the drill may start them once without it.
    AdviceFailed,
    /// Check 7: Memory, descriptors or disk use grew during a soak.
    Leak,
    /// Check 8: 15 s after a serving learner was cut off, it passes `/readyz` or has an open require-leader watch.
    StaleLearner,
    /// Check 8: `varve recover --alone --use` rejects an intact learner.
    PromotionFailed,
    /// Check 9: All voters serve, but in two minutes, none with the highest priority leads for 12 s in one term.
    LeaderUnsettled,
    /// Check 11: A minute after a rolling upgrade of a healthy cluster, a member does not report the new cluster
    /// version.
    UpgradeStalled,
    /// Check 10: Servers differ in a response or a watch event after the same generated requests. `Crash` and
    /// `Unavailable` apply to etcd members too in this check.
    ResponseDiffers,
    /// Check 10: Servers hold different data after the same generated requests.
    StateDiffers,
    /// Check 12: A restore with the same token left out one member, which then returns and does not exit with advice.
    /// `SharedIdentity` is no excuse.
    OldMemberRuns,
    /// Check 13: `varveutl verify` accepts the files of a member that has just exited because of them, or rejects those
    /// of an intact member. The latter is checked before every third start.
    VerifyDisagrees,
    /// Check 14: In `LoseFounder` or `ForceRestore`, the member serves as a cluster of one for 15 s while the others
    /// serve too. No listed case is an excuse.
    SecondCluster,
    /// Check 15: A call succeeds without its effect: a compacted revision is served, a compacted and defragmented
    /// database exceeds 2 MiB, a leadership transfer causes no election, or puts do not follow an alarm. In a scenario,
    /// a defragmentation must also succeed.
    MaintenanceFailed,
    /// Check 16: A member whose database has free pages stops accepting writes in the `FullDisk` scenario.
    FullDiskOutage,
    /// Check 16: A member raises NOSPACE in `HungArchive`, although its clients compact in time.
    QuotaExceeded,
}

impl Symptom {
    pub(crate) fn resembles(self, other: Self) -> bool {
        self.implies(other) || other.implies(self)
    }

    /// Whether a run with this symptom counts as a run with `other`. A member on the wrong history has several
    /// symptoms, and timing decides which is noticed first.
    pub(crate) fn implies(self, other: Self) -> bool {
        let is_divergence = |symptom| {
            matches!(
                symptom,
                Self::Contradiction | Self::WrongRevision | Self::WrongMembership
            )
        };
        self == other
            || (is_divergence(self) || self == Self::RestoreLost)
                && (is_divergence(other) || other == Self::LastCopyDeleted)
    }
}

/// A situation in which a check can fail through no fault of the server. [`Case::explains`] lists its symptoms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Case {
    /// Applies only if the server is etcd, which has no checksums in its database and starts without a lost one.
    EtcdTrustsDatabase,
    /// The only member of a cluster was rolled back to an older copy. The operator has discarded the later writes, so
    /// any server that starts lacks them.
    SoleRollback,
    /// Of three or more voters, so many refuse to vote, with lost WAL entries or an empty log, that the rest are no quorum. A
    /// shortened WAL counts only while another voter has a complete one. A write that only those voters acknowledged is
    /// in no remaining log, and nothing shows whether there is one. etcd lets them vote, and then loses such a write.
    ///
    /// It precedes the cases that lead to it, because a finding gets the first case that explains it.
    LostQuorum,
    /// Every voter's database is lost or corrupt after a forced start that bumped the revision. No entry has the bump, so
    /// the WAL cannot rebuild the database. etcd does not bump, and replays a WAL that has the beginning of the log.
    BumpedLog,
    /// As `LostLog`, after random WAL damage or a cut after SIGKILL, while the other members are not an intact quorum.
    /// Damage at the end of a WAL looks like a write that a crash interrupted.
    TornLog,
    /// As `NoIntactQuorum`, after a random bit flip or a partial truncation in a database.
    TornDatabase,
    /// Two histories with one token run at the same time and can reach each other. Their cluster IDs, member IDs,
    /// indexes and terms can coincide, and Raft compares nothing else. An empty member can join either.
    SharedIdentity,
    /// A member's WAL was wiped, not mounted, rolled back or cut short. The member looks like one that is new or
    /// behind. If no reachable member remembers more, nothing shows the loss.
    LostLog,
    /// As `LostLog`, for one wiped voter of an otherwise unharmed cluster. It abstains, so no write may be lost.
    WipedVoter,
    /// A database or a `.snap` file is lost. The WAL may start after the lost state.
    LostDatabase,
    /// No quorum has an intact WAL and database, and no voter serves. The remaining files may not have all the data.
    NoIntactQuorum,
    /// A value was changed before its checksum was computed. The member has nothing to compare it with until it
    /// contacts its peers.
    Forgery,
    /// A member's volumes are full. A write may need a new file or a larger one.
    FullDisk,
}

impl Case {
    pub(crate) fn explains(self, symptom: Symptom) -> bool {
        use Symptom::{
            AdviceFailed, Contradiction, ForgedValue, LastCopyDeleted, LeaseEndedEarly,
            LeaseNeverEnded, RestoreLost, Unavailable, WatchStalled, WrongMembership,
            WrongRevision,
        };
        match self {
            Self::EtcdTrustsDatabase => true,
            // A lost log does not keep a server from naming a remedy.
            _ if symptom == AdviceFailed => self == Self::SharedIdentity,
            Self::TornLog | Self::SharedIdentity | Self::LostLog => matches!(
                symptom,
                Contradiction
                    | WrongRevision
                    | WrongMembership
                    | RestoreLost
                    | LastCopyDeleted
                    | WatchStalled
                    | LeaseEndedEarly
                    | LeaseNeverEnded
                    | Unavailable
            ),
            Self::WipedVoter => symptom != Contradiction && Self::LostLog.explains(symptom),
            Self::SoleRollback => {
                matches!(symptom, Contradiction | WrongRevision | LeaseEndedEarly)
            }
            Self::LostQuorum
            | Self::BumpedLog
            | Self::TornDatabase
            | Self::LostDatabase
            | Self::NoIntactQuorum => symptom == Unavailable,
            Self::Forgery => symptom == ForgedValue,
            Self::FullDisk => symptom == Symptom::FullDiskOutage,
        }
    }

    /// Whether it counts against the server if etcd does not show the symptom.
    pub(crate) fn applies_to_etcd(self) -> bool {
        !matches!(
            self,
            Self::TornLog
                | Self::TornDatabase
                | Self::SoleRollback
                | Self::LostQuorum
                | Self::BumpedLog
        )
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    /// The number of the check, as in the documentation of [`Symptom`].
    pub(crate) check: u8,
    pub(crate) symptom: Symptom,
    pub(crate) step: usize,
    pub(crate) history: usize,
    pub(crate) case: Option<Case>,
    pub(crate) text: String,
}

/// The result of running a plan once.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) findings: Vec<Finding>,
    /// The actions that were not carried out, by step and position in that step.
    pub(crate) skipped: BTreeSet<(usize, usize)>,
    /// Whether all members served in the end without the operator's help.
    pub(crate) all_served: bool,
}

impl Outcome {
    /// The first finding that no listed case explains.
    pub(crate) fn unexplained(&self) -> Option<&Finding> {
        self.findings.iter().find(|found| found.case.is_none())
    }

    /// Whether the run found nothing, and carried out none of its steps in full.
    pub(crate) fn is_vacuous(&self, steps: usize) -> bool {
        steps > 0
            && self.findings.is_empty()
            && (1..=steps).all(|step| self.skipped.iter().any(|(at, _)| *at == step))
    }

    pub(crate) fn shows(&self, symptom: Symptom) -> bool {
        self.findings
            .iter()
            .any(|found| found.symptom.implies(symptom))
    }
}
