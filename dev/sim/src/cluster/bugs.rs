//! All seeded bugs of whole servers, and how each is switched on.
use clap::ValueEnum as _;
use varve_archive::SeededBug as ArchiveBug;
use varve_server::stepped::{EngineBug, RecoveryBug, Seeded, SeededBug};

use super::{FaultBug, Plan};

/// A seeded bug, by the code that has it.
#[derive(Clone, Copy, Debug)]
pub enum Bug {
    /// In the state machine, an engine or a handler.
    State(SeededBug),
    /// In recovery or a background task.
    Server(RecoveryBug),
    /// In the archiver or a restore.
    Archive(ArchiveBug),
    /// Injected by the simulator.
    Fault(FaultBug),
}

impl Bug {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        let state = [
            SeededBug::IndexApart,
            SeededBug::SnapshotBeforeCommit,
            SeededBug::LogReleasedEarly,
            SeededBug::RevokedByOldLeader,
            SeededBug::AnsweredBeforeCommit,
            SeededBug::ForgottenDowngrade,
            SeededBug::PermittedWhenProposed,
            SeededBug::SnapshotWithoutV2Keys,
            SeededBug::Engine(EngineBug::RemovedEarly),
            SeededBug::Engine(EngineBug::DeadEarly),
            SeededBug::Engine(EngineBug::RevivedByRewrite),
        ];
        let archive = [
            ArchiveBug::ClusterIdIgnoresPoint,
            ArchiveBug::UnconfirmedHeartbeat,
            ArchiveBug::IndexIdentifiesEntry,
        ];
        let server = RecoveryBug::value_variants()
            .iter()
            .copied()
            .map(Self::Server);
        let faults = FaultBug::value_variants().iter().copied().map(Self::Fault);
        state
            .map(Self::State)
            .into_iter()
            .chain(server)
            .chain(archive.map(Self::Archive))
            .chain(faults)
    }

    /// Finds a bug by the name of its variant.
    ///
    /// # Errors
    /// The list of all bugs.
    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::all().find(|bug| format!("{bug:?}").contains(&format!("({name})")));
        found.ok_or_else(|| format!("expected one of {:?}", Self::all().collect::<Vec<_>>()))
    }

    /// Calls `run` with a plan and with the bug switched on.
    pub fn enabled_in<T>(self, plan: Plan, run: impl FnOnce(Plan, Seeded) -> T) -> T {
        match self {
            Self::State(bug) => run(plan, Seeded::one(bug)),
            Self::Server(bug) => bug.enabled_during(|| run(plan, Seeded::default())),
            Self::Archive(bug) => bug.enabled_during(|| run(plan, Seeded::default())),
            Self::Fault(bug) => {
                let plan = Plan {
                    bug: Some(bug),
                    ..plan
                };
                if bug == FaultBug::VoteAfterLogLoss {
                    // Such a member would otherwise abstain.
                    return Self::Server(RecoveryBug::EmptyMemberVotes).enabled_in(plan, run);
                }
                run(plan, Seeded::default())
            }
        }
    }
}
