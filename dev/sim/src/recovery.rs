//! Simulates automatic recovery together with an operator.
//!
//! Each machine runs the server's own startup, repair, rejoin and comparison code (`stepped::Process`). A seed draws a few
//! episodes: damage to several files and members, repeated wipes, late mounts, restores, forced clusters, clones and a
//! second cluster at a member's address. Some seeds end by promoting a standby beside the running cluster. Clients write
//! and read throughout, while processes and machines fail.
//!
//! # Checks
//! - A linearizable read has every acknowledged write of its member's history, and no write of another history.
//! - A process exits only if its files were damaged or replaced, and a start that fails on its files has removed no voter.
//! - A member with the right data is never outvoted.
//! - Damage that the guide calls repairable needs no operator. After other damage, the guide's remedies work.
//!
//! Faults that no implementation can detect are not drawn; `dev/drill/README.md` lists them.
mod damage;
mod episodes;
mod ledger;
mod machine;
mod network;
mod operator;
mod promotion;
mod world;

#[cfg(feature = "seeded-bugs")]
pub use varve_server::stepped::RecoveryBug;
pub use world::Stats;

use crate::check::Violation;
use world::World;

/// Runs one seed.
pub fn run_seed(seed: u64) -> Result<Stats, Violation> {
    let mut world = World::new(seed);
    world.run().map(|()| world.stats)
}

/// Returns the events and the violation of a failing seed.
pub fn explain(seed: u64) -> Option<String> {
    let mut world = World::new(seed);
    let violation = world.run().err()?;
    Some(format!("{}\n{violation}", world.trace.join("\n")))
}
