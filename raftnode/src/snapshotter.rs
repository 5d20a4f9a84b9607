//! The snapshot thread: makes raft snapshots durable and lets go of the log before them.
//!
//! # Failure model
//! The steps are ordered so that a crash between any two leaves a directory that boots: the state
//! itself is durable first, then the `.snap` file, then the WAL record that makes it count, and only
//! then, when the raft thread has given up that part of the log, segments are released. A lack of
//! space in the first two steps only postpones the snapshot.
mod pacer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use varve_proto::raftpb::Snapshot;
use varve_snap::{EncodedSnapshot, SnapName, Snapshotter};
use varve_vfs::DynFs;

use crate::event::Event;
use crate::log_writer::LogWriter;
use crate::mailbox::{Mailbox, Outside};
use crate::state_machine::{Fatal, SnapshotPostponed, SnapshotWrite};
use crate::status::Published;
use pacer::Pacer;

/// The most released segments that may wait for their paced removal when more are released.
const MAX_PACED_SEGMENTS: usize = 2;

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
    /// Runs jobs, and removes one released segment at a time between them.
    pub(crate) fn run(&self) -> Result<(), Fatal> {
        let (mut jobs, mut none, mut pacer) = (Vec::new(), Vec::new(), Pacer::default());
        // An earlier run may have left more segments than this one retains.
        pacer.start(Instant::now());
        loop {
            self.jobs
                .drain(&mut jobs, &mut none, Outside::Leave, pacer.due());
            if jobs.is_empty() && self.jobs.is_closed() {
                return Ok(());
            }
            if self.run_jobs(&mut jobs)? {
                if pacer.due().is_some() {
                    self.purge(MAX_PACED_SEGMENTS, usize::MAX)?;
                }
                pacer.start(Instant::now());
            }
            let began = Instant::now();
            if pacer.due().is_some_and(|due| due <= began) {
                match self.purge(0, 1)? {
                    0 => pacer.finish(),
                    _ => pacer.removed(began, Instant::now()),
                }
            }
        }
    }

    /// Runs jobs in order, and removes all segments that they released.
    pub(crate) fn work_off(&self, jobs: &mut Vec<Job>) -> Result<(), Fatal> {
        if self.run_jobs(jobs)? {
            self.purge(0, usize::MAX)?;
        }
        Ok(())
    }

    /// Returns whether a job released a part of the log.
    fn run_jobs(&self, jobs: &mut Vec<Job>) -> Result<bool, Fatal> {
        let mut released = false;
        for job in jobs.drain(..) {
            match job {
                Job::Save {
                    snapshot,
                    make_durable,
                    when_saved,
                } => match make_durable() {
                    Ok(()) => self.save(snapshot, when_saved)?,
                    Err(error) if error.is::<SnapshotPostponed>() => self.postpone(&*error),
                    Err(error) => return Err(error),
                },
                Job::Release { index } => {
                    self.writer.release_to(index)?;
                    released = true;
                }
            }
        }
        Ok(released)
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
        match self.snapshotter.save_encoded(&encoded) {
            Err(varve_snap::Error::Io { source, .. }) if is_shortage(&source) => {
                self.postpone(&source);
                return Ok(());
            }
            saved => saved?,
        };
        self.published
            .postponed_snapshots
            .store(0, Ordering::Relaxed);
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

    fn postpone(&self, error: &dyn std::error::Error) {
        if self
            .published
            .postponed_snapshots
            .fetch_add(1, Ordering::Relaxed)
            == 0
        {
            tracing::warn!(%error, "failed to save a Raft snapshot; keeping the WAL and retrying");
        }
    }

    /// Removes up to `limit` segments, but leaves `extra` more than are retained. Returns how many it removed.
    fn purge(&self, extra: usize, limit: usize) -> Result<usize, Fatal> {
        if self.max_wals == 0 {
            return Ok(0);
        }
        let keep = self.max_wals.saturating_add(extra);
        Ok(varve_wal::purge_at_most(&self.fs, &self.wal_dir, keep, limit)?.len())
    }
}

fn is_shortage(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded) || varve_vfs::is_out_of_descriptors(error)
}
