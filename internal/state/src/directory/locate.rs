//! Identifies a path that a user passed to a tool, and finds the member that it belongs to.
//!
//! Files are identified by content, because backups have arbitrary names. The name decides only if the content is
//! unrecognizable, so that the file's own tool can report the corruption.
use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use varve_machine::StartError;
use varve_snap::SnapName;
use varve_syntax::shell;
use varve_vfs::RealFs;
use varve_wal::SegmentName;

use crate::database::generations::number as store_number;
use crate::evidence::Objection;
use crate::layout::{
    CUSTOM_ENGINE_PREFIX, DB, DataDir, LSM, MEMBER, RECEIVED_DB_SUFFIX, SNAP, WAL,
};

mod content;

pub use content::{HEAD_BYTES, Kind, Packing, identify};

/// The file that every LSM store has.
const MANIFEST: &str = "manifest";

/// What a path is.
#[derive(Clone, Debug)]
pub struct Located {
    /// The path as it was given.
    pub path: PathBuf,
    pub kind: Kind,
    /// The data directory that the path is or lies in. A renamed copy of `member` has none.
    pub data_dir: Option<PathBuf>,
    /// The WAL directory of the same member. It need not exist, since the member may use `--wal-dir`.
    pub wal: Option<PathBuf>,
    /// The snapshot directory of the same member. It need not exist.
    pub snap: Option<PathBuf>,
}

/// Identifies `path` on the real file system.
///
/// # Errors
/// The path does not exist or cannot be read.
pub fn locate(path: &Path) -> io::Result<Located> {
    let kind = kind_of(path).map_err(|error| {
        let message = format!("failed to access {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })?;
    let mut found = Located {
        path: path.to_owned(),
        kind,
        data_dir: None,
        wal: None,
        snap: None,
    };
    match kind {
        Kind::DataDir => {
            found.set_member(&path.join(MEMBER));
            found.data_dir = Some(path.to_owned());
        }
        Kind::MemberDir => found.set_member(path),
        _ => {
            // The path may be a symbolic link into a member's directory, or lead through one out of it.
            let resolved = || member_above(&path.canonicalize().ok()?, kind);
            if let Some(member) = member_above(path, kind).or_else(resolved) {
                found.set_member(&member);
            }
        }
    }
    match kind {
        Kind::WalDir => found.wal = Some(path.to_owned()),
        Kind::SnapDir => found.snap = Some(path.to_owned()),
        _ => {}
    }
    Ok(found)
}

impl Located {
    fn set_member(&mut self, member: &Path) {
        // A symbolic link to `member` is not a renamed copy.
        let mut names = [Some(member.to_owned()), member.canonicalize().ok()]
            .into_iter()
            .flatten();
        self.data_dir = names.find(|it| is_named(it, MEMBER)).map(|it| parent(&it));
        self.wal = Some(member.join(WAL));
        self.snap = Some(member.join(SNAP));
    }

    /// The data directory that the path is or lies in, for a tool that needs all of a member's files.
    pub fn require_data_dir(&self) -> io::Result<&Path> {
        match (&self.data_dir, self.kind) {
            (Some(dir), _) if !self.stands_for(dir) => Err(io::Error::other(format!(
                "{} is not the member's current database or WAL; to use those, pass {}",
                self.path.display(),
                dir.display()
            ))),
            (Some(dir), _) => Ok(dir),
            (None, Kind::MemberDir) => Err(io::Error::other(format!(
                "{} is a renamed member directory; move it to DIR/{MEMBER}, and pass DIR",
                self.path.display()
            ))),
            (None, _) => Err(self.unexpected("a data directory")),
        }
    }

    /// Whether a tool that works on `data_dir` reads this path. It would never read a copy such as `db.bak`.
    fn stands_for(&self, data_dir: &Path) -> bool {
        let [wal, snap] = [WAL, SNAP].map(|name| data_dir.join(MEMBER).join(name));
        let mut used = vec![snap.join(DB), snap.join(LSM)];
        used.extend(locate(&snap.join(LSM)).and_then(|it| it.lsm_store()));
        let names = names_in(&wal).into_iter().flatten();
        used.extend(
            names
                .filter(|name| SegmentName::parse(name).is_some())
                .map(|name| wal.join(name)),
        );
        used.extend([wal, snap]);
        let mut used = used.iter().flat_map(|path| path.canonicalize());
        matches!(self.kind, Kind::DataDir | Kind::MemberDir)
            || self
                .path
                .canonicalize()
                .is_ok_and(|path| used.any(|it| it == path))
    }

    /// The objection to the member's database, unless the path is no member's, or is only a backup in its directory.
    pub fn objection(&self) -> Result<Option<Objection>, StartError> {
        let Some(snap) = &self.snap else {
            return Ok(None);
        };
        let is_in = |name| {
            let paths = self
                .path
                .canonicalize()
                .ok()
                .zip(snap.join(name).canonicalize().ok());
            paths.is_some_and(|(path, database)| path.starts_with(database))
        };
        let is_member = matches!(
            self.kind,
            Kind::DataDir | Kind::MemberDir | Kind::SnapDir | Kind::WalDir | Kind::WalSegment
        );
        if !is_member && !is_in(DB) && !is_in(LSM) {
            return Ok(None);
        }
        let mut dir = DataDir::with_member(&self.path, parent(snap), None);
        dir.snap.clone_from(snap);
        Objection::find(&RealFs::shared(), &dir)
    }

    /// The store that an [`LsmStore`](Kind::LsmStore) path is, or the current one of those that it holds.
    pub fn lsm_store(&self) -> io::Result<PathBuf> {
        if self.path.join(MANIFEST).is_file() {
            return Ok(self.path.clone());
        }
        let names = names_in(&self.path)?.into_iter();
        let newest = names.filter(|name| store_number(name).is_some()).max();
        Ok(self.path.join(newest.ok_or(io::ErrorKind::NotFound)?))
    }

    /// The error for a tool that needs `wanted`, such as "a WAL". It says what the path is, and what to run.
    pub fn unexpected(&self, wanted: &str) -> io::Error {
        let (path, kind) = (self.path.display(), self.kind.description());
        let message = match self.advice() {
            Some(advice) => format!("{path} is {kind}, not {wanted}; {advice}"),
            None => format!("{path} is {kind}, not {wanted}"),
        };
        io::Error::new(io::ErrorKind::InvalidInput, message)
    }

    fn advice(&self) -> Option<String> {
        let path = shell::path(&self.path);
        Some(match self.kind {
            Kind::WalDir | Kind::WalSegment => format!("run: etcd-dump-wal {path}"),
            Kind::RaftSnapshot => format!("it holds no v3 keys. Run: etcd-dump-snap {path}"),
            Kind::Database | Kind::LsmStore | Kind::SnapDir | Kind::DataDir | Kind::MemberDir => {
                format!("run: etcd-dump-db info {path}")
            }
            Kind::Archive => format!("run: varveutl archive list {path}"),
            Kind::ArchiveSegment => {
                let archive = shell::path(&parent(&parent(&self.path)));
                format!("run: varveutl archive list {archive}")
            }
            Kind::Packed(packing) => self.unpacking_command(packing),
            Kind::Special => "save its content to a file first".to_owned(),
            Kind::OtherDir | Kind::Empty | Kind::Unknown => return None,
        })
    }

    /// The command writes to a name that is not in use, so that it cannot overwrite a backup or a data directory.
    fn unpacking_command(&self, packing: Packing) -> String {
        let is_tar = |path: &Path| path.extension().is_some_and(|e| e == "tar" || e == "tgz");
        let mut target = self.path.with_extension("");
        let holds_tar = is_tar(&self.path) || is_tar(&target);
        if holds_tar && packing != Packing::Age && is_tar(&target) {
            target.set_extension("");
        }
        // The length bounds the loop if every name appears to exist.
        while target.symlink_metadata().is_ok() && target.as_os_str().len() < 4096 {
            target.add_extension("unpacked");
        }
        let (from, to) = (shell::path(&self.path), shell::path(&target));
        let program = match packing {
            Packing::Age => return format!("decrypt it first: age -d -i KEY_FILE -o {to} {from}"),
            Packing::Zip => return format!("extract it first: unzip {from} -d {to}"),
            Packing::Tar => None,
            Packing::Gzip => Some("gzip"),
            Packing::Zstd => Some("zstd"),
            Packing::Xz => Some("xz"),
            Packing::Bzip2 => Some("bzip2"),
        };
        match program.filter(|_| !holds_tar) {
            Some(program) => format!("decompress it first: {program} -dc < {from} > {to}"),
            None => format!("extract it first: mkdir {to} && tar -xf {from} -C {to}"),
        }
    }
}

fn kind_of(path: &Path) -> io::Result<Kind> {
    let metadata = fs::metadata(path)?;
    if metadata.is_dir() {
        return kind_of_directory(path);
    }
    // Opening a pipe could block, and reading it would consume its data.
    if !metadata.is_file() {
        return Ok(Kind::Special);
    }
    let mut head = Vec::new();
    let read = fs::File::open(path)?
        .take(HEAD_BYTES as u64)
        .read_to_end(&mut head);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match (identify(&head), kind_by_name(&name)) {
        // A bad sector is for the file's own tool to report, or to salvage.
        (Kind::Empty | Kind::Unknown, Some(named)) => Ok(named),
        (Kind::Empty, None) => read.map(|_| Kind::Empty),
        (kind, _) => Ok(kind),
    }
}

/// The kind of a file that has one of the names that a member uses.
fn kind_by_name(name: &str) -> Option<Kind> {
    let name = name.strip_suffix(".broken").unwrap_or(name);
    if SegmentName::parse(name).is_some() {
        Some(Kind::WalSegment)
    } else if SnapName::parse(name).is_some() {
        Some(Kind::RaftSnapshot)
    } else {
        (name == DB || name.ends_with(RECEIVED_DB_SUFFIX)).then_some(Kind::Database)
    }
}

fn kind_of_directory(dir: &Path) -> io::Result<Kind> {
    // The user may be allowed to enter a data directory, but not to list it.
    if dir.join(MEMBER).is_dir() {
        return Ok(Kind::DataDir);
    }
    let names = names_in(dir)?;
    let has_file = |name| dir.join(name).is_file();
    Ok(if holds_snapshots(dir, &names) {
        Kind::SnapDir
    } else if has_file(MANIFEST) {
        Kind::LsmStore
    } else if holds_segments(&names) {
        Kind::WalDir
    } else if is_member(dir) {
        Kind::MemberDir
    } else if holds_stores(dir, &names) {
        Kind::LsmStore
    } else if is_named(dir, WAL) && is_member(&parent(dir)) {
        Kind::WalDir
    } else if is_named(dir, SNAP) && is_member(&parent(dir)) {
        Kind::SnapDir
    } else if names.iter().any(|name| is_timeline(&dir.join(name))) {
        Kind::Archive
    } else {
        Kind::OtherDir
    })
}

fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    fs::read_dir(dir)?.map(|entry| entry.map(name)).collect()
}

fn holds_segments(names: &[String]) -> bool {
    names.iter().any(|name| SegmentName::parse(name).is_some())
}

fn holds_snapshots(dir: &Path, names: &[String]) -> bool {
    names.iter().any(|name| match kind_by_name(name) {
        Some(Kind::Database | Kind::RaftSnapshot) => !dir.join(name).is_dir(),
        _ => (name == LSM || name.starts_with(CUSTOM_ENGINE_PREFIX)) && dir.join(name).is_dir(),
    })
}

fn holds_stores(dir: &Path, names: &[String]) -> bool {
    let is_store = |name: &String| store_number(name).is_some() && dir.join(name).is_dir();
    names.iter().any(is_store)
}

/// Every timeline of an archive has a heartbeat.
fn is_timeline(dir: &Path) -> bool {
    names_in(dir).is_ok_and(|names| names.iter().any(|name| name.starts_with("head-")))
}

/// Whether `dir` is `member` or a renamed copy. A `--wal-dir` named `wal` does not make its parent one.
fn is_member(dir: &Path) -> bool {
    let (snap, wal) = (dir.join(SNAP), dir.join(WAL));
    if is_named(dir, MEMBER) {
        return snap.is_dir() || wal.is_dir();
    }
    names_in(&snap).is_ok_and(|names| holds_snapshots(&snap, &names))
}

/// The `member` directory in whose `wal` or `snap` the path lies.
fn member_above(path: &Path, kind: Kind) -> Option<PathBuf> {
    let (name, dir) = match kind {
        Kind::WalDir => (WAL, path.to_owned()),
        Kind::WalSegment => (WAL, parent(path)),
        Kind::SnapDir => (SNAP, path.to_owned()),
        Kind::Database | Kind::RaftSnapshot => (SNAP, parent(path)),
        Kind::LsmStore if is_named(path, LSM) => (SNAP, parent(path)),
        Kind::LsmStore => (SNAP, parent(&parent(path))),
        _ => return None,
    };
    let member = parent(&dir);
    (is_named(&dir, name) && is_member(&member)).then_some(member)
}

/// Unlike [`Path::parent`], this also works for `.` and `..`.
fn parent(path: &Path) -> PathBuf {
    match path.file_name() {
        Some(_) => varve_vfs::parent_dir(path),
        None => path.join(".."),
    }
}

fn is_named(path: &Path, name: &str) -> bool {
    let name = Some(OsStr::new(name));
    match path.file_name() {
        None => path.canonicalize().is_ok_and(|it| it.file_name() == name),
        given => given == name,
    }
}

#[cfg(test)]
mod tests;
