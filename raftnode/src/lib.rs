//! One member of a raft cluster, without knowing what it replicates.
//!
//! Drives the consensus core of `varve-raft` over the log of `varve-wal` and the snapshots of
//! `varve-snap`, and hands committed entries to a [`StateMachine`]. Asynchronous storage writes are
//! the normal mode: while a batch is synced, the next one gathers. Synchronous code on four threads;
//! see [`Node`].
//!
//! For in-memory state, start with [`Replica`], which adds the data directory, the network and membership changes.
//!
//! # Example
//! Paste this into a new project next to a checkout of this repository named `varve`:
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
//! /// The replicated state: all proposals, concatenated.
//! struct Text {
//!     text: String,
//!     updates: Sender<String>,
//! }
//!
//! impl StateMachine for Text {
//!     fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
//!         for entry in entries {
//!             if let Some(change) = decode_conf_change(entry)? {
//!                 raft.apply_conf_change(entry.index, change)?;
//!             } else if let Some(data) = entry.data.as_ref().filter(|data| !data.is_empty()) {
//!                 self.text += std::str::from_utf8(data)?;
//!                 self.updates.send(self.text.clone())?;
//!             }
//!         }
//!         Ok(())
//!     }
//!
//!     /// The state is in memory only. At startup the node rebuilds it from the snapshot and the WAL.
//!     fn durable_index(&self) -> u64 {
//!         0
//!     }
//!
//!     fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
//!         Ok(PendingSnapshot::whole(self.text.clone()))
//!     }
//!
//!     fn restore(&mut self, snapshot: &Snapshot, _: &Path) -> Result<(), Fatal> {
//!         self.text = String::from_utf8(snapshot.data.as_deref().unwrap_or_default().to_vec())?;
//!         Ok(())
//!     }
//!
//!     /// Called when a follower needs a snapshot. There is no database file to send with it.
//!     fn export(&mut self) -> Result<StateExport, Fatal> {
//!         Ok(StateExport { data: self.text.clone().into(), len: 0, reader: Box::new(std::io::empty()) })
//!     }
//! }
//!
//! struct Logger;
//!
//! impl Observer for Logger {
//!     fn proposal_dropped(&self, id: u64) {
//!         eprintln!("proposal {id} was dropped and can be retried");
//!     }
//!
//!     fn failed(&self, error: &(dyn std::error::Error + Send + Sync)) {
//!         eprintln!("the node failed: {error}");
//!     }
//! }
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let (fs, wal, snap) = (RealFs::shared(), Path::new("member/wal"), Path::new("member/snap"));
//!     durable::create_dir_all(&*fs, snap, 0o700)?;
//!     let members = [Member { id: 1, ..Member::default() }];
//!     let options = WalOptions::default();
//!     let mut boot = if varve_raftnode::has_wal(&fs, wal)? {
//!         varve_raftnode::open(&fs, wal, snap, options)?
//!     } else {
//!         varve_raftnode::create(&fs, wal, snap, &members, 1, cluster_id([1]), options)?
//!     };
//!     if boot.is_unfinished() {
//!         boot.write_initial_members(&members)?; // the first start was interrupted
//!     }
//!     let line = format!("started at index {}\n", boot.last_index());
//!
//!     let (updates, applied) = channel();
//!     let state = Box::new(Text { text: String::new(), updates });
//!     let config = NodeConfig::new(SystemTime::now());
//!     let node = Node::start(boot, &config, state, Arc::new(NoPeers), Arc::new(Logger))?;
//!     node.propose(1, line.clone().into())?;
//!     let text = applied.iter().find(|text| text.ends_with(&line)).ok_or("the node stopped")?;
//!     assert!(text.starts_with("started at index 1\n")); // the first run's line survives restarts
//!     print!("{text}"); // one line for each run of this program
//!     node.stop();
//!     Ok(())
//! }
//! ```
//!
//! # Not here
//! What entries mean (the server's `apply`).
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod applied;
mod apply_thread;
mod bootstrap;
mod clock;
mod config;
mod deprecated_tls;
mod driver;
mod durable;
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
mod replica;
mod request_id;
mod roles;
mod snapshotter;
mod state_machine;
mod status;
mod stepper;
mod turns;
mod wal_thread;

pub use applied::AppliedIndex;
pub use bootstrap::{Bootstrapped, create, has_wal, open, open_with_durable_state};
pub use config::NodeConfig;
#[expect(deprecated, reason = "re-exported for compatibility")]
pub use deprecated_tls::{PeerTls, ServerTls, TlsError, TlsFiles};
pub use error::{Error, RequestError, Result, is_log_loss, lost_index};
pub use event::Done;
pub use log_store::LogStore;
pub use node::{Ender, Node};
pub use peer::{
    AppendDecoder, AppendEncoder, DeadlineIo, DecodeError, DirectIo, DirectSocket, Download, Frame,
    HistogramFigures, LatencyFigures, MemberFigures, MessageDecoder, Output, PeerBody, PeerClient,
    PeerConfig, PeerError, PeerFigures, PeerHost, PeerListener, PeerTimings, PeerUrl, Peers,
    ReceiveError, Scheme, encode_message,
};
pub use progress::{ClusterProgress, MemberProgress};
pub use replica::{Replica, ReplicaConfig, ReplicaError, ReplicatedState};
pub use request_id::RequestIds;
pub use state_machine::{
    CommitLimit, DiskState, Fatal, Mitigation, NoPeers, Observer, PendingSnapshot, Reconfigure,
    SnapshotWrite, StateExport, StateMachine, Transport, WalWrite,
};
pub use status::{Published, Status};
pub use stepper::{Role, Stepper};
pub use turns::work_before_sleep;
#[expect(deprecated, reason = "re-exported for compatibility")]
pub use turns::write_before_sleep;

// The examples of the README compile and run with the documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
