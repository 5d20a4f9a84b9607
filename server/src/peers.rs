//! Links to the other members: who is connected, and what is asked of them beside raft's messages.
//!
//! # Not here
//! The raft messages themselves: `varve_raftnode`'s peer transport.
pub(crate) mod callers;
pub(crate) mod client;
pub(crate) mod cluster_api;
pub(crate) mod links;
pub(crate) mod proof;
pub(crate) mod routes;
pub(crate) mod tickets;
pub(crate) mod urls;
