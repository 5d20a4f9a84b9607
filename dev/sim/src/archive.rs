//! Simulates archiving and point-in-time recovery.
//!
//! Complete members archive to one in-memory bucket. A seed draws partitions, crashes, clock steps, rolled-back
//! directories, restores, drills, unrelated clusters with the same IDs, outages, and lost or corrupt objects.
//! Restores use the production code, and are compared with a ledger that does not depend on the archive.
mod bucket;
mod check;
mod ledger;
mod site;
mod world;

pub use check::Stats;
#[cfg(feature = "seeded-bugs")]
pub use varve_archive::SeededBug;

use crate::check::Violation;
use world::World;

/// Runs one seed.
pub fn run_seed(seed: u64) -> Result<Stats, Violation> {
    World::new(seed).run()
}

/// Returns the events and the violation of a failing seed.
pub fn explain(seed: u64) -> Option<String> {
    let mut world = World::new(seed);
    let violation = world.run().err()?;
    Some(format!("{}\n{violation}", world.trace.join("\n")))
}
