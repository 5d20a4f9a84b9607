//! The second level: whole members, from a client's call to the bytes on the disk.
//!
//! A member is the server's own code (`varve_server::stepped`): raft over the write-ahead log and
//! snapshot files, the state machine over the store, the write-behind batch and the database file, all
//! on a simulated disk. The world moves its parts one at a time by virtual time, carries what members
//! send each other, and plays clients whose histories are judged in the end (`crate::history`).
//!
//! # What is held
//! While a plan runs: members that have applied an index have applied the same entry there and reached
//! the same revision, content and keys of the v2 API; a database contains exactly what the index in it says, whenever one is
//! opened or taken over from a leader; terms and indexes do not go back; nobody stops unless his disk
//! failed; nobody reads or writes what his roles do not permit any more. In the end: everybody agrees to the last byte that counts (HashKV, leases, members), leases
//! that nobody renews are gone, and the clients' histories are linearizable, their watches whole.

pub(crate) mod carry;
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

pub use varve_server::stepped::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use varve_server::stepped::{EngineBug, SeededBug};

pub use fault_bugs::FaultBug;
pub use plan::{Action, Change, Keys, Op, Plan, Timed, V2Write, Who};
pub use report::{Failure, Outcome, Stats};
pub use run::{explain, run_seed, run_seed_with};
pub use settings::Settings;

/// Slots for members; those beyond the first configuration may join.
pub const SLOTS: u64 = 8;

/// Unix time, in milliseconds, at which simulations begin.
pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;

/// Milliseconds of virtual time in a tick, the interval of heartbeats.
pub const TICK: u64 = 100;
