//! Properties of the engine, each from its own angle.
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests outside #[test] functions"
)]
mod any_bytes;
mod checkpoint;
mod cleanup;
#[cfg(unix)]
mod cold;
mod common;
mod compression;
mod conformance;
mod crash;
mod damage;
mod defaults;
mod dictionaries;
mod failed_reclaim;
mod golden;
mod lookups;
mod model;
mod mutations;
mod opening;
mod reclaim_steps;
mod salvage;
#[cfg(feature = "seeded-bugs")]
mod seeded;
mod shortage;
mod stamps;
mod tiny_values;
