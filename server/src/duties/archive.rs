//! Connects a member to `varve-archive`.
use std::fmt;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_archive::{Checkpoint, Clock, PendingDatabase, Recorder, Source};
use varve_machine::apply::Image;
use varve_machine::apply::v2_store::V2View;
use varve_machine::propose::Proposal;
use varve_mvcc::store::{RangeOptions, Store};
use varve_proto::raftpb::{Entry, Snapshot};
use varve_raftnode::{
    CommitLimit, Fatal, Node, PendingExport, PendingSnapshot, Published, Reconfigure, StateExport,
    StateMachine,
};

use crate::member::core::Core;
use crate::member::fence::{Fence, Verdict};
use crate::member::readers::{Readers, Revocable};

/// Passes a member's applied entries to the archive's [`Recorder`].
#[derive(Clone)]
pub(crate) struct ArchiveTap {
    pub(crate) recorder: Arc<Recorder>,
    store: Store,
    v2: V2View,
    /// Set once the node runs.
    status: Arc<OnceLock<Arc<Published>>>,
}

impl ArchiveTap {
    /// Wraps `inner`, the state machine over `store` and `v2`.
    pub(crate) fn install(
        inner: Box<dyn StateMachine>,
        store: &Store,
        v2: &V2View,
        clock: Arc<dyn Clock>,
    ) -> (Box<dyn StateMachine>, Self) {
        let tap = Self {
            recorder: Recorder::new(clock, inner.durable_index(), store.revision()),
            store: store.clone(),
            v2: Arc::clone(v2),
            status: Arc::default(),
        };
        (
            Box::new(Recorded {
                inner,
                tap: tap.clone(),
            }),
            tap,
        )
    }

    /// The archiver's access to the running member.
    pub(crate) fn source(&self, core: &Core, seed: u64) -> Box<dyn Source> {
        let node = core.node();
        self.status.get_or_init(|| Arc::clone(node.published()));
        Box::new(MemberSource {
            tap: self.clone(),
            node: node.clone(),
            readers: Arc::clone(core.readers()),
            fence: Arc::clone(core.fence()),
            verdicts: Mutex::new(core.fence().subscribe()),
            max_learners: core.config().max_learners,
            request_ids: Mutex::new(fastrand::Rng::with_seed(seed)),
        })
    }
}

struct MemberSource {
    tap: ArchiveTap,
    node: Node,
    readers: Arc<Readers>,
    fence: Arc<Fence>,
    /// Shows a verdict that began and ended between two of the archiver's steps.
    verdicts: Mutex<watch::Receiver<Option<Verdict>>>,
    max_learners: usize,
    request_ids: Mutex<fastrand::Rng>,
}

impl fmt::Debug for MemberSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberSource").finish_non_exhaustive()
    }
}

impl Source for MemberSource {
    fn read_index(&self, done: Box<dyn FnOnce(u64) + Send>) {
        let _retried_by_the_archiver = self.node.read_index(Box::new(|result| {
            if let Ok(index) = result {
                done(index);
            }
        }));
    }

    fn propose_noop(&self) {
        let id = self.request_ids.lock().u64(..);
        let _retried_by_the_archiver = Proposal::noop(id).submit(&self.node, None);
    }

    fn database(&self) -> io::Result<(u64, Box<dyn Read>)> {
        self.begin_database()?()
    }

    fn begin_database(&self) -> io::Result<PendingDatabase> {
        if self.fence.is_set() {
            return Err(io::Error::other(varve_proto::rpc::OUTVOTED));
        }
        let image = self.tap.store.export().map_err(io::Error::other)?.image;
        let held = self.readers.hold("archive", Mutex::new(Image(image)));
        let held = held.map_err(io::Error::other)?;
        Ok(Box::new(|| {
            let len = held.with(|image| image.lock().0.len());
            let len = len.map_err(io::Error::other)?;
            // With `take`, a revocation after the last byte does not fail the upload.
            Ok((len, Box::new(Base(held).take(len))))
        }))
    }

    fn extra_state(&self) -> String {
        let v2 = self.tap.v2.read().to_json();
        format!(
            r#"{{"max_learners":{},"v2":{}}}"#,
            self.max_learners,
            String::from_utf8_lossy(&v2)
        )
    }

    fn is_outvoted(&self) -> bool {
        let mut verdicts = self.verdicts.lock();
        let verdict = verdicts.borrow_and_update();
        verdict.has_changed() || verdict.is_some()
    }

    fn rejected_members(&self) -> Vec<u64> {
        self.fence.rejected_members()
    }

    fn bumped_revision(&self) -> Option<i64> {
        // A bump writes the only rows that have no key.
        let found = self.tap.store.read_ahead().locate(&RangeOptions::default());
        Some(found.ok()?.revisions.first()?.main)
    }

    fn is_durable(&self, index: u64) -> bool {
        self.node.published().durable().get() >= index
    }

    fn checkpoint(&self, revision: i64) -> Option<Checkpoint> {
        if self.fence.is_set() {
            return None;
        }
        let is_uncompacted = || revision > self.tap.store.compact_revision();
        let hash = is_uncompacted().then(|| self.readers.hash_kv(&self.tap.store, revision))?;
        let hash = hash.ok()?;
        is_uncompacted().then(|| Checkpoint::new(revision, hash.compact_revision, hash.hash))
    }
}

/// The image for a base snapshot. Reading a revoked one fails the upload, which the archiver reports and retries.
struct Base(Arc<Revocable<Mutex<Image>>>);

impl Read for Base {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.0.with(|image| image.lock().read(buf));
        read.map_err(io::Error::other)?
    }
}

struct Recorded {
    inner: Box<dyn StateMachine>,
    tap: ArchiveTap,
}

impl StateMachine for Recorded {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        let is_sole_voter = self
            .tap
            .status
            .get()
            .is_some_and(|status| status.reads_are_linearizable());
        self.tap.recorder.apply(entries, is_sole_voter, || {
            self.inner.apply(entries, raft)?;
            Ok(self.tap.store.revision())
        })
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        self.inner.is_quick(entries)
    }

    fn durable_index(&self) -> u64 {
        self.inner.durable_index()
    }

    fn commit_limit(&self) -> Option<Box<dyn CommitLimit>> {
        self.inner.commit_limit()
    }

    fn wants_snapshot(&self) -> bool {
        self.inner.wants_snapshot()
    }

    fn size_bytes(&self) -> u64 {
        self.inner.size_bytes()
    }

    fn first_snapshot_index(&self) -> u64 {
        self.inner.first_snapshot_index()
    }

    fn withheld_index(&self) -> u64 {
        self.inner.withheld_index()
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        self.inner.snapshot()
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        self.inner.export()
    }

    fn begin_export(&mut self) -> Result<PendingExport, Fatal> {
        self.inner.begin_export()
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        self.tap.recorder.install(snapshot.metadata.index, || {
            self.inner.restore(snapshot, database)
        })
    }
}
