//! Deliberate bugs, one or more for each rule of ADR 23, which prove that the simulator's checks work.

/// A deliberate bug in automatic recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[non_exhaustive]
#[cfg_attr(
    not(feature = "seeded-bugs"),
    expect(unreachable_pub, reason = "exported only with the feature")
)]
pub enum RecoveryBug {
    /// Rule 1: a corrupt database is rebuilt although it had entries that the WAL has lost.
    RebuildIgnoresExtent,
    /// Rule 2: the restart for a repair repeats `--force-new-cluster`.
    ForceRepeated,
    /// Rule 2: a forgotten `--force-new-cluster` removes the members that have joined since.
    ForceNotRecorded,
    /// Rule 2: `--force-new-cluster` acts beside a running member that has removed this one.
    ForceBesideRemover,
    /// `--force-new-cluster` removes voters without a bump, and so reuses the revisions of their writes.
    ForceKeepsRevision,
    /// Rule 1: a member that started with an empty log votes before it has caught up.
    EmptyMemberVotes,
    /// Rule 2: a restored member starts beside the cluster that it replaces.
    RestoreBesideCluster,
    /// Rule 3: a finding of corruption is not verified again.
    FindingIsPermanent,
    /// Rule 4: a voter is replaced before its files are known to be movable.
    ReplaceBeforeCheck,
    /// Rule 5: a member that cannot be compared counts as agreeing.
    UncomparedAgrees,
    /// Rule 6: a renewal is acknowledged while a checkpoint of the lease is still in the log.
    RenewalKeepsCheckpoint,
    /// Rule 4: a member that has lost entries keeps its ID although there are more than two voters.
    AnyPeerIsPartner,
    /// A promotion stops at the commit index in the WAL.
    PromotionSkipsTail,
    /// A recovery continues just above its source's revision.
    RevisionRepeated,
    /// A member without a WAL takes a promoted standby for a peer.
    PromotedPeerIsOwn,
    /// An entry that adds a learner carries no limit, so each member checks its own.
    LocalLearnerLimit,
    /// A successor that has not yet applied a lease's grant does not fetch the remaining times.
    LeasesCountedEarly,
    /// An empty member that joined a restored cluster bootstraps if it restarts before its first entry.
    JoinForgotten,
    /// A restored member adopts the revision of an earlier restore from a member without a quorum.
    LeftoverAdopted,
    /// A leader sends a leadership transfer before its peer handlers can know of it.
    TransferPublishedLate,
    /// Rule 2: a restored cluster exchanges Raft messages with a member from before the restore.
    OldMemberAdmitted,
    /// Rule 4: an outvoted member restarts although no repair is possible.
    RestartWithoutDonor,
    /// An outvoted member that cannot be repaired keeps serving clients.
    OutvotedMemberServes,
    /// A restart forgets that the member was outvoted.
    VerdictForgotten,
    /// A member whose outvoted data was kept sends new members its log, which produces the rejected data.
    RejectedLogSent,
    /// Rule 1: a start ignores the database's fingerprint, and accepts a WAL from another history.
    FingerprintIgnored,
    /// `--join` records nothing until the cluster has responded.
    JoinRecordedLate,
    /// `--join` promotes a learner that an operator has added.
    AddedLearnerPromoted,
    /// `--join` adds a member again that was removed before it had a WAL.
    RemovedJoinerReturns,
    /// Rule 7: an empty or restored sole voter does not listen for its cluster.
    SoleVoterStartsAtOnce,
    /// Rule 7: a sole voter keeps serving when another leader addresses it.
    OtherLeaderIgnored,
    /// Rule 7: the restore check discards the report that this member was removed.
    RemovalDiscarded,
    /// A progress notification has the applied revision instead of the delivered one.
    ProgressPassesEvent,
    /// A compaction removes a previous value that a queued event still needs.
    CompactedBeforeDelivery,
}

#[cfg(feature = "seeded-bugs")]
thread_local! {
    static ENABLED: std::cell::Cell<Option<RecoveryBug>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "seeded-bugs")]
impl RecoveryBug {
    /// Runs `work` with this bug enabled on the current thread.
    pub fn enabled_during<T>(self, work: impl FnOnce() -> T) -> T {
        use varve_mvcc::seeded::COMPACTS_BEFORE_DELIVERY;
        ENABLED.set(Some(self));
        COMPACTS_BEFORE_DELIVERY.set(self == Self::CompactedBeforeDelivery);
        let result = work();
        COMPACTS_BEFORE_DELIVERY.set(false);
        ENABLED.set(None);
        result
    }

    pub(crate) fn is_enabled(self) -> bool {
        ENABLED.get() == Some(self)
    }
}

#[cfg(not(feature = "seeded-bugs"))]
impl RecoveryBug {
    #[expect(clippy::unused_self, reason = "same signature as with the feature")]
    pub(crate) fn is_enabled(self) -> bool {
        false
    }
}
