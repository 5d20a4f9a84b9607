//! Simulates whole servers, from a client's call to the bytes on the disk.
//!
//! Each machine runs the server's own startup, handlers and background tasks (`varve_server::stepped`) on a simulated
//! disk. One world moves their parts in virtual time, carries their messages and plays the clients. A plan has one of three
//! [`ActionSet`]s, which share the ledger, the shrinker and the history checkers ([`crate::history`]).
//!
//! # Checks
//! A *history* begins with a new cluster, a restore, a promotion or a forced start, and has a ledger.
//!
//! - Members that have applied an index have the same entry, revision, contents and v2 keys there.
//! - A database contains exactly what its index says, whenever it is opened or received.
//! - Terms and indexes never decrease, and a process exits only if its files were damaged or replaced.
//! - No user reads or writes what their roles do not permit.
//! - After the faults, members agree on their hashes, leases and membership, and leases that are not renewed end.
//! - Each history is linearizable and has its acknowledged writes, no write of another history, and complete watches.

#[cfg(feature = "seeded-bugs")]
mod bugs;
mod carry;
mod clients;
mod fault_bugs;
mod ledger;
mod malformed;
mod permissions;
mod plan;
mod report;
mod run;
mod settings;
mod slot;
mod v2;
mod versions;
mod watches;
mod witness;
mod world;

#[cfg(feature = "seeded-bugs")]
pub use bugs::Bug;
pub use varve_server::stepped::Seeded;

pub use fault_bugs::FaultBug;
pub use plan::{
    Action, ActionSet, ArchiveEvent, Change, Episode, Keys, Op, Plan, Timed, V2Write, Who,
};
pub use report::{Failure, Outcome, Stats};
pub use run::run_seed;
pub use settings::Settings;

/// Slots for members; those beyond the first configuration may join.
pub const SLOTS: u64 = 8;

/// Unix time, in milliseconds, at which simulations begin.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// Milliseconds of virtual time in a tick, the interval of heartbeats.
pub const TICK: u64 = 100;
