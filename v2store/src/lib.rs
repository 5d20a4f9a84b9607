//! The store behind etcd's v2 API: a tree of directories and keys with TTLs, a history of events, and watchers.
//!
//! The store is synchronous, reads no clock and does no I/O. Members that apply the same requests hold equal
//! stores, also beside members of etcd 3.4, and save the same bytes.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-v2store = { path = "../varve/v2store" }
//! ```
//!
//! ```
//! use std::time::SystemTime;
//! use varve_v2store::{Expiry, Store, Time, WatchOptions};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let now = Time::from(SystemTime::now());
//!     let mut store = Store::new();
//!     let options = WatchOptions { recursive: true, ..WatchOptions::default() };
//!     let mut changes = store.watch("/1/colors", options)?;
//!
//!     store.set("/1/colors/sky", "blue", Expiry::NEVER, now)?;
//!     let colors = store.get("/1/colors", true, now)?;
//!     println!("{}", String::from_utf8(colors.to_json("/1"))?);
//!     println!("{:?}", changes.try_next()); // or `changes.next().await`
//!
//!     // All of it, as etcd writes it into a snapshot.
//!     let again = Store::from_json(&store.to_json())?;
//!     assert_eq!(again.index(), store.index());
//!     Ok(())
//! }
//! ```
//!
//! # Invariants
//! 1. A store that is loaded and saved gives the same bytes (`tests/it/golden.rs`).
//! 2. Equal requests in equal order make equal stores; `now` only shows in the TTLs of events.
//! 3. No text, path or request costs stack for its depth.
//!
//! # Not here
//! Sockets and users of the HTTP API, and the members of the cluster, whose rules belong to `varve-raftnode`.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod entry;
mod error;
mod event;
mod history;
mod inbox;
mod json;
mod keys;
mod malformed;
mod node;
mod path;
mod request;
mod stats;
mod store;
mod text;
mod time;
mod tree;
mod ttl;
mod watch_options;
mod watcher;
mod watcher_hub;
mod write;

pub use entry::Entry;
pub use error::{Code, Error};
pub use event::{Action, Event};
pub use keys::{Answer, KeysRequest};
pub use malformed::Malformed;
pub use node::{Node, Nodes};
pub use request::Request;
pub use stats::{Stats, Tally};
pub use store::{CLUSTER, KEYS, Store};
pub use text::Text;
pub use time::Time;
pub use watch_options::WatchOptions;
pub use watcher::Watcher;
pub use write::{Content, Expected, Expiry};

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
