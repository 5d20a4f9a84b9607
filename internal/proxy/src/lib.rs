//! Proxies for an etcd or Varve cluster. They use only its network APIs, and know nothing of storage or Raft.
#![forbid(unsafe_code)]

pub mod grpc;
pub mod tcp;
pub mod v2;
