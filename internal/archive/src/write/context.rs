//! The state that an archiver's tasks share.
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use varve_vfs::DynFs;

use super::health::Health;
use super::key_check::KeyCheck;
use super::recorder::{Confirmed, Recorder};
use super::space::{SharedDisk, Usage};
use super::upload::{Receipt, upload};
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{Checkpoint, Manifest, Policy, Writer};
use crate::format::name::{Kind, Name};
use crate::repository::{Object, Repository};
use crate::store::Content;

/// Returns the size and contents of a database snapshot. Finding the size may take as long as reading it.
pub type PendingDatabase = Box<dyn FnOnce() -> io::Result<(u64, Box<dyn Read>)>>;

/// The member that is being archived.
pub trait Source: fmt::Debug + Send + Sync {
    /// Starts a ReadIndex request. Calls `done` with the index if a quorum confirms it, and drops `done` otherwise.
    fn read_index(&self, done: Box<dyn FnOnce(u64) + Send>);

    /// Proposes a unique request that changes nothing.
    fn propose_noop(&self);

    /// Returns the size and contents of a stable database snapshot. No entry is applied during the call.
    fn database(&self) -> io::Result<(u64, Box<dyn Read>)>;

    /// Like [`database`](Self::database), but returns a function that finishes the work while entries are applied again.
    fn begin_database(&self) -> io::Result<PendingDatabase> {
        let database = self.database()?;
        Ok(Box::new(|| Ok(database)))
    }

    /// Returns the replicated state outside the database. No entry is applied during the call.
    fn extra_state(&self) -> String;

    /// Hashes the store at `revision`, unless that has been compacted.
    fn checkpoint(&self, revision: i64) -> Option<Checkpoint>;

    /// Whether a quorum has outvoted the member's data at any time since the previous call.
    fn is_outvoted(&self) -> bool;

    /// The IDs of the members that an operator has removed to keep this member's outvoted data.
    fn rejected_members(&self) -> Vec<u64> {
        Vec::new()
    }

    /// The revision that the newest forced start or restore in the member's history has skipped to.
    fn bumped_revision(&self) -> Option<i64> {
        None
    }

    /// Whether the WAL has the applied entry at `index`. A member with a slow disk applies entries before that.
    fn is_durable(&self, _index: u64) -> bool {
        true
    }
}

/// Removes credentials from requests before they are archived.
pub trait Redactor: fmt::Debug + Send + Sync {
    /// Returns a protobuf message that has the same effect as `request` and no credentials, or `None` if `request` has
    /// none. The archive appends field 999, which a replay must ignore.
    fn redact(&self, request: &[u8]) -> io::Result<Option<Vec<u8>>>;
}

/// The identity and local files of an archiving member.
#[derive(Debug)]
pub struct Local {
    pub(super) writer: Writer,
    pub(super) fs: DynFs,
    pub(super) member_dir: PathBuf,
    pub(super) wal_dir: PathBuf,
    pub(super) nonce: u64,
    pub(super) redactor: Option<Box<dyn Redactor>>,
    pub(super) disk: Option<Box<dyn SharedDisk>>,
}

impl Local {
    /// The archiver stores its timeline's name in `member_dir`. `nonce` must be a new random number for each process.
    pub fn new(
        writer: Writer,
        fs: DynFs,
        member_dir: PathBuf,
        wal_dir: PathBuf,
        nonce: u64,
    ) -> Self {
        Self {
            writer,
            fs,
            member_dir,
            wal_dir,
            nonce,
            redactor: None,
            disk: None,
        }
    }

    /// Passes every request through `redactor`.
    #[must_use]
    pub fn with_redactor(mut self, redactor: impl Redactor + 'static) -> Self {
        self.redactor = Some(Box::new(redactor));
        self
    }

    /// Pauses archiving while the member needs the space on `disk`.
    #[must_use]
    pub fn with_disk(mut self, disk: impl SharedDisk + 'static) -> Self {
        self.disk = Some(Box::new(disk));
        self
    }
}

/// The bases that a quorum has outvoted. `verdict` has the rules.
#[derive(Debug, Default)]
pub(super) struct OutvotedBases {
    /// The sequence number of the latest base, including one that is being captured.
    pub(super) last_base: u64,
    /// The value for the manifest.
    pub(super) outvoted_base: Option<u64>,
    pub(super) has_file: bool,
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) repository: Repository,
    pub(super) policy: Policy,
    pub(super) local: Local,
    pub(super) source: Box<dyn Source>,
    pub(super) recorder: Arc<Recorder>,
    pub(super) health: Arc<Health>,
    pub(super) timeline: Arc<str>,
    /// Set once the timeline exists in the archive.
    pub(super) manifest: OnceLock<Mutex<Manifest>>,
    pub(super) handoff: Mutex<Handoff>,
    pub(super) key_check: Mutex<KeyCheck>,
    pub(super) usage: Mutex<Usage>,
    /// Locked before the manifest.
    pub(super) verdict: Mutex<OutvotedBases>,
    pub(super) is_canceled: AtomicBool,
}

/// Work that one task passes to another.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    /// Uploaded segments for the verifier.
    pub(super) segments: Vec<Receipt>,
    /// The confirmation that those segments complete.
    pub(super) confirmed: Option<Confirmed>,
    /// A base that has been read back, for the verifier.
    pub(super) base: Option<BaseReceipt>,
    /// The verifier's request for a new base.
    pub(super) needs_base: bool,
    /// The base that the verified point relies on. The pruner deletes nothing after it.
    pub(super) verified_base: Option<Name>,
    /// Uploaded heartbeats for the pruner, oldest first.
    pub(super) heartbeats: VecDeque<Object>,
}

#[derive(Clone, Debug)]
pub(super) struct BaseReceipt {
    pub(super) database: Receipt,
    pub(super) state: Receipt,
}

impl Context {
    pub(super) fn monotonic_ms(&self) -> u64 {
        self.recorder.clock.monotonic_ms()
    }

    pub(super) fn put(&self, name: Name, bytes: &[u8]) -> Result<Receipt> {
        self.upload(name, bytes.len() as u64, &mut |output| {
            output.write_all(bytes)
        })
    }

    /// Every object is written through this function.
    pub(super) fn upload(
        &self,
        name: Name,
        size_hint: u64,
        content: Content<'_>,
    ) -> Result<Receipt> {
        if self.repository.keys.is_none() {
            self.recheck_keys()?;
        }
        // Only a few small heartbeats are kept, and pruning depends on them.
        if name.kind != Kind::Heartbeat {
            self.check_space(name.kind, size_hint)?;
        }
        let receipt = upload(&self.repository, &self.timeline, name, size_hint, content)?;
        self.usage.lock().add(receipt.object.bytes);
        Ok(receipt)
    }

    pub(super) fn recheck_keys(&self) -> Result<()> {
        self.key_check
            .lock()
            .recheck(&self.repository, &self.timeline)
    }

    pub(super) fn read_back(&self, receipt: &Receipt) -> Result<()> {
        receipt.verify(&self.repository, || self.check_canceled())
    }

    pub(super) fn check_canceled(&self) -> Result<()> {
        if self.is_canceled.load(Ordering::Relaxed) {
            return Err(ArchiveError::Other("canceled by shutdown".to_owned()));
        }
        Ok(())
    }
}
