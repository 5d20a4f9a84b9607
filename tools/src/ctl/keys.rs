//! Commands on keys and leases.
mod at_time;
pub(crate) mod compaction;
pub(crate) mod compare;
pub(crate) mod del;
pub(crate) mod export;
pub(crate) mod get;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod lease;
pub(crate) mod mirror;
pub(crate) mod put;
pub(crate) mod txn;
pub(crate) mod undo;
pub(crate) mod watch;
pub(crate) mod words;
