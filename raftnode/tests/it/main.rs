//! Integration tests of a member: the real threads over real and simulated disks.
//!
//! `counter`: the state machine and observer the tests use. `single`: one member, restarts, snapshots.
//! `cluster`: groups of members. `crash`: nothing acknowledged is lost wherever the disk stops.
//! `errors`: what an error of this crate, or of one below, can be used for.
#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot set itself up should stop"
)]

mod cluster;
mod counter;
mod crash;
mod errors;
mod example;
mod panics;
mod peer;
mod recovery;
mod replica;
mod single;
mod snapshot_record;
