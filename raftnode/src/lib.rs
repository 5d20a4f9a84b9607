#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. A member counts toward an entry's quorum only after syncing it to its WAL. WAL writes are asynchronous, and the
//!    next batch accumulates during each sync.
//! 2. A [`StateMachine`] receives only committed entries, in log order, on one thread at a time. Entries can be replayed
//!    after a restart.
//! 3. The log is compacted only after the snapshot that covers it is durable.
//! 4. A WAL or state machine error stops the [`Node`], and is reported to [`Observer::failed`].
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod applied;
mod apply_thread;
mod bootstrap;
mod clock;
mod config;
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
mod panic;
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
pub use error::{Error, RequestError, Result, lost_index};
pub use event::Done;
pub use log_store::LogStore;
pub use node::{Ender, Node};
pub use progress::{ClusterProgress, MemberProgress};
pub use replica::{
    LeaderWatcher, Leadership, Replica, ReplicaConfig, ReplicaError, ReplicatedState,
};
pub use request_id::RequestIds;
pub use state_machine::{
    CommitLimit, DiskState, Fatal, Mitigation, NoPeers, Observer, PendingExport, PendingSnapshot,
    Reconfigure, SnapshotPostponed, SnapshotWrite, StateExport, StateMachine, Transport, WalWrite,
};
pub use status::{DEFAULT_LEADER_PRIORITY, Published, Status};
pub use stepper::{Role, Stepper};
pub use turns::work_before_sleep;

/// etcd's peer protocol: [`Peers`](transport::Peers), which is a [`Transport`] for [`Node`], and its codecs and metrics.
pub mod transport {
    pub use crate::peer::{
        AppendDecoder, AppendEncoder, DeadlineIo, DecodeError, DirectIo, DirectSocket, Download,
        Frame, HistogramFigures, LatencyFigures, MemberFigures, MessageDecoder, Output, PeerBody,
        PeerClient, PeerConfig, PeerError, PeerFigures, PeerHost, PeerListener, PeerTimings,
        PeerUrl, Peers, ReceiveError, Scheme, encode_message,
    };
}

pub use http;
pub use http_body;
pub use serde_json;
pub use varve_proto as proto;
pub use varve_raft as raft;
pub use varve_snap as snap;
pub use varve_tls as tls;
pub use varve_v2store as v2store;
pub use varve_vfs as vfs;
pub use varve_wal as wal;
