//! A panic on any of a node's threads stops the node and is reported.
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use varve_proto::raftpb::{ConfChangeSingle, ConfChangeV2, Entry, Message, MessageType, Snapshot};
use varve_raftnode::membership::{Member, cluster_id};
use varve_raftnode::{
    Fatal, Node, Observer, PendingSnapshot, Reconfigure, StateExport, StateMachine, Transport,
    WalWrite,
};
use varve_testkit::wait_for;
use varve_vfs::SimFs;
use varve_wal::WalOptions;

use super::counter::{SNAP, WAL, config};

/// Panics in the first callback on the named thread.
#[derive(Clone)]
struct Trap {
    thread: &'static str,
    failures: Sender<String>,
}

impl Trap {
    fn spring(&self) {
        assert_ne!(std::thread::current().name(), Some(self.thread), "injected");
    }
}

impl StateMachine for Trap {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        self.spring();
        // The first entries add the voters in order.
        for entry in entries.iter().filter(|entry| entry.index <= 3) {
            let changes = vec![ConfChangeSingle {
                node_id: entry.index,
                ..ConfChangeSingle::default()
            }];
            raft.apply_conf_change(
                entry.index,
                ConfChangeV2 {
                    changes,
                    ..ConfChangeV2::default()
                },
            )?;
        }
        Ok(())
    }

    fn durable_index(&self) -> u64 {
        0
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        let trap = self.clone();
        Ok(PendingSnapshot {
            data: bytes::Bytes::new(),
            make_durable: Box::new(move || {
                trap.spring();
                Ok(())
            }),
            when_saved: Box::new(|| Ok(())),
        })
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        Err("there are no peers".into())
    }

    fn restore(&mut self, _: &Snapshot, _: &Path) -> Result<(), Fatal> {
        Err("there are no peers".into())
    }
}

impl Transport for Trap {
    fn send(&self, _: Vec<Message>) {}
    fn send_snapshot(&self, _: Message, _: StateExport) {}
}

impl Observer for Trap {
    fn proposal_dropped(&self, _: u64) {}

    fn wal_written(&self, _: WalWrite) {
        self.spring();
    }

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync)) {
        self.failures.send(error.to_string()).unwrap();
    }
}

fn start(trap: Trap) -> Node {
    let (fs, snap) = (SimFs::new().shared(), Path::new(SNAP));
    fs.create_dir_all(snap, 0o700).unwrap();
    let members: Vec<_> = (1..=3)
        .map(|id| Member {
            id,
            ..Member::default()
        })
        .collect();
    let boot = varve_raftnode::create(
        &fs,
        Path::new(WAL),
        snap,
        &members,
        1,
        cluster_id(1..=3),
        WalOptions::default(),
    );
    Node::start(
        boot.unwrap(),
        &config(1),
        Box::new(trap.clone()),
        Arc::new(trap.clone()),
        Arc::new(trap),
    )
    .unwrap()
}

#[test]
fn every_thread_reports_its_panic() {
    for thread in ["raft", "wal", "apply", "snapshot"] {
        let (failures, reported) = channel();
        let trap = Trap { thread, failures };
        let node = start(trap.clone());
        // A new member accepts a leader without a proof only after it has voted in the first election.
        let _stopped = node.receive(Message {
            r#type: MessageType::MsgVote.into(),
            from: 2,
            to: 1,
            term: 9,
            index: 3,
            log_term: 1,
            ..Message::default()
        });
        // The entry is written, applied and included in a snapshot.
        let mut append = Message {
            r#type: MessageType::MsgApp.into(),
            from: 2,
            to: 1,
            term: 9,
            index: 3,
            log_term: 1,
            entries: vec![Entry {
                index: 4,
                term: 9,
                ..Entry::default()
            }],
            commit: 4,
            ..Message::default()
        };
        let error = wait_for(thread, || {
            // The Raft thread writes the WAL itself until the second voter is applied. Each new term is another write.
            append.term += 1;
            let _stopped = node.receive(append.clone());
            // The Raft thread runs this callback, unless the WAL thread gets there first.
            let trap = trap.clone();
            let _stopped = node.progress(Box::new(move |_| {
                if thread == "raft" {
                    trap.spring();
                }
            }));
            reported.try_recv().ok()
        });
        assert!(error.contains("injected"), "{thread}: {error}");
        node.stop();
    }
}
