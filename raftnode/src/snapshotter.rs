//! The snapshot thread: makes raft snapshots durable and lets go of the log before them.
//!
//! # Failure model
//! The steps are ordered so that a crash between any two leaves a directory that boots: the state
//! itself is durable first, then the `.snap` file, then the WAL record that makes it count, and only
//! then, when the raft thread has given up that part of the log, segments are released.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use varve_proto::raftpb::Snapshot;
use varve_snap::{EncodedSnapshot, SnapName, Snapshotter};
use varve_vfs::DynFs;

use crate::event::Event;
use crate::log_writer::LogWriter;
use crate::mailbox::{Mailbox, Outside};
use crate::state_machine::{Fatal, SnapshotWrite};
use crate::status::Published;

/// A WAL segment whose removal takes this long has probably delayed WAL syncs too, as on a disk that is mounted with
/// `discard`. The purge then pauses, so that the delays do not add up.
const SLOW_REMOVAL: Duration = Duration::from_millis(10);
/// The limit on the pauses of one purge, which also delay the next snapshot and a shutdown.
const MAX_PURGE_PAUSES: Duration = Duration::from_secs(2);

/// What the snapshot thread does, in order.
pub(crate) enum Job {
    /// A snapshot that is to be saved.
    Save {
        snapshot: Snapshot,
        make_durable: Box<dyn FnOnce() -> Result<(), Fatal> + Send>,
        when_saved: Box<dyn FnOnce() -> Result<(), Fatal> + Send>,
    },
    /// The log up to this index is no longer needed.
    Release { index: u64 },
}

pub(crate) struct SnapshotThread {
    pub(crate) jobs: Arc<Mailbox<Job>>,
    pub(crate) snapshotter: Snapshotter,
    pub(crate) writer: Arc<LogWriter>,
    pub(crate) published: Arc<Published>,
    pub(crate) raft: Arc<Mailbox<Event>>,
    pub(crate) fs: DynFs,
    pub(crate) wal_dir: PathBuf,
    pub(crate) max_wals: usize,
    pub(crate) max_snapshots: usize,
}

impl SnapshotThread {
    pub(crate) fn run(self) {
        let (mut jobs, mut none) = (Vec::new(), Vec::new());
        loop {
            self.jobs.drain(&mut jobs, &mut none, Outside::Leave, None);
            if jobs.is_empty() {
                return;
            }
            if let Err(error) = self.work_off(&mut jobs) {
                return self.raft.push(Event::Failed(error));
            }
        }
    }

    /// Does jobs, in order.
    pub(crate) fn work_off(&self, jobs: &mut Vec<Job>) -> Result<(), Fatal> {
        for job in jobs.drain(..) {
            match job {
                Job::Save {
                    snapshot,
                    make_durable,
                    when_saved,
                } => {
                    make_durable()?;
                    self.save(snapshot, when_saved)?;
                }
                Job::Release { index } => self.release(index)?,
            }
        }
        Ok(())
    }

    fn save(
        &self,
        snapshot: Snapshot,
        when_saved: Box<dyn FnOnce() -> Result<(), Fatal> + Send>,
    ) -> Result<(), Fatal> {
        let name = SnapName {
            term: snapshot.metadata.term,
            index: snapshot.metadata.index,
        };
        let start = Instant::now();
        let encoded = EncodedSnapshot::new(&snapshot);
        let encode = start.elapsed();
        self.snapshotter.save_encoded(&encoded)?;
        let write = SnapshotWrite {
            encode,
            write: start.elapsed().saturating_sub(encode),
        };
        self.writer
            .save_snapshot(&snapshot, self.published.durable.get())?;
        when_saved()?;
        self.snapshotter.release_snap_dbs(name.index)?;
        if self.max_snapshots > 0 {
            self.snapshotter.purge(self.max_snapshots, name)?;
        }
        self.raft.push(Event::SnapshotSaved {
            snapshot: Box::new(snapshot),
            write,
        });
        Ok(())
    }

    fn release(&self, index: u64) -> Result<(), Fatal> {
        self.writer.release_to(index)?;
        if self.max_wals > 0 {
            let (mut began, mut budget) = (Instant::now(), MAX_PURGE_PAUSES);
            varve_wal::purge_with(&self.fs, &self.wal_dir, self.max_wals, || {
                let took = began.elapsed();
                if took >= SLOW_REMOVAL {
                    let pause = (took * 2).min(budget);
                    budget = budget.saturating_sub(pause);
                    std::thread::sleep(pause);
                }
                began = Instant::now();
            })?;
        }
        Ok(())
    }
}
