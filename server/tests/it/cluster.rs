//! Clusters of several members: of the server under test, of real etcds, and of both.
//!
//! etcd 3.5.1 and its tools come from `VARVE_ETCD_DIR`, newer ones from `VARVE_ETCD36` and `VARVE_ETCD37`.
//! Long forms of these tests run when `VARVE_CLUSTER_LONG` is set: more rounds of the same, minutes each.
//! What clients saw is judged by `varve_sim::history` after every scenario under [`traffic`]; with
//! `--nocapture` each says what its history was made of.

mod admission;
mod alerts;
mod architectures;
mod batch_interval;
mod bootstrap;
mod catch_up;
mod changes;
mod disturbed;
mod donors;
mod downgrade;
mod engines;
mod failover;
mod faults;
mod forced;
mod founder;
mod full_disk;
mod given_up;
pub(crate) mod group;
mod in_turn;
mod join;
mod kubernetes;
mod load;
mod lost_entries;
mod membership;
mod mixed;
mod old_members;
pub(crate) mod operator;
mod outvoted;
mod previous_release;
mod processes;
mod promotion_auth;
#[path = "../../../raftnode/tests/it/peer/proxy.rs"]
mod proxy;
mod recover;
mod refusals;
mod rejoin;
mod remedies;
mod repair;
mod replicated;
mod restored_apart;
mod restored_wal;
mod secure;
mod slow_disk;
mod snapshots;
mod standby;
mod stop;
mod strangers;
mod throttle;
mod tls;
mod traffic;
mod two_sites;

/// Whether the long forms run.
pub(crate) fn long() -> bool {
    std::env::var_os("VARVE_CLUSTER_LONG").is_some()
}
