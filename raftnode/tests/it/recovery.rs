//! A node recovers the complete state at startup, or reports an error.
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::SystemTime;

use varve_proto::raftpb::{Entry, Snapshot};
use varve_raftnode::{
    Error, Fatal, NoPeers, Node, NodeConfig, Observer, PendingSnapshot, Reconfigure, StateExport,
    StateMachine,
};
use varve_testkit::TIMEOUT;
use varve_vfs::{DynFs, OpenOptions, SimFs};
use varve_wal::WalOptions;

use crate::counter::{self, SNAP, WAL};

/// Ignores all entries and does not support snapshots.
struct Incomplete {
    durable_index: u64,
}

impl StateMachine for Incomplete {
    fn apply(&mut self, _: &[Entry], _: &mut dyn Reconfigure) -> Result<(), Fatal> {
        Ok(())
    }

    fn durable_index(&self) -> u64 {
        self.durable_index
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        Err("unsupported".into())
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        Err("unsupported".into())
    }

    fn restore(&mut self, _: &Snapshot, _: &Path) -> Result<(), Fatal> {
        Err("unsupported".into())
    }
}

struct Failures(Sender<String>);

impl Observer for Failures {
    fn proposal_dropped(&self, _: u64) {}

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync)) {
        self.0.send(error.to_string()).unwrap();
    }
}

/// The disk of a stopped node that applied 25 proposals.
fn disk(snapshot_count: u64) -> DynFs {
    let fs = SimFs::new().shared();
    let running = counter::start(&fs, snapshot_count).unwrap();
    for id in 1..=25 {
        running.node.propose(id, "x".into()).unwrap();
        running.told.recv_timeout(TIMEOUT).unwrap();
    }
    if snapshot_count < 25 {
        running.snapshots.recv_timeout(TIMEOUT).unwrap();
    }
    running.node.stop();
    fs
}

fn start_incomplete(fs: &DynFs, durable_index: u64) -> Result<(Node, Receiver<String>), Error> {
    let options = WalOptions {
        segment_size_bytes: 64 << 10,
        ..WalOptions::default()
    };
    let boot = varve_raftnode::open(fs, WAL.as_ref(), SNAP.as_ref(), options)?;
    let (sender, failures) = channel();
    let state = Box::new(Incomplete { durable_index });
    let config = NodeConfig::new(SystemTime::now());
    let node = Node::start(
        boot,
        &config,
        state,
        Arc::new(NoPeers),
        Arc::new(Failures(sender)),
    )?;
    Ok((node, failures))
}

#[test]
fn state_behind_the_snapshot_is_restored() {
    let running = counter::start(&disk(10), 10).unwrap();
    running.node.propose(26, "last".into()).unwrap();
    while running.told.recv_timeout(TIMEOUT).unwrap().1 != "last" {}
    assert_eq!(running.applied.lock().len(), 26);
    running.node.stop();
}

#[test]
fn failed_restore_fails_the_start() {
    let error = start_incomplete(&disk(10), 3).unwrap_err();
    assert!(
        matches!(
            error,
            Error::Restore {
                durable_index: 3,
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn state_ahead_of_the_wal_fails_the_start() {
    let error = start_incomplete(&disk(10), 1000).unwrap_err();
    assert!(matches!(error, Error::StateAhead { .. }), "{error}");
}

#[test]
fn ignoring_the_initial_conf_change_is_reported() {
    let (node, failures) = start_incomplete(&disk(1000), 0).unwrap();
    let failure = failures.recv_timeout(TIMEOUT).unwrap();
    assert!(failure.contains("ignored a conf change"), "{failure}");
    node.stop();
}

#[test]
fn an_emptied_segment_is_corruption_unless_the_member_never_syncs() {
    for length in [0, 4096] {
        let fs = disk(1000);
        let newest = Path::new(WAL).join("0000000000000001-0000000000000064.wal");
        let file = fs.open(&newest, OpenOptions::create_new()).unwrap();
        file.set_len(length).unwrap();
        drop(file);
        let open = |unsafe_no_fsync| {
            let options = WalOptions {
                segment_size_bytes: 64 << 10,
                unsafe_no_fsync,
                ..WalOptions::default()
            };
            varve_raftnode::open(&fs, WAL.as_ref(), SNAP.as_ref(), options).map(drop)
        };
        let error = open(false).unwrap_err().to_string();
        assert!(error.contains("has lost its header"), "{error}");
        assert_eq!(fs.read(&newest).unwrap().len() as u64, length);
        open(true).unwrap();
    }
}
