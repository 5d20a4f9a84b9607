//! The name of every file in a data directory, and the checks that precede its use.
//!
//! Lower crates name the files inside the directories that they manage: WAL segments, Raft snapshots, an LSM store's
//! files, and `member/archive` and `member/archive-*`. `docs/formats/repair.md` describes the side files.
use std::io;
use std::path::{Path, PathBuf};

use varve_machine::StartError;
use varve_vfs::{DynFs, OpenOptions};

use crate::refusal::{Evidence, decide};

/// Permission bits of every directory.
const DIR_MODE: u32 = 0o700;
/// Written and removed to prove that a directory is writable.
const TOUCH: &str = ".touch";

// In the data directory.

pub const MEMBER: &str = "member";
/// A `member` directory that is being created.
pub const STAGED: &str = "tmp.member";
/// The work of a `varve recover` that has not finished. No member starts while it exists.
pub const RECOVERY: &str = "tmp.recover";
/// Followed by a number, names the directory with the files that `varve recover` replaced. A separate WAL directory has one too.
pub const REPLACED_PREFIX: &str = "before-recovery-";
/// Self-signed certificates.
pub const FIXTURES: &str = "fixtures";
/// The state of a v2 proxy.
pub const PROXY: &str = "proxy";

// In `member`.

pub const WAL: &str = "wal";
pub const SNAP: &str = "snap";
pub const REPAIR_JOURNAL: &str = "repair";
/// Files that a repair moved aside.
pub const QUARANTINE: &str = "corrupt";
const FORCED: &str = "forced";
const WAS_FORCED: &str = "was-forced";
const OVERRIDE: &str = "override";
const IDENTITY: &str = "identity";
const JOIN: &str = "join";
const JOINED_VERSION: &str = "joined-version";
const REJECTED_LEARNERS: &str = "rejected-learners";
const LOG_CHECK: &str = "log-check";
/// Written by `varveutl promote`, up to Varve 0.5.
const PROMOTION_RECEIPT: &str = "promotion";
const PROVENANCE: &str = "recovered";
const TIMES: &str = "times";
/// Everything that a member keeps in `member`.
pub const MEMBER_ENTRIES: [&str; 18] = [
    WAL,
    SNAP,
    REPAIR_JOURNAL,
    QUARANTINE,
    FORCED,
    WAS_FORCED,
    OVERRIDE,
    IDENTITY,
    JOIN,
    JOINED_VERSION,
    REJECTED_LEARNERS,
    LOG_CHECK,
    PROMOTION_RECEIPT,
    PROVENANCE,
    TIMES,
    "archive",
    "archive-origin",
    "archive-outvoted",
];

// In `member/snap`.

/// The B+tree database, in etcd's format.
pub const DB: &str = "db";
/// Ends the name of a database that was received from the leader.
pub const RECEIVED_DB_SUFFIX: &str = ".snap.db";
/// The B+tree file that a conversion is writing.
pub const CONVERTED_DB: &str = "db.tmp-converted";
/// The LSM engine's numbered stores.
pub const LSM: &str = "lsm";
/// [`LSM`] after a conversion has replaced it.
pub const REPLACED_LSM: &str = "tmp-lsm";
/// A custom engine's stores are in a directory whose name is this prefix and the engine's name.
pub const CUSTOM_ENGINE_PREFIX: &str = "engine-";
/// Marks a database that is another member's unconfirmed copy.
pub const COPIED_MARKER: &str = "db.copied";
/// Marks a database that differs from a quorum's. Replacing the database removes it.
pub const OUTVOTED_MARKER: &str = "db.outvoted";
const INODES: &str = "db.inode";
const REPAIR_SCRATCH: &str = "tmp.repair";
/// The directory in which a restore replays entries.
pub const REPLAY_SCRATCH: &str = "tmp.replay";

/// The page checksums of the B+tree file `database`.
pub fn checksums_of(database: &Path) -> PathBuf {
    varve_backend_btree::Sidecar::Checksums.of(database)
}

/// A member's directories.
#[derive(Clone, Debug)]
pub struct DataDir {
    pub root: PathBuf,
    pub wal: PathBuf,
    pub snap: PathBuf,
    member: PathBuf,
}

impl DataDir {
    /// The paths below `root`; the WAL may be elsewhere.
    pub fn new(root: &Path, wal_dir: Option<&Path>) -> Self {
        Self::with_member(root, root.join(MEMBER), wal_dir)
    }

    /// Like [`new`](Self::new), for a `member` directory that may have been renamed or moved.
    pub fn with_member(root: &Path, member: PathBuf, wal_dir: Option<&Path>) -> Self {
        Self {
            root: root.to_owned(),
            wal: wal_dir.map_or_else(|| member.join(WAL), Path::to_owned),
            snap: member.join(SNAP),
            member,
        }
    }

    /// The directory that holds all of the member's state.
    pub fn member(&self) -> PathBuf {
        self.member.clone()
    }

    /// See [`STAGED`].
    pub fn staged(&self) -> PathBuf {
        self.root.join(STAGED)
    }

    /// See [`RECOVERY`].
    pub fn recovery(&self) -> PathBuf {
        self.root.join(RECOVERY)
    }

    /// See [`PROXY`].
    pub fn proxy(&self) -> PathBuf {
        self.root.join(PROXY)
    }

    /// Where the WAL is without `--wal-dir`.
    pub fn default_wal(&self) -> PathBuf {
        self.member().join(WAL)
    }

    /// Records an unfinished repair.
    pub fn repair_journal(&self) -> PathBuf {
        self.member().join(REPAIR_JOURNAL)
    }

    /// What `varve recover` created this member from.
    pub(crate) fn provenance(&self) -> PathBuf {
        self.member().join(PROVENANCE)
    }

    /// See [`QUARANTINE`].
    pub fn quarantine(&self) -> PathBuf {
        self.member().join(QUARANTINE)
    }

    /// Records that every start since an earlier one had `--force-new-cluster`.
    pub fn forced(&self) -> PathBuf {
        self.member().join(FORCED)
    }

    /// Holds the member's ID if a forced start has begun its history.
    pub(crate) fn was_forced(&self) -> PathBuf {
        self.member().join(WAS_FORCED)
    }

    /// Records that an operator has kept this member's outvoted data, and lists the members whose data that rejected.
    pub fn override_record(&self) -> PathBuf {
        self.member().join(OVERRIDE)
    }

    /// The cluster ID and the member ID of a member with a separate WAL.
    pub fn identity(&self) -> PathBuf {
        self.member().join(IDENTITY)
    }

    /// Records the progress of `--join`.
    pub fn join_record(&self) -> PathBuf {
        self.member().join(JOIN)
    }

    /// Holds the version of the cluster that the member joined.
    pub fn joined_version(&self) -> PathBuf {
        self.member().join(JOINED_VERSION)
    }

    /// Lists the learners that this member has rejected, and that its peers may have accepted.
    pub fn rejected_learners(&self) -> PathBuf {
        self.member().join(REJECTED_LEARNERS)
    }

    /// Records a pending comparison of the WAL with the leader's.
    pub fn log_check(&self) -> PathBuf {
        self.member().join(LOG_CHECK)
    }

    /// Holds the options and the report of the promotion that created the directory.
    pub(crate) fn promotion_receipt(&self) -> PathBuf {
        self.member().join(PROMOTION_RECEIPT)
    }

    /// Maps times to revisions.
    pub fn times(&self) -> PathBuf {
        self.member().join(TIMES)
    }

    /// See [`DB`].
    pub fn db(&self) -> PathBuf {
        self.snap.join(DB)
    }

    /// Left by release 0.2, and deleted at startup.
    pub fn inodes(&self) -> PathBuf {
        self.snap.join(INODES)
    }

    /// The directory in which a repair rebuilds a database.
    pub fn repair_scratch(&self) -> PathBuf {
        self.snap.join(REPAIR_SCRATCH)
    }

    /// The path of the database received with the snapshot at `index`.
    pub fn received_db(&self, index: u64) -> PathBuf {
        self.snap.join(format!("{index:016x}{RECEIVED_DB_SUFFIX}"))
    }

    /// Makes the directories and proves that they can be written.
    ///
    /// # Errors
    /// The path is not a directory, belongs to something else, or cannot be written. Nothing of a
    /// foreign directory is changed.
    pub fn prepare(&self, fs: &DynFs) -> Result<(), StartError> {
        let (names, ours) = (self.identify(fs)?, [MEMBER, FIXTURES]);
        let is_ours = |name: &str| ours.contains(&name) || name.starts_with(REPLACED_PREFIX);
        for name in names.iter().filter(|name| !is_ours(name)) {
            tracing::warn!(filename = %name, data_dir = %self.root.display(),
                "found an unexpected file in the data directory");
        }
        for dir in [&self.root, &self.member(), &self.snap] {
            fs.create_dir_all(dir, DIR_MODE).map_err(unusable(dir))?;
            warn_if_open(fs, dir);
            touch(fs, dir)?;
        }
        // The names must be durable before anything in them is acknowledged. etcd leaves this out: on a
        // file system that orders nothing, a power cut could take a new member's whole log with it.
        for dir in [&self.root, &self.member(), &self.snap] {
            let parent = varve_vfs::parent_dir(dir);
            fs.sync_dir(&parent).map_err(unusable(&parent))?;
        }
        Ok(())
    }

    /// Fails if the root cannot be a member's. Returns the names in it.
    pub(crate) fn identify(&self, fs: &DynFs) -> Result<Vec<String>, StartError> {
        let path = &self.root;
        let (is_dir, names) = match fs.metadata(path) {
            Ok(found) if found.is_dir => (true, fs.read_dir(path).map_err(unusable(path))?),
            Ok(_) => (false, Vec::new()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(e) => return Err(unusable(path)(e)),
        };
        let has_proxy = names.iter().any(|name| name == PROXY);
        decide(Evidence::Root {
            path,
            is_dir,
            has_proxy,
        })?;
        Ok(names)
    }
}

fn warn_if_open(fs: &DynFs, dir: &Path) {
    if let Ok(metadata) = fs.metadata(dir)
        && metadata.mode & 0o077 != 0
    {
        tracing::warn!(path = %dir.display(), mode = format_args!("{:o}", metadata.mode),
            "the directory is accessible to other users; recommended mode is 700");
    }
}

fn touch(fs: &DynFs, dir: &Path) -> Result<(), StartError> {
    let path = dir.join(TOUCH);
    fs.open(&path, OpenOptions::create_truncate())
        .map_err(unusable(dir))?;
    fs.remove_file(&path).map_err(unusable(dir))
}

/// Wraps an I/O error with the path that caused it.
pub fn unusable(path: &Path) -> impl FnOnce(io::Error) -> StartError + use<> {
    let path = path.to_owned();
    move |source| StartError::DataDir { path, source }
}
