//! What schedules of whole members led to.

use super::plan::Plan;
use crate::schedule;
use crate::stats::stats;

stats! {
    /// Schedules added up.
    schedules: "schedules",
    /// Events.
    events: "events",
    /// Virtual time in milliseconds.
    time: "ms of virtual time",
    /// Messages that arrived.
    delivered: "messages delivered",
    /// Times a member began to lead.
    elections: "elections",
    /// Indexes applied.
    applied: "entries applied",
    /// Revisions made.
    revisions: "revisions",
    /// Requests of clients.
    requests: "requests",
    /// Requests that were answered with success.
    answered: "answered",
    /// Requests that clients gave up.
    given_up: "requests abandoned",
    /// Operations given up that had waited for a leader all the time.
    vanished: "abandoned without effect",
    /// Learners that were added and at once removed.
    visits: "learners added and removed",
    /// Operations whose history was checked.
    operations: "operations checked",
    /// Of these, without a known outcome.
    unknown: "with unknown outcome",
    /// Events that watches delivered.
    events_seen: "watch events",
    /// Leases granted.
    grants: "leases",
    /// Leases renewed.
    renewals: "renewals",
    /// Compactions accepted.
    compactions: "compactions",
    /// Members that joined.
    joins: "joins",
    /// Members that were removed.
    removals: "removals",
    /// Changes of users, roles and permissions.
    account_changes: "permission changes",
    /// Requests refused for want of a permission.
    refused: "requests without permission",
    /// Writes through the v2 API.
    v2_writes: "writes through the v2 API",
    /// Servers exchanged for those of another release.
    exchanges: "version switches",
    /// Members started.
    starts: "starts",
    /// Processes killed.
    kills: "kills",
    /// Processes told to end.
    stops: "stops",
    /// Machines that lost power.
    crashes: "crashes",
    /// Of these, by an operation of their disk.
    disk_failures: "during disk operations",
    /// Pages of databases that went bad.
    bad_pages: "pages corrupted",
    /// Restarts of a process by itself.
    restarts: "restarts for a repair",
    /// Members that lost their data and became voters again.
    rejoins: "rejoins",
    /// Leadership transfers after which a lease kept its remaining time.
    lease_handovers: "lease handovers",
    /// Commits that lacked space, and left their member running.
    deferred_commits: "deferred commits",
    /// Crashes of members that had applied unsynced entries.
    crashes_ahead_of_wal: "crashes ahead of the WAL",
    /// Operations that a serving learner completed.
    learner_operations: "operations at learners",
    /// Watches that a stale learner ended or rejected.
    stale_watches: "watches ended by stale learners",
    /// Schedules with priorities in which leadership settled.
    placements: "leader placements",
    /// Snapshots sent.
    snapshots_sent: "snapshots sent",
    /// Snapshots that arrived whole.
    snapshots_received: "snapshots received",
    /// Snapshots that their receiver had no space for.
    snapshots_rejected: "snapshots rejected",
    /// Requests to peer URLs and their responses.
    peer_requests: "peer messages",
    /// Raft threads that were descheduled after a send.
    descheduled: "descheduled",
    /// Episodes with damage that ended without an operator.
    healed: "healed",
    /// Members that a quorum outvoted.
    outvoted: "outvoted",
    /// Outvoted members that could not be repaired.
    fenced: "fenced",
    /// Exits with an error.
    exits: "exits",
    /// Volumes that were mounted late.
    late_mounts: "late mounts",
    /// Restores of a cluster from a snapshot.
    restores: "restores",
    /// Clusters that were forced.
    forced: "forced clusters",
    /// Members that were cloned.
    clones: "clones",
    /// Members that became voters with `--join`.
    self_joins: "joins with --join",
    /// Members that the operator replaced.
    replaced: "manual replacements",
    /// Standbys that became a new cluster.
    promotions: "promotions",
    /// Restores from the archive that matched the ledger.
    exact: "exact restores",
    /// Those among them with a time as the target.
    by_time: "by time",
    /// Restores refused because several histories fit.
    ambiguous: "ambiguous",
    /// Restores refused because the time was uncertain.
    uncertain: "uncertain times",
    /// Restores refused because of missing, corrupt or unreachable objects.
    unavailable: "unavailable",
    /// Hashes that trial restores matched.
    hashes: "hashes matched",
    /// Archiving clusters started from a restore or a copy.
    forks: "forks",
}

/// How a run went.
pub type Outcome = schedule::Outcome<Stats>;

/// A failure, as short as it could be made.
pub type Failure = schedule::Failure<Plan>;
