//! Proxies for an etcd or Varve cluster. They use only its network APIs, and know nothing of storage or Raft.
//!
//! **This crate is internal to Varve.** It can change in any release.
#![forbid(unsafe_code)]

pub mod grpc;
pub mod tcp;
pub mod v2;
