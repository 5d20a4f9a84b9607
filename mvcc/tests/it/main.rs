//! The store through its public surface.
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests stand outside of tests"
)]

mod bad_input;
mod closed;
mod compaction_hashes;
mod compaction_space;
mod compaction_waits;
mod crash;
mod damage;
mod db;
mod dropped;
mod embedding;
mod etcd_model;
mod golden;
mod index_size;
mod model;
mod watch;
mod watch_cost;
mod watch_crowd;
mod watch_model;
mod watch_prev_kv;
mod watch_probe;

mod kv;
mod leases;
mod restore;

mod cold;
mod stages;
mod support;
mod threads;
