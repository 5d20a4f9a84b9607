//! Notices files and directories that an operator has replaced.
use std::io::ErrorKind::NotFound;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_state::StartError;
use varve_state::data_dir::{DataDir, unusable};
use varve_state::database::Database;
use varve_vfs::{DynFs, OpenOptions, durable};

use super::Repair;
use crate::config::EngineKind;

/// Holds the inode numbers of `member/snap` and of the `db` file that the checksums were written for.
const INODES: &str = "db.inode";
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The device and inode, or `None` on a simulated disk.
fn identify(fs: &DynFs, path: &Path) -> std::io::Result<Option<(u64, u64)>> {
    let file = fs.open(path, OpenOptions::read_only())?;
    let metadata = file.as_real().map(std::fs::File::metadata).transpose()?;
    Ok(metadata.map(|metadata| (metadata.dev(), metadata.ino())))
}

/// Whether two paths name one directory, also through a symbolic link or a bind mount. If in doubt, they do.
pub(super) fn is_same_directory(fs: &DynFs, a: &Path, b: &Path) -> bool {
    match (identify(fs, a), identify(fs, b)) {
        (Ok(Some(a)), Ok(Some(b))) => a == b,
        (Ok(None), _) | (_, Ok(None)) => a == b,
        (Err(error), _) | (_, Err(error)) => match error.kind() {
            NotFound => false,
            // A simulated disk has no links, and cannot open a directory.
            std::io::ErrorKind::IsADirectory => a == b,
            _ => true,
        },
    }
}

/// Device numbers can change at a reboot, so only inodes are stored.
fn current_inodes(fs: &DynFs, snap: &Path) -> Option<[u64; 2]> {
    let inode = |path: &Path| Some(identify(fs, path).ok()??.1);
    Some([inode(snap)?, inode(&snap.join("db"))?])
}

fn stored_inodes(fs: &DynFs, snap: &Path) -> Option<[u64; 2]> {
    serde_json::from_slice(&fs.read(&snap.join(INODES)).ok()?).ok()
}

fn note_database(fs: &DynFs, snap: &Path) {
    if let Some([dir, file]) = current_inodes(fs, snap)
        && stored_inodes(fs, snap) != Some([dir, file])
    {
        let path = snap.join(INODES);
        // A stale record would make a corrupt file look swapped.
        if durable::write_file(&**fs, &path, format!("[{dir},{file}]").as_bytes(), 0o600).is_err() {
            drop(fs.remove_file(&path));
        }
    }
}

/// Whether the timestamps that a copy preserved show a write to `db` between a clean stop and the copy.
fn was_edited_before_copy(fs: &DynFs, db: &Path) -> Option<bool> {
    let metadata = |path: &Path| {
        let file = fs.open(path, OpenOptions::read_only()).ok()?;
        file.as_real()?.metadata().ok()
    };
    let modified = |metadata: &std::fs::Metadata| (metadata.mtime(), metadata.mtime_nsec());
    let sidecar = |extension| {
        metadata(&db.with_extension(extension))
            .as_ref()
            .map(modified)
    };
    // A clean stop writes these files last. Media errors change no timestamp.
    let (stopped, file) = (sidecar("hint").max(sidecar("freelist"))?, metadata(db)?);
    let (edited, copied) = (modified(&file), (file.ctime(), file.ctime_nsec()));
    Some(sidecar("sums") <= Some(stopped) && stopped < edited && edited < copied)
}

/// Changes when a volume is mounted over the WAL or the database, or when a WAL appears.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Volumes {
    directories: [Option<(u64, u64)>; 2],
    has_wal: [bool; 2],
}

impl Repair<'_> {
    pub(super) fn volumes(&self) -> Volumes {
        let (fs, dir) = (&self.fs, &self.dir);
        let default_wal = DataDir::new(&dir.root, None).wal;
        Volumes {
            directories: [&dir.wal, &dir.snap].map(|dir| identify(fs, dir).ok().flatten()),
            has_wal: [&dir.wal, &default_wal]
                .map(|wal| varve_raftnode::has_wal(fs, wal).unwrap_or(false)),
        }
    }

    /// Whether `db` is another file than the one that the member wrote. A plain copy of the directory keeps its checksums.
    pub(super) fn is_swapped(&self, database: &Database) -> bool {
        let (fs, snap) = (&self.fs, &self.dir.snap);
        let inodes = stored_inodes(fs, snap).zip(current_inodes(fs, snap));
        database.kind == EngineKind::Btree
            && inodes.is_some_and(|(stored, found)| {
                stored[1] != found[1]
                    && (stored[0] == found[0]
                        || was_edited_before_copy(fs, &snap.join("db")) == Some(true))
            })
    }

    /// Records the file that the member uses. A defragmentation or a received snapshot changes it.
    pub(crate) fn note_database(&self) {
        note_database(&self.fs, &self.dir.snap);
    }

    pub(super) fn remove_saved_index(&self, database: &Database) -> Result<(), StartError> {
        let path = match database.kind {
            EngineKind::Btree => Some(database.path().with_added_extension("hint")),
            EngineKind::Lsm => database.current_path()?.map(|store| store.join("hint")),
            _ => None,
        };
        match path.as_ref().map(|path| (path, self.fs.remove_file(path))) {
            Some((path, Err(error))) if error.kind() != NotFound => Err(unusable(path)(error)),
            _ => Ok(()),
        }
    }

    /// Resolves when the WAL or the database directory was deleted, or hidden by a mount. Writes to its open files would
    /// still succeed, and be lost at the next start.
    pub(crate) fn directory_lost(&self) -> impl Future<Output = StartError> + use<> {
        let (fs, snap) = (self.fs.clone(), self.dir.snap.clone());
        let dirs: Vec<(PathBuf, _)> = [&self.dir.wal, &self.dir.snap]
            .into_iter()
            .filter_map(|dir| Some((dir.clone(), identify(&fs, dir).ok()??)))
            .collect();
        let wal = self.dir.wal.clone();
        let check = move || {
            let is_lost = |(dir, identity): &&(PathBuf, _)| match identify(&fs, dir) {
                Ok(found) => {
                    found != Some(*identity)
                        || *dir == wal && !varve_raftnode::has_wal(&fs, dir).unwrap_or(true)
                }
                Err(error) => error.kind() == NotFound,
            };
            let lost = dirs.iter().find(is_lost).map(|(dir, _)| dir.clone());
            if lost.is_none() {
                note_database(&fs, &snap);
            }
            lost
        };
        async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Ok(Some(dir)) = tokio::task::spawn_blocking(check.clone()).await {
                    let what = format!(
                        "{} was deleted or replaced while the member was running",
                        dir.display()
                    );
                    return StartError::unrecovered(None, what, DIRECTORY_LOST);
                }
            }
        }
    }
}

const DIRECTORY_LOST: &str = "if the directory was moved or a volume was unmounted, put it back. Then start the member \
    again: it checks its files, and prints the steps for this state";
