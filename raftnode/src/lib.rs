//! One member of a raft cluster, without knowing what it replicates.
//!
//! Drives the consensus core of `varve-raft` over the log of `varve-wal` and the snapshots of
//! `varve-snap`, and hands committed entries to a [`StateMachine`]. Asynchronous storage writes are
//! the normal mode: while a batch is synced, the next one gathers. Synchronous code on four threads;
//! see [`Node`].
//!
//! # Example
//! Paste this into a new project that stands beside a checkout of this repository called `varve`:
//!
//! ```toml
//! [dependencies]
//! varve-proto = { path = "../varve/proto" }
//! varve-raft = { path = "../varve/raft" }
//! varve-raftnode = { path = "../varve/raftnode" }
//! varve-vfs = { path = "../varve/vfs" }
//! varve-wal = { path = "../varve/wal" }
//! ```
//!
//! ```no_run
//! use std::path::Path;
//! use std::sync::Arc;
//! use std::sync::mpsc::{Sender, channel};
//! use std::time::SystemTime;
//!
//! use varve_proto::raftpb::{Entry, Snapshot};
//! use varve_raft::decode_conf_change;
//! use varve_raftnode::membership::{Member, cluster_id};
//! use varve_raftnode::{
//!     Fatal, NoPeers, Node, NodeConfig, Observer, PendingSnapshot, Reconfigure, StateExport,
//!     StateMachine,
//! };
//! use varve_vfs::{RealFs, durable};
//! use varve_wal::WalOptions;
//!
//! /// The replicated state: everything that was ever proposed, in one string.
//! struct Story {
//!     text: String,
//!     told: Sender<String>,
//! }
//!
//! impl StateMachine for Story {
//!     fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
//!         for entry in entries {
//!             if let Some(change) = decode_conf_change(entry)? {
//!                 raft.apply_conf_change(entry.index, change)?;
//!             } else if let Some(data) = &entry.data {
//!                 self.text += std::str::from_utf8(data)?;
//!                 self.told.send(self.text.clone())?;
//!             }
//!         }
//!         Ok(())
//!     }
//!
//!     /// Nothing is kept on disk but the log, which is applied again at every start.
//!     fn durable_index(&self) -> u64 {
//!         0
//!     }
//!
//!     fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
//!         Ok(PendingSnapshot::whole(self.text.clone()))
//!     }
//!
//!     fn export(&mut self) -> Result<StateExport, Fatal> {
//!         Err("a sole member has nobody to send its state to".into())
//!     }
//!
//!     fn restore(&mut self, _: &Snapshot, _: &Path) -> Result<(), Fatal> {
//!         Err("a sole member gets its state from nobody".into())
//!     }
//! }
//!
//! struct Log;
//!
//! impl Observer for Log {
//!     fn proposal_dropped(&self, id: u64) {
//!         eprintln!("proposal {id} never entered the log; propose it again");
//!     }
//!
//!     fn failed(&self, error: &(dyn std::error::Error + Send + Sync)) {
//!         eprintln!("the member stops: {error}");
//!     }
//! }
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let (fs, wal, snap) = (RealFs::shared(), Path::new("member/wal"), Path::new("member/snap"));
//!     durable::create_dir_all(&*fs, snap, 0o700)?;
//!     let members = [Member { id: 1, ..Member::default() }];
//!     let options = WalOptions::default();
//!     let state = varve_raftnode::create(&fs, wal, snap, &members, 1, cluster_id([1]), options)?;
//!
//!     let (told, news) = channel();
//!     let story = Box::new(Story { text: String::new(), told });
//!     let config = NodeConfig::new(SystemTime::now());
//!     let node = Node::start(state, &config, story, Arc::new(NoPeers), Arc::new(Log))?;
//!     node.propose(1, "once ".into())?;
//!     node.propose(2, "upon a time".into())?;
//!     assert_eq!(news.recv()?, "once ");
//!     assert_eq!(news.recv()?, "once upon a time");
//!     node.stop();
//!     Ok(())
//! }
//! ```
//!
//! # Not here
//! What entries mean (the server's `apply`), and how peers are reached ([`Transport`]).
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod applied;
mod apply_thread;
mod bootstrap;
mod clock;
mod config;
mod deprecated_tls;
mod driver;
mod error;
mod event;
mod log_seat;
mod log_store;
mod log_writer;
mod mailbox;
pub mod membership;
mod node;
mod peer;
mod progress;
mod raft_thread;
mod request_id;
mod roles;
mod snapshotter;
mod state_machine;
mod status;
mod stepper;
mod turns;
mod wal_thread;

pub use applied::AppliedIndex;
pub use bootstrap::{Bootstrapped, create, has_wal, open};
pub use config::NodeConfig;
#[expect(deprecated, reason = "re-exported for compatibility")]
pub use deprecated_tls::{PeerTls, ServerTls, TlsError, TlsFiles};
pub use error::{Error, RequestError, Result};
pub use event::Done;
pub use log_store::LogStore;
pub use node::{Ender, Node};
pub use peer::{
    AppendDecoder, AppendEncoder, DeadlineIo, DecodeError, DirectIo, DirectSocket, Frame,
    HistogramFigures, LatencyFigures, MemberFigures, MessageDecoder, Output, PeerBody, PeerClient,
    PeerConfig, PeerError, PeerFigures, PeerHost, PeerTimings, PeerUrl, Peers, ReceiveError,
    Scheme, encode_message,
};
pub use progress::{ClusterProgress, MemberProgress};
pub use request_id::RequestIds;
pub use state_machine::{
    Fatal, NoPeers, Observer, PendingSnapshot, Reconfigure, SnapshotWrite, StateExport,
    StateMachine, Transport, WalWrite,
};
pub use status::{Published, Status};
pub use stepper::{Role, Stepper};
pub use turns::{work_before_sleep, write_before_sleep};

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
