//! Shows the files of a running B+tree database as a crash would have left them, for the read-only recovery to open.
//!
//! | File | Why its part stays readable |
//! |---|---|
//! | The tree and the index | The writer honors the pin. Only the meta pages and the slots are overwritten, and these are copied. |
//! | The checksums and the log | The writer only appends to them, and replaces or deletes them by name. They are kept open. |
//!
//! The log is captured before the tree. Whatever the writer deletes from it meanwhile is then in that tree.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use varve_backend::{Error, Result};
use varve_backend_btree::{Sidecar, pins};
use varve_vfs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions};
use varve_wal::SegmentName;

use super::log::Log as _;
use super::log::wal::WalLog;
use crate::index::SLOT_BYTES;
use crate::leftover_log::dir_of;

pub(super) mod lock;

/// A capture is repeated if the writer restarts meanwhile, and a listing of the log if a segment disappears.
const MAX_ATTEMPTS: usize = 100;
/// A record that is half copied looks corrupt. After this many attempts, the log is corrupt.
const MAX_UNREADABLE_LOGS: usize = 8;
const SCAN_BYTES: usize = 64 << 10;

/// Pins the newest durable state of the database at `path`, whose file `open` opens. It lasts as long as the returned file
/// system and its files.
pub(super) fn capture(
    fs: &DynFs,
    path: &Path,
    open: impl Fn() -> crate::Result<Box<dyn File>>,
) -> crate::Result<DynFs> {
    let mut unreadable = 0;
    for _ in 0..MAX_ATTEMPTS {
        let files = capture_once(fs, path, open()?)?;
        let [captured, live] = [&files, fs].map(|fs| WalLog::for_reading(fs.clone(), path));
        // Otherwise, the tree may be of a later session than the log.
        if captured.header().is_none_or(|it| Some(it) == live.header()) {
            if unreadable == MAX_UNREADABLE_LOGS || captured.read().is_ok() {
                return Ok(files);
            }
            unreadable += 1;
        }
    }
    let cause = io::Error::other("its writer keeps restarting");
    Err(Error::io("pin a commit of", path, cause).into())
}

fn capture_once(fs: &DynFs, path: &Path, tree: Box<dyn File>) -> Result<DynFs> {
    let log_dir = dir_of(path);
    let log = capture_log(&**fs, &log_dir).map_err(|e| Error::io("read", &log_dir, e))?;
    let (checksums, index) = (Sidecar::Checksums.of(path), Sidecar::Index.of(path));
    let (metas, (len, sidecars)) = pins::pin_newest(&*tree, path, || {
        let opened = match Captured::open(&**fs, &checksums, 0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened.map_err(|error| Error::io("open", &checksums, error))?),
        };
        // Without the index, the reader builds one.
        let sidecars = [opened, Captured::open(&**fs, &index, 2 * SLOT_BYTES).ok()];
        let len = tree.len().map_err(|error| Error::io("stat", path, error))?;
        Ok((len, sidecars))
    })?;
    sync(&*tree).map_err(|error| Error::io("sync", path, error))?;

    let mut files: HashMap<_, _> = [checksums, index].into_iter().zip(sidecars).collect();
    files.insert(path.to_owned(), Some(Captured::new(tree, metas, len)));
    let log_names = log.map(|log| {
        let add = |(name, file): (String, _)| {
            files.insert(log_dir.join(&name), file);
            name
        };
        log.into_iter().map(add).collect()
    });
    Ok(Arc::new(CapturedFs {
        inner: Arc::clone(fs),
        files,
        log_dir,
        log_names,
    }))
}

/// The reader makes durable what it is about to show, because the writer may be stopped before its own sync.
fn sync(file: &dyn File) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, ReadOnlyFilesystem};
    match file.sync_data() {
        // A read-only image, such as SquashFS, has no writer.
        Err(error) if matches!(error.kind(), InvalidInput | ReadOnlyFilesystem) => Ok(()),
        synced => synced,
    }
}

/// The names in the log's directory, with the files of those that are segments.
type CapturedLog = Vec<(String, Option<Captured>)>;

fn capture_log(fs: &dyn Fs, dir: &Path) -> io::Result<Option<CapturedLog>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    for _ in 0..MAX_ATTEMPTS {
        let names = match fs.read_dir(dir) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(None),
            names => names?,
        };
        let open = |name: String| {
            let file = SegmentName::parse(&name).map(|_| Captured::open(fs, &dir.join(&name), 0));
            Ok((name, file.transpose()?))
        };
        let mut log = match names.into_iter().map(open).collect::<io::Result<Vec<_>>>() {
            Err(error) if error.kind() == NotFound => continue,
            log => log?,
        };
        for segment in log.iter_mut().filter_map(|(_, file)| file.as_mut()) {
            segment.ignore_later_appends()?;
            sync(&*segment.file)?;
        }
        return Ok(Some(log));
    }
    Err(io::Error::other("its segments keep disappearing"))
}

/// A file as it was when it was captured.
#[derive(Clone, Debug)]
struct Captured {
    file: Arc<dyn File>,
    /// A copy of its first bytes.
    header: Arc<[u8]>,
    /// The bytes from here on read as zeros, as do those that the writer has truncated since.
    written: u64,
    len: u64,
}

impl Captured {
    fn new(file: Box<dyn File>, header: Vec<u8>, len: u64) -> Self {
        Self {
            file: file.into(),
            header: header.into(),
            written: len,
            len,
        }
    }

    fn open(fs: &dyn Fs, path: &Path, header_bytes: u64) -> io::Result<Self> {
        let file = fs.open(path, OpenOptions::read_only())?;
        let len = file.len()?;
        let mut header = vec![0; at_most(header_bytes.min(len), usize::MAX)];
        file.read_exact_at(&mut header, 0)?;
        Ok(Self::new(file, header, len))
    }

    /// Finds the end of a segment's data. It is preallocated, so its length does not show that.
    fn ignore_later_appends(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; SCAN_BYTES];
        while self.written > 0 {
            let block = &mut buffer[..at_most(self.written, SCAN_BYTES)];
            let start = self.written - block.len() as u64;
            self.read_exact_at(block, start)?;
            let used = block.iter().rposition(|byte| *byte != 0);
            self.written = start + used.map_or(0, |last| last as u64 + 1);
            if used.is_some() {
                break;
            }
        }
        Ok(())
    }
}

fn at_most(count: u64, limit: usize) -> usize {
    usize::try_from(count).map_or(limit, |count| count.min(limit))
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl File for Captured {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let header = &self.header[at_most(offset, self.header.len())..];
        if !header.is_empty() {
            let len = header.len().min(buf.len());
            buf[..len].copy_from_slice(&header[..len]);
            return Ok(len);
        }
        let before = |end: u64| at_most(end.saturating_sub(offset), buf.len());
        let (written, len) = (before(self.written), before(self.len));
        match self.file.read_at(&mut buf[..written], offset)? {
            0 => {
                buf[..len].fill(0);
                Ok(len)
            }
            read => Ok(read),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }

    /// The pin does what the lock would.
    fn try_lock(&self, _: LockKind) -> io::Result<()> {
        Ok(())
    }

    fn as_real(&self) -> Option<&std::fs::File> {
        self.file.as_real()
    }

    fn as_mappable(&self) -> Option<&std::fs::File> {
        self.file.as_mappable()
    }
}

#[derive(Debug)]
struct CapturedFs {
    inner: DynFs,
    /// `None` for a file that was missing.
    files: HashMap<PathBuf, Option<Captured>>,
    log_dir: PathBuf,
    log_names: Option<Vec<String>>,
}

impl CapturedFs {
    /// `None` for a file that is not part of the database.
    fn file(&self, path: &Path) -> Option<io::Result<&Captured>> {
        let file = self.files.get(path)?.as_ref();
        Some(file.ok_or_else(|| io::ErrorKind::NotFound.into()))
    }
}

impl Fs for CapturedFs {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        match self.file(path) {
            _ if options.write => read_only(),
            Some(file) => Ok(Box::new(file?.clone())),
            None => self.inner.open(path, options),
        }
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        if path != self.log_dir {
            return self.inner.read_dir(path);
        }
        Ok(self.log_names.clone().ok_or(io::ErrorKind::NotFound)?)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let (len_bytes, is_dir) = match self.file(path) {
            Some(file) => (file?.len, false),
            None if path == self.log_dir => self.read_dir(path).map(|_| (0, true))?,
            None => return self.inner.metadata(path),
        };
        Ok(Metadata {
            len_bytes,
            is_dir,
            mode: 0o500,
        })
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        read_only()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
}
