//! What schedules of consensus cores led to.

use super::plan::Plan;
use crate::schedule;
use crate::stats::stats;

stats! {
    /// Schedules added up.
    schedules: "schedules",
    /// Events.
    events: "events",
    /// Virtual time, in units.
    time: "units of time",
    /// Messages that arrived.
    delivered: "messages delivered",
    /// Terms with a leader.
    elections: "elections",
    /// Entries committed.
    committed: "entries committed",
    /// Proposals made.
    proposals: "proposals",
    /// Proposals acknowledged.
    acknowledged: "acknowledged",
    /// Reads begun.
    reads: "reads",
    /// Reads answered.
    answered: "reads served",
    /// Changes of members carried out.
    changes: "membership changes",
    /// Members that lost their memory.
    crashes: "crashes",
    /// Of these, by an operation of their disk.
    disk_failures: "during disk operations",
    /// Members that started again.
    starts: "restarts",
    /// Snapshots made.
    compactions: "snapshots created",
    /// Snapshots sent.
    snapshots_sent: "snapshots sent",
    /// Snapshots taken over.
    snapshots_restored: "snapshots restored",
    /// Schedules that left a configuration which cannot elect a leader by itself, see `heal`.
    stranded: "stranded",
}

/// How a run went.
pub type Outcome = schedule::Outcome<Stats>;

/// A failure, as short as it could be made.
pub type Failure = schedule::Failure<Plan>;
