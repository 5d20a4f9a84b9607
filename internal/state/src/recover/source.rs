//! Reads one source: a data directory or a part of one, a snapshot or an archive.
//!
//! Corrupt data is known to be useless. Any other failure leaves the contents unknown, and the source unreadable.
mod archive;
mod given;
mod member;

use std::cell::RefCell;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use varve_archive::{ArchiveError, HistorySummary, Position};
use varve_backend::{Backend, Engine, ErrorKind};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::apply::compat::{check_cluster_version, may_serve_v2};
use varve_machine::apply::downgrade::Downgrade;
use varve_machine::fingerprint::Fingerprint;
use varve_machine::{CompatVersion, EngineKind, StartError};
use varve_mvcc::store::hash_snapshot;
use varve_raftnode::membership::Cluster;
use varve_vfs::{DynFs, File, OpenOptions, parent_dir};
use varve_wal::outline::{End, FIRST_TERM, Outline};
use varve_wal::{SegmentName, WalOptions};

pub use self::archive::ArchiveChecks;
pub(super) use self::archive::cluster_of;
use self::archive::{Archived, list_lines};
use self::given::GivenSnapshot;
pub(super) use self::given::{hash_contents, last_position};
pub(super) use self::member::Stopped;
use super::provenance::Recovery;
use super::{Request, is_url};
use crate::database::Database;
use crate::directory::absolute;
use crate::directory::digest::Digest;
use crate::directory::locate::{Kind, Located, locate};
use crate::directory::packed::unpack;
use crate::directory::plan::check_pages;
use crate::evidence::{Depth, Files, LogScan, Objection, Overlap, StoredState};
use crate::layout::{DataDir, unusable};
use crate::read_only::ReadOnlyFs;
use crate::replay::offline::{applier_without_log, without_commits};
use crate::replay::{self, Log, Role, Scratch, Segments, Stored};
use crate::side_file::Contents;

type Failure = Box<dyn Error>;

const EMPTY: &str = "empty";
const LOST_RECORD: &str = "member/recovered is unreadable. If the last recovery has never served, the position above \
    says nothing about its data";

#[derive(Debug, Default)]
pub struct Source {
    /// An absolute path or a URL.
    pub name: String,
    /// What it holds, for the operator. Equal contents give equal lines.
    pub findings: Vec<String>,
    /// The time of an archive's last point.
    pub time: Option<String>,
    /// Whether it may supply data.
    pub is_allowed: bool,
    /// Whether it is the member's directory, or has the files that `--follow` moved from there.
    pub(super) is_own: bool,
    pub is_unreadable: bool,
    /// Whether it is a directory without any of a member's files, as a follower's separate WAL directory is.
    pub(super) is_unrecognized: bool,
    /// Whether a running member has locked it.
    pub is_in_use: bool,
    /// The engine of a data directory, even if its database is corrupt.
    pub engine: Option<EngineKind>,
    pub cluster_id: Option<u64>,
    /// A member that could start from its files, with the term and the index of its last entry.
    pub(super) member: Option<(Stopped, (u64, u64))>,
    /// Set if a recovery or a restore created the database, and no source shows that its cluster has had a leader. Its data is
    /// then still its source's.
    pub(super) unserved: Option<Recovery>,
    /// Whether its database is still the one that `varve recover` created, which every log of that cluster continues.
    pub(super) is_initial: bool,
    /// Whether it is only a database file.
    pub(super) is_snapshot: bool,
    /// Whether it is only a WAL directory.
    pub(super) is_wal_dir: bool,
    pub(super) database: Option<Intact>,
    pub(super) wal: Option<Wal>,
    pub(super) archive: Option<Archived>,
    pub(super) histories: Vec<HistorySummary>,
    pub(super) snapshot: Option<RefCell<GivenSnapshot>>,
    /// A revision that it shows to have existed, apart from those in `database`, `wal` and `histories`.
    pub(super) known_revision: i64,
    /// Why its database may be wrong although it is intact.
    pub(super) doubt: Option<String>,
    /// Whether it is a data directory with a database, but no WAL.
    pub(super) lacks_wal: bool,
    /// Why it could not be read to its end. Nothing can then prove that a result has all of its writes.
    pub(super) damage: Option<&'static str>,
    pub(super) warnings: Vec<String>,
    pub(super) loses_v2_keys: bool,
    pub(super) bytes: u64,
}

/// A database that has passed all checks.
#[derive(Debug)]
pub(super) struct Intact {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) stored: Stored,
    /// The last applied entry. It has a fingerprint only if Varve wrote the database last.
    pub(super) position: Position,
    members: Option<Cluster>,
}

/// The readable part of a WAL.
#[derive(Debug)]
pub(super) struct Wal {
    files: Files,
    pub(super) scan: LogScan,
    pub(super) outline: Outline,
    pub(super) last: Position,
    /// `None` unless a replay from the empty state is possible. Then, whether it is proven to reproduce the database.
    pub(super) rebuilds: Option<bool>,
}

impl Source {
    pub(super) fn of_member(request: &Request) -> Self {
        let mut source = Self::new(absolute(&request.dir.root).display().to_string());
        let read = source.read_directory(request, &request.fs, &request.dir, (true, true));
        source.finish(read)
    }

    pub(super) fn named(request: &Request, name: &str) -> Self {
        let path = absolute(name.as_ref());
        let located = locate(&path);
        let url = match &located {
            _ if is_url(name) => Some(name.to_owned()),
            Ok(found) if found.kind == Kind::Archive => Some(format!("file://{}", path.display())),
            _ => None,
        };
        let mut source = Self::new(url.clone().unwrap_or_else(|| path.display().to_string()));
        source.is_unrecognized = located.as_ref().is_ok_and(|it| it.kind == Kind::OtherDir);
        let read = match url {
            Some(url) => source.read_archive(request, &url),
            None => located
                .map_err(Failure::from)
                .and_then(|it| source.read_path(request, &it)),
        };
        source.finish(read)
    }

    pub(super) fn empty(name: String) -> Self {
        Self::new(name).finish(Ok(()))
    }

    fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    fn finish(mut self, read: Result<(), Failure>) -> Self {
        if let Err(error) = read {
            self.is_in_use = matches!(error.downcast_ref(), Some(StartError::Backend(error)) if matches!(error.kind(), ErrorKind::Locked { .. }));
            if let Some(
                listing @ (ArchiveError::Ambiguous { .. } | ArchiveError::TooEarly { .. }),
            ) = error.downcast_ref()
            {
                let (cause, histories) = list_lines(listing);
                self.fail(&cause);
                self.findings.extend(histories);
            } else {
                self.fail(&error);
            }
        } else if self.findings.is_empty() {
            self.findings.push(EMPTY.to_owned());
        }
        self
    }

    pub(super) fn fail(&mut self, error: &dyn std::fmt::Display) {
        self.findings.push(format!("unreadable: {error}"));
        (self.is_unreadable, self.damage) = (true, Some("is unreadable"));
    }

    fn read_path(&mut self, request: &Request, found: &Located) -> Result<(), Failure> {
        let paths = found
            .path
            .canonicalize()
            .ok()
            .zip(request.dir.member().canonicalize().ok());
        // The member's own source has taken the lock on its files.
        let fs = match paths {
            Some((path, member)) if path.starts_with(&member) => {
                ReadOnlyFs::new(request.fs.clone()).shared()
            }
            _ => request.fs.clone(),
        };
        let parts = match found.kind {
            Kind::Database | Kind::Packed(_) => {
                self.is_snapshot = true;
                self.doubt = found.objection()?.map(|it| it.to_string());
                return self.read_snapshot(&fs, &request.scratch, found);
            }
            Kind::DataDir | Kind::MemberDir => (true, true),
            Kind::SnapDir => (true, false),
            Kind::WalDir => (false, true),
            _ => {
                return Err(found
                    .unexpected("a snapshot, a data directory or an archive")
                    .into());
            }
        };
        // The side files are beside `snap`, also in a directory that is no longer called `member`.
        let member = found.snap.as_deref().map_or(found.path.clone(), parent_dir);
        let mut dir = DataDir::with_member(&found.path, member, found.wal.as_deref());
        dir.snap = found.snap.clone().unwrap_or(dir.snap);
        self.read_directory(request, &fs, &dir, parts)
    }

    fn read_snapshot(
        &mut self,
        fs: &DynFs,
        scratch: &Scratch,
        found: &Located,
    ) -> Result<(), Failure> {
        let path = &found.path;
        // A member's own file must stay locked.
        let (file, fs): (Arc<dyn File>, _) = if found.kind == Kind::Database {
            (fs.open(path, OpenOptions::read_only())?.into(), fs.clone())
        } else {
            let (copy, _) = scratch.file()?;
            unpack(found, &mut |_| (), &mut |block, offset| {
                copy.write_all_at(block, offset).map_err(|error| {
                    let dir = scratch.dir().display();
                    Failure::from(format!("failed to write a temporary copy in {dir}: {error}; set TMPDIR to another directory"))
                })
            })?;
            let copy: Arc<dyn File> = copy.into();
            let unpacked = ReadOnlyFs::new(fs.clone()).with_open_file(path, Arc::clone(&copy));
            (copy, unpacked.shared())
        };
        match Digest::verify(&*file, &mut |_| ())? {
            Digest::Good => {}
            Digest::Absent => self
                .findings
                .push("it has no SHA-256 digest, so a changed value could go unnoticed".to_owned()),
            Digest::Incomplete { .. } => return Err("the file is truncated".into()),
            Digest::Mismatch { .. } => {
                return Err("the file does not match its SHA-256 digest".into());
            }
        }
        let options = BtreeOptions {
            read_only: true,
            mmap: false,
            lock_wait: Duration::ZERO,
            ..BtreeOptions::default()
        };
        let engine = BtreeEngine::open_with_checksums(fs, path, options)?;
        if let Some(error) = engine.check().errors.into_iter().next() {
            return Err(error.into());
        }
        self.check_database(Arc::new(engine))?;
        match self.database {
            Some(_) => Ok(()),
            None => Err("it has applied no Raft entry, so it is not a cluster's database".into()),
        }
    }

    fn read_directory(
        &mut self,
        request: &Request,
        fs: &DynFs,
        dir: &DataDir,
        (has_snap, has_wal): (bool, bool),
    ) -> Result<(), Failure> {
        let mut files = Files::new(fs.clone(), dir.clone());
        (files.options.btree.lock_wait, files.options.lsm.lock_wait) =
            (Duration::ZERO, Duration::ZERO);
        files.options.btree.mmap = false;
        let mut fingerprint = None;
        if has_snap {
            self.doubt = Objection::find(fs, dir)?.map(|it| it.to_string());
            // The files that fail together are examined one by one, which finds the cause again.
            if !(has_wal
                && self
                    .read_member(&files, request.committed_only)
                    .unwrap_or(false))
            {
                fingerprint = self.read_database(&files.database()?)?;
            }
        }
        let lacks_wal = has_wal && !(files.has_wal()? && self.read_wal(files, fingerprint)?);
        if lacks_wal && self.database.is_some() {
            self.findings
                .push(format!("WAL: none in {}", absolute(&dir.wal).display()));
            self.lacks_wal = true;
        } else if lacks_wal && has_snap && fs.exists(&dir.identity())? {
            self.damage = self
                .damage
                .or(Some("has lost its database and its separate WAL"));
        }
        self.is_wal_dir = !has_snap;
        if let Some(database) = &self.database {
            let record = Recovery::read(fs, dir);
            if matches!(record, Contents::Lost) {
                self.findings.push(LOST_RECORD.to_owned());
            }
            let is_own = |it: &Recovery| self.is_of(it.provenance.cluster_id) != Some(false);
            self.unserved = record.found().filter(is_own);
            if let Some(recovery) = &self.unserved {
                // Several states can have a restore's cluster ID, because it is not random.
                self.is_initial = database.position.term == FIRST_TERM && !recovery.is_restore;
                self.cluster_id = Some(recovery.provenance.cluster_id);
            }
        }
        Ok(())
    }

    /// Returns `false` if the files are not one member's.
    fn read_member(&mut self, files: &Files, committed_only: bool) -> Result<bool, StartError> {
        let Some(member) = Stopped::open(files, committed_only)? else {
            return Ok(false);
        };
        let replayed = member.dry_run()?;
        self.keep_database(Arc::clone(&member.engine), replayed.members)?;
        self.engine = Some(member.database.kind);
        self.warnings = replayed.warnings;
        let end = replayed.position;
        self.member = Some((member, (end.term, end.index)));
        Ok(true)
    }

    /// Returns the fingerprint of a corrupt database.
    fn read_database(&mut self, database: &Database) -> Result<Option<Fingerprint>, StartError> {
        let path = database.current_path()?;
        // The journal names the engine of a database that a repair has moved away.
        self.engine = Some(database.kind).filter(|it| path.is_some() || *it != EngineKind::Btree);
        let Some(path) = path else { return Ok(None) };
        let mut check = || {
            if database.kind == EngineKind::Btree {
                check_pages(database, &path)?;
            }
            let engine = database.inspect()?;
            engine.map_or(Ok(()), |engine| self.check_database(engine))
        };
        match check() {
            Err(error) if error.is_database_damage() => {
                self.findings.push(format!("database: corrupt: {error}"));
                self.damage = Some("has a corrupt database");
                Ok(StoredState::read(database, false)?.fingerprint)
            }
            checked => checked.map(|()| None),
        }
    }

    /// Reads every row, and loads the state as a start would.
    fn check_database(&mut self, engine: Arc<dyn Engine>) -> Result<(), StartError> {
        hash_snapshot(&*engine.snapshot()?)?;
        let backend = Backend::open(Arc::clone(&engine), without_commits())?;
        let applier = applier_without_log(backend, None, 0)?;
        let members = applier.parts.cluster.read().clone();
        check_version(members.version())?;
        self.keep_database(engine, Some(members))
    }

    fn keep_database(
        &mut self,
        engine: Arc<dyn Engine>,
        members: Option<Cluster>,
    ) -> Result<(), StartError> {
        let stored = Stored::new(
            Backend::open(Arc::clone(&engine), without_commits())?,
            Role::Backup,
        );
        let stored = stored.map_err(|error| StartError::Other(error.to_string()))?;
        let (term, index, revision) = (stored.term, stored.index, stored.revision);
        if index == 0 {
            return Ok(());
        }
        let fingerprint = Fingerprint::read(&*engine.snapshot()?)?;
        let mut position = fingerprint.map_or(stored.position(), |it| it.position);
        position.revision = revision;
        self.cluster_id = fingerprint.map(|it| it.cluster_id).filter(|id| *id != 0);
        self.findings.push(format!(
            "database: term {term}, index {index}, revision {revision}"
        ));
        self.loses_v2_keys = may_serve_v2(members.as_ref().and_then(Cluster::version));
        self.bytes = engine.sizes().in_use_bytes;
        self.database = Some(Intact {
            engine,
            stored,
            position,
            members,
        });
        Ok(())
    }

    /// Returns `false` if its files are empty.
    fn read_wal(
        &mut self,
        files: Files,
        corrupt_database: Option<Fingerprint>,
    ) -> Result<bool, Failure> {
        let (outline, end) = Outline::read(&files.fs, &files.dir.wal)?;
        let (scan, run) = (files.scan(Depth::Fingerprints)?, outline.run());
        let last = run.clone().next_back().and_then(|index| scan.at(index));
        let cluster_id = scan.metadata.as_ref().map(|wal| wal.cluster_id);
        if let (Some(last), Some(id)) = (last, cluster_id) {
            self.findings.push(format!(
                "WAL of cluster {id:x}: term {}, index {} to {}, committed up to {}",
                last.term,
                run.start,
                last.index,
                outline.committed()
            ));
        }
        let corruption = match &end {
            End::Clean | End::Torn(_) => None,
            End::Hole(tail) => Some(tail.error().to_string()),
            End::Corrupt(error) => Some(error.to_string()),
        };
        let covered =
            corrupt_database.filter(|it| matches!(scan.compare(it.position), Overlap::EqualTo(_)));
        if let Some(error) = &corruption {
            let finding = format!("WAL: corrupt, so its later entries are lost: {error}");
            self.findings.push(finding);
            self.damage = Some("has a corrupt WAL");
        } else if is_truncated(&files)? {
            self.damage = Some("has a WAL whose newest segment seems truncated");
        } else if matches!(end, End::Torn(_)) {
            self.damage = Some("has a WAL whose last write is torn");
        } else if covered.is_some() {
            self.damage = None;
        }
        self.cluster_id = self.cluster_id.or(cluster_id);
        let Some(last) = last else {
            return Ok(corruption.is_some() || cluster_id.is_some());
        };
        let is_complete = run.start == 1
            && outline.starts_at_creation()
            && !scan.began_over_data
            && !files.is_restored(&scan)?;
        let is_proven = covered.is_some_and(|it| it.is_from_empty);
        self.wal = Some(Wal {
            rebuilds: (is_complete && self.database.is_none()).then_some(is_proven),
            files,
            scan,
            outline,
            last,
        });
        Ok(true)
    }

    /// `None` if it does not name its cluster.
    pub(super) fn is_of(&self, cluster_id: u64) -> Option<bool> {
        self.cluster_id.map(|id| id == cluster_id)
    }

    /// The members of the cluster that last served its data.
    pub(super) fn members(&self) -> Option<&Cluster> {
        match &self.unserved {
            Some(recovery) => recovery.source_members.as_ref(),
            None => self.database.as_ref()?.members.as_ref(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.findings == [EMPTY]
    }

    /// Warnings about the parts that could not be read, and so cannot be compared with any other data.
    pub fn blind_spots(&self) -> impl Iterator<Item = String> {
        let name = &self.name;
        // Even a WAL with its member ID may be an older copy.
        let wal = self.lacks_wal.then(|| format!(
            "Warning: {name} has no WAL. The result may lack its latest writes, unless another source is its current WAL."
        ));
        let damage = self.damage.map(|damage| {
            format!("Warning: {name} {damage}, and may have writes that the result lacks.")
        });
        wal.into_iter().chain(damage)
    }

    /// The last entry of each part.
    pub fn ends(&self) -> impl Iterator<Item = Position> {
        let database = self.database.as_ref().map(|it| it.position);
        let wal = self.wal.as_ref().map(|it| it.last);
        // A member's WAL has the entry that its database applied last, unless the WAL ends earlier.
        let is_in_wal = |database: &Position| {
            self.member.is_some() && wal.is_some_and(|wal| wal.index >= database.index)
        };
        let archive = self
            .archive
            .as_ref()
            .map(|it| it.position)
            .filter(|it| it.index > 0);
        database
            .filter(|it| !is_in_wal(it))
            .into_iter()
            .chain(wal)
            .chain(archive)
    }

    /// An upper bound, unless the database is corrupt.
    pub(super) fn highest_revision(&self) -> i64 {
        let base = self.database.as_ref().map_or_default(|it| it.position);
        let last = self.wal.as_ref().map_or(0, |wal| wal.last.index);
        let logged = (base.revision).saturating_add_unsigned(last.saturating_sub(base.index));
        let archived = self.histories.iter().map(|it| it.latest.revision);
        archived.fold(self.known_revision.max(logged), i64::max)
    }
}

/// Fails if the cluster's version is newer than any that Varve supports.
pub(super) fn check_version(version: Option<&str>) -> Result<(), StartError> {
    let [.., newest] = CompatVersion::ALL;
    let checked = version.map_or(Ok(()), |it| {
        check_cluster_version(newest, it, &Downgrade::default())
    });
    checked.map_err(|error| StartError::Other(error.to_string()))
}

/// Whether the newest segment has lost records, although it reads like the end of the log. A segment gets its name with its
/// header, and is preallocated, so it neither begins with zeros nor ends early with data.
fn is_truncated(Files { fs, dir, .. }: &Files) -> Result<bool, StartError> {
    let check = || -> std::io::Result<bool> {
        let names = fs.read_dir(&dir.wal)?.into_iter();
        let Some(newest) = names.filter(|it| SegmentName::parse(it).is_some()).max() else {
            return Ok(false);
        };
        let file = fs.open(&dir.wal.join(newest), OpenOptions::read_only())?;
        let (len, mut first, mut last) = (file.len()?, [0; 8], [0; 16]);
        if let Some(offset) = len.checked_sub(last.len() as u64) {
            file.read_exact_at(&mut first, 0)?;
            file.read_exact_at(&mut last, offset)?;
        }
        Ok(first == [0; 8] || last != [0; 16] && len < WalOptions::default().segment_size_bytes)
    };
    check().map_err(unusable(&dir.wal))
}

impl Wal {
    /// A reader for the entries.
    pub(super) fn log(&self) -> Result<Log, replay::Error> {
        let Files { fs, dir, .. } = &self.files;
        let read = || {
            let segments =
                Segments::Intact(vec![varve_wal::Wal::open_all_read_only(fs, &dir.wal)?]);
            Ok(Log::new(Outline::read(fs, &dir.wal)?.0, segments))
        };
        read().map_err(|error: varve_wal::Error| replay::Error::Input(error.to_string()))
    }
}
