//! Writing an archive. Independent tasks upload entries, upload bases, verify and prune, so none delays another.
mod activity;
mod allowance;
mod ancestry;
pub(crate) mod archiver;
mod backfill;
mod bases;
pub(crate) mod context;
pub(crate) mod health;
mod key_check;
mod pruner;
pub(crate) mod recorder;
mod shipper;
pub(crate) mod space;
pub(crate) mod threads;
mod upload;
pub(crate) mod verdict;
mod verifier;
