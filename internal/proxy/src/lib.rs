//! Proxies for an etcd or Varve cluster. They use only its network APIs, and know nothing of storage or Raft.
//!
//! **This crate is internal to Varve.** Its released items keep working, but it is not designed for other programs.
#![forbid(unsafe_code)]

pub mod grpc;
pub mod tcp;
pub mod v2;
