//! The member as services see it: propose and wait, read, change the cluster.
//!
//! Runs on the tokio runtime. Changes go through the log only.
mod backlog;
mod changes;
pub(crate) mod checkpoints;
pub(crate) mod copy;
pub(crate) mod core;
pub(crate) mod digest;
pub(crate) mod disk;
pub(crate) mod events;
pub(crate) mod fence;
pub(crate) mod handover;
pub(crate) mod history;
pub(crate) mod identity;
pub(crate) mod join_record;
pub(crate) mod learner;
mod learner_limit;
pub(crate) mod lease_ttl;
mod oldest;
pub(crate) mod pacing;
mod peer_urls;
pub(crate) mod proposal;
pub(crate) mod quota;
mod quota_state;
pub(crate) mod readers;
pub(crate) mod reads;
pub(crate) mod reconfigure;
pub(crate) mod remote;
pub(crate) mod replace;
pub(crate) mod reports;
pub(crate) mod summary;
pub(crate) mod times;
mod v2;
pub(crate) mod verdicts;
pub(crate) mod work;
