//! The rules that judge a cluster's health, shared by `varvectl doctor` and the web console.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! [`diagnose`] turns the members' status responses and [`Metrics`] into [`Finding`]s. The crate does no I/O.
//!
//! Quorum loss is always the first finding, and no finding recommends a step that needs quorum until it is restored.
//!
//! The `reports` module defines the JSON that a Varve member serves under `/varve/`.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

pub mod advice;
pub mod failure;
pub mod merge;
mod metrics;
pub mod prefixes;
pub mod remedy;
pub mod reports;
mod rules;
pub mod units;

pub use metrics::{Bucket, Metrics};
pub use rules::{
    Examined, Finding, LONG_REVISION_EFFECT, LONG_REVISION_REMEDY, NO_LEADER_SEEN, PROMOTE_STANDBY,
    Program, REVISION_LIMIT, Weight, check_expiry, checklist, diagnose, is_nearly_full,
    is_quorum_loss_unproven, lacks_quorum, name_of, replication, unassessed_disks,
};
