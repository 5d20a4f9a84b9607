//! An async client for etcd and Varve.
//!
//! [`Client`] balances requests across endpoints, fails over, retries by etcd's rules and refreshes its auth token.
//! A [`Watcher`] resumes after a failover with no gaps or duplicates, and a [`KeepAlive`] renews a lease. Requests and
//! responses are `varve-proto` messages, so every field is accessible.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-client = { path = "../varve/client" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! ```no_run
//! use varve_client::{Client, Config, Error, watch_prefix};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let client = Client::new(&Config::new(["127.0.0.1:2379"]))?;
//!     let mut colors = client.watch(watch_prefix("color/")).await?;
//!     client.put("color/sky", "blue").await?;
//!     let response = client.get("color/sky").await?;
//!     assert_eq!(response.kvs[0].value, "blue");
//!     if let Some(change) = colors.next().await {
//!         assert_eq!(change?.events.len(), 1);
//!     }
//!     Ok(())
//! }
//! ```
//!
//! # Layout
//! `client` is the entry point, `services` has one function per RPC, `requests` has request builders, and `rpc` is the
//! transport. `watch` and `lease` each run one task (`hub`) that shares a stream among all callers. `scope` implements key
//! namespaces and monotonic reads. `concurrency` (locks, elections and software transactions), `mirror`, `cache`,
//! `naming` and [`undo`] are built on these.
//!
//! `docs/adr/0010-a-client-of-our-own.md` compares this crate with `etcd-client`.
#![forbid(unsafe_code)]

mod cache;
mod client;
mod concurrency;
mod config;
mod error;
mod lease;
mod mirror;
mod naming;
mod requests;
mod rpc;
mod scope;
mod services;
pub mod undo;
mod watch;

pub use cache::{Cache, Change, Snapshot, Subscription};
pub use client::Client;
pub use concurrency::{Election, Isolation, Leaders, Leadership, LockGuard, Mutex, Session, Stm};
pub use config::Config;
pub use error::Error;
pub use lease::KeepAlive;
pub use mirror::Mirror;
pub use naming::{Followed, ServiceEndpoint, Services};
pub use requests::range::{
    delete, delete_prefix, get, prefix_end, put, range_prefix, watch_prefix,
};
pub use requests::txn::{Operation, created_at, modified_at};
pub use rpc::answers::Answers;
pub use rpc::calls::Method;
pub use rpc::endpoint::Endpoint;
pub use rpc::in_process::InProcess;
pub use rpc::status::{Code, Status};
pub use rpc::stream::Exchange;
pub use watch::Watcher;

pub use varve_proto as proto;
pub use varve_tls as tls;
