#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. Loading and saving a [`Store`] reproduces the same bytes (`tests/it/golden.rs`).
//! 2. Members that apply the same requests in the same order have equal stores and save identical bytes, including etcd 3.4
//!    members. The `now` argument affects only the TTLs reported in events.
//! 3. Stack use does not depend on the nesting depth of a document, path or request.
//!
//! The server provides the HTTP API's sockets and authentication, and `varve-raftnode` manages cluster membership.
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
