//! The results of a run, and the cases in which no implementation can do better.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What went wrong. Runs are compared by symptom, because the details depend on timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Symptom {
    /// A response lacks a write of its history, or has one of another history.
    Contradiction,
    /// Usually the first sign of a contradiction, which then replaces it.
    WrongRevision,
    /// A watch stayed open without delivering an acknowledged write.
    WatchStalled,
    /// A response has a key or a value that no client wrote.
    CorruptValue,
    ForgedValue,
    /// An intact member exchanged a correct value for a forged one.
    ForgerySpread,
    WrongMembership,
    RestoreLost,
    LastCopyDeleted,
    LeaseEndedEarly,
    LeaseNeverEnded,
    Unavailable,
    NoFatalMessage,
    /// The server panicked, or ended on a signal that the drill did not send.
    Crash,
    AdviceFailed,
    /// Memory, descriptors or disk use grew during a soak.
    Leak,
    /// A learner that is cut off still looks current to its clients.
    StaleLearner,
    PromotionFailed,
    /// Leadership keeps changing, or stays with a voter that does not have the highest priority.
    LeaderUnsettled,
    /// The cluster version does not follow the versions of its members.
    UpgradeStalled,
    /// Two servers respond differently to one request.
    ResponseDiffers,
    /// Two servers hold different data after the same requests.
    StateDiffers,
    /// A member that a restore left out runs beside the restored cluster.
    OldMemberRuns,
    /// `varveutl verify` rejects intact files, or accepts files that the server rejects.
    VerifyDisagrees,
    /// A member serves alone, although the rest of its cluster serves and can reach it.
    SecondCluster,
    /// A maintenance call succeeds without its effect, or fails in a healthy cluster.
    MaintenanceFailed,
    /// A member whose database has free pages stops accepting writes on a full disk.
    FullDiskOutage,
    /// A member raises NOSPACE although its clients compact in time.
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

/// A situation in which a check can fail through no fault of the server. `README.md` gives the reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Case {
    /// Applies only if the server is etcd.
    EtcdTrustsDatabase,
    SoleRollback,
    /// Precedes the cases that lead to it, because a finding gets the first case that explains it.
    LostQuorum,
    TornLog,
    TornDatabase,
    SharedIdentity,
    LostLog,
    LostDatabase,
    NoIntactQuorum,
    Forgery,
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
            Self::SoleRollback => {
                matches!(symptom, Contradiction | WrongRevision | LeaseEndedEarly)
            }
            Self::LostQuorum | Self::TornDatabase | Self::LostDatabase | Self::NoIntactQuorum => {
                symptom == Unavailable
            }
            Self::Forgery => symptom == ForgedValue,
            Self::FullDisk => symptom == Symptom::FullDiskOutage,
        }
    }

    /// Whether it counts against the server if etcd does not show the symptom.
    pub(crate) fn applies_to_etcd(self) -> bool {
        !matches!(
            self,
            Self::TornLog | Self::TornDatabase | Self::SoleRollback | Self::LostQuorum
        )
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    /// The number of the check in `README.md`.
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
