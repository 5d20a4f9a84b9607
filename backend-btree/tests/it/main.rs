//! The engine from outside.
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests outside #[test] functions"
)]
#![expect(clippy::print_stdout, reason = "tests print statistics")]
mod ahead;
mod bulk;
mod checkpoints;
mod checksums;
mod cold;
mod common;
mod concurrency;
mod conformance;
mod crafted;
mod crash;
mod damage;
mod dump;
mod export;
mod golden;
mod locators;
mod lookups;
mod meta_copy;
mod model;
mod readers;
mod reopening;
mod repack;
mod repack_faults;
mod salvage;
mod shape;
mod sidecar;
mod single_child;
mod soak;
mod space;
mod stamps;
mod suspended_checksums;
mod truncation;
mod unwritable_sidecars;
mod write_behind;
