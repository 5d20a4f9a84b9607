#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. A [`Client`] never retries a put, delete or transaction that may have been executed. After a timeout or a lost
//!    connection, its outcome is unknown. [`Client::transaction`] and the conditional writes report that as
//!    [`Error::OutcomeUnknown`].
//! 2. A [`Watcher`] delivers each change once and in revision order, or ends with an error such as [`Error::Compacted`].
//!    Across a restore, this needs a revision bump, which is Varve's default but not etcd's.
//! 3. A [`Cache`] can be stale, but its revision decreases only if the cluster is restored.
//! 4. A lock or leadership lasts only as long as its [`Session`]. Guard writes with [`LockGuard::is_owner`] or
//!    [`Leadership::is_leader`].
#![forbid(unsafe_code)]

mod cache;
mod client;
mod concurrency;
mod config;
mod error;
mod lease;
mod lock_keys;
mod mirror;
mod naming;
mod range_reader;
mod range_stream;
mod requests;
mod rpc;
mod scope;
mod secret;
mod services;
mod ttl_lease;
pub mod undo;
mod watch;
mod writes;

pub use cache::{Cache, Change, Snapshot, Subscription};
pub use client::Client;
pub use concurrency::{
    Election, Isolation, Leaders, Leadership, LockGuard, Mutex, Session, Stm, Transaction,
};
pub use config::Config;
pub use error::Error;
pub use lease::KeepAlive;
pub use mirror::Mirror;
pub use naming::{Followed, ServiceEndpoint, Services};
#[doc(hidden)]
pub use range_reader::RangeReader;
pub use requests::range::{
    delete, delete_prefix, get, prefix_end, put, range_prefix, watch_prefix,
};
pub use requests::txn::{Operation, created_at, modified_at};
pub use rpc::answers::Answers;
pub use rpc::calls::Method;
pub use rpc::endpoint::Endpoint;
#[doc(hidden)]
pub use rpc::endpoint::{TlsPolicy, mask_endpoints};
pub use rpc::in_process::InProcess;
pub use rpc::status::{Code, Status};
pub use rpc::stream::Exchange;
#[doc(hidden)]
pub use secret::{Secret, mask_credentials};
pub use watch::Watcher;

pub use http;
pub use serde_json;
pub use varve_proto as proto;
pub use varve_tls as tls;
