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
    /// Members that met one and ended.
    met_bad_pages: "members stopped by corruption",
    /// Databases that were rebuilt from a peer or the WAL.
    repairs: "database repairs",
    /// Members that lost their data and became voters again.
    rejoins: "rejoins",
    /// Leaders that adopted their predecessor's lease times.
    lease_handovers: "lease handovers",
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
}

/// How a run went.
pub type Outcome = schedule::Outcome<Stats>;

/// A failure, as short as it could be made.
pub type Failure = schedule::Failure<Plan>;
