//! Mistakes to be switched on, one at a time, so that it can be seen that the simulator finds them.
//!
//! They exist with feature `seeded-bugs` only. Without it [`Seeded`] is empty, and every question below
//! is answered by a constant.

/// A mistake.
#[cfg(feature = "seeded-bugs")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeededBug {
    /// The index of an entry goes into the batch after the one that holds its effect.
    IndexApart,
    /// A snapshot is sent as the database was at its last commit, under the index applied since.
    SnapshotBeforeCommit,
    /// The log is released before the state that stands for it is durable.
    LogReleasedEarly,
    /// Leases are revoked by who takes itself for the leader, in whatever term that is.
    RevokedByOldLeader,
    /// A leader answers a put when it has proposed it.
    AnsweredBeforeCommit,
    /// A leader forgets a downgrade once the cluster version is lowered.
    ForgottenDowngrade,
    /// Whoever had permission when a request was proposed has it when the request is applied.
    PermittedWhenProposed,
    /// Snapshots leave out the keys of the v2 API.
    SnapshotWithoutV2Keys,
    /// One of the engine `lsm`.
    Engine(varve_backend_lsm::SeededBug),
}

/// Which mistakes are made: one, or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seeded {
    #[cfg(feature = "seeded-bugs")]
    bug: Option<SeededBug>,
}

#[cfg(feature = "seeded-bugs")]
impl Seeded {
    /// This one.
    pub fn one(bug: SeededBug) -> Self {
        Self { bug: Some(bug) }
    }

    pub fn engine(self) -> varve_backend_lsm::Seeded {
        match self.bug {
            Some(SeededBug::Engine(bug)) => varve_backend_lsm::Seeded::one(bug),
            _ => varve_backend_lsm::Seeded::default(),
        }
    }

    pub(crate) fn puts_index_apart(self) -> bool {
        self.bug == Some(SeededBug::IndexApart)
    }

    pub(crate) fn sends_before_commit(self) -> bool {
        self.bug == Some(SeededBug::SnapshotBeforeCommit)
    }

    pub(crate) fn releases_early(self) -> bool {
        self.bug == Some(SeededBug::LogReleasedEarly)
    }

    pub fn revokes_in_any_term(self) -> bool {
        self.bug == Some(SeededBug::RevokedByOldLeader)
    }

    pub fn answers_early(self) -> bool {
        self.bug == Some(SeededBug::AnsweredBeforeCommit)
    }

    pub fn forgets_downgrades(self) -> bool {
        self.bug == Some(SeededBug::ForgottenDowngrade)
    }

    pub fn permits_when_proposed(self) -> bool {
        self.bug == Some(SeededBug::PermittedWhenProposed)
    }

    pub(crate) fn leaves_out_v2_keys(self) -> bool {
        self.bug == Some(SeededBug::SnapshotWithoutV2Keys)
    }
}

#[cfg(not(feature = "seeded-bugs"))]
#[expect(clippy::unused_self, reason = "the same methods as with the feature")]
impl Seeded {
    pub fn engine(self) -> varve_backend_lsm::Seeded {
        varve_backend_lsm::Seeded::default()
    }

    pub(crate) fn puts_index_apart(self) -> bool {
        false
    }

    pub(crate) fn sends_before_commit(self) -> bool {
        false
    }

    pub(crate) fn releases_early(self) -> bool {
        false
    }

    pub fn permits_when_proposed(self) -> bool {
        false
    }

    pub(crate) fn leaves_out_v2_keys(self) -> bool {
        false
    }

    pub fn revokes_in_any_term(self) -> bool {
        false
    }

    pub fn answers_early(self) -> bool {
        false
    }

    pub fn forgets_downgrades(self) -> bool {
        false
    }
}
