//! Temporary storage. Each file is unlinked as soon as it is created, so it disappears with the process.
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use varve_backend::{Backend, BackendOptions, Engine};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_proto::prost::Message;
use varve_vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions};

use super::error::Error;
use crate::layout::unusable;

/// The size of a backend's batches.
const BATCH_BYTES: usize = 1 << 20;
/// The size of a spool's buffer.
const BUFFER_BYTES: usize = 128 << 10;
const LENGTH_BYTES: u64 = 8;

/// A directory for temporary files.
#[derive(Clone, Debug)]
pub struct Scratch {
    fs: DynFs,
    dir: PathBuf,
}

impl Scratch {
    pub fn new(fs: DynFs, dir: &Path) -> Self {
        Self {
            fs: Arc::new(Hooked::new(fs, Unlinked)),
            dir: dir.to_owned(),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn new_path(&self) -> PathBuf {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let (pid, count) = (std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        self.dir.join(format!("varve-replay-{pid}-{count}"))
    }

    /// An empty database.
    pub(super) fn backend(&self) -> Result<Backend, Error> {
        open_backend(&self.fs, &self.new_path())
    }

    /// An empty file, and the path that it had.
    pub(crate) fn file(&self) -> Result<(Box<dyn File>, PathBuf), Error> {
        let path = self.new_path();
        let file = self.fs.open(&path, OpenOptions::create());
        Ok((file.map_err(unusable(&path))?, path))
    }

    pub(super) fn spool(&self) -> Result<Spool, Error> {
        let (file, path) = self.file()?;
        Ok(Spool {
            file,
            path,
            buffer: Vec::new(),
            written: 0,
        })
    }
}

/// Opens a B+tree file with bounded memory and no threads.
pub(super) fn open_backend(fs: &DynFs, path: &Path) -> Result<Backend, Error> {
    let options = BtreeOptions {
        mmap: false,
        sidecars: false,
        ..BtreeOptions::default()
    };
    let engine: Arc<dyn Engine> =
        Arc::new(BtreeEngine::open_unverified(fs.clone(), path, options)?);
    let options = BackendOptions {
        batch_bytes: BATCH_BYTES,
        batch_limit: 2048,
        ..BackendOptions::manual()
    };
    Ok(Backend::open(engine, options)?)
}

/// Unlinks new files, and skips syncs.
#[derive(Debug)]
struct Unlinked;

impl FsHooks for Unlinked {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if !options.create {
            return fs.open(path, options);
        }
        let file = fs.open(path, OpenOptions::create_new())?;
        fs.remove_file(path)?;
        Ok(Box::new(Hooked::new(file, Self)))
    }

    fn sync_dir(&self, _: &dyn Fs, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

impl FileHooks for Unlinked {
    fn sync_data(&self, _: &dyn File) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self, _: &dyn File) -> io::Result<()> {
        Ok(())
    }
}

/// An append-only list of messages. Each has its length before and after it, so it can be read in both directions.
#[derive(Debug)]
pub(super) struct Spool {
    file: Box<dyn File>,
    path: PathBuf,
    buffer: Vec<u8>,
    written: u64,
}

impl Spool {
    pub(super) fn push(&mut self, message: &impl Message) -> Result<(), Error> {
        let bytes = message.encode_to_vec();
        let length = (bytes.len() as u64).to_le_bytes();
        for part in [&length[..], &bytes, &length] {
            self.buffer.extend_from_slice(part);
        }
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Error> {
        let written = self.file.write_all_at(&self.buffer, self.written);
        written.map_err(unusable(&self.path))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// A position for [`truncate`](Self::truncate).
    pub(super) fn end(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    pub(super) fn truncate(&mut self, end: u64) -> Result<(), Error> {
        self.flush()?;
        self.written = end;
        Ok(())
    }

    /// Returns a cursor at the start.
    pub(super) fn into_cursor(mut self) -> Result<Cursor, Error> {
        self.flush()?;
        Ok(Cursor {
            spool: self,
            buffer_start: 0,
            position: 0,
        })
    }
}

#[derive(Debug)]
pub(super) struct Cursor {
    spool: Spool,
    /// The file offset of the spool's buffer, which now caches reads.
    buffer_start: u64,
    position: u64,
}

impl Cursor {
    pub(super) fn seek_to_end(&mut self) {
        self.position = self.spool.written;
    }

    pub(super) fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Error> {
        if self.position == self.spool.written {
            return Ok(None);
        }
        let (start, length) = (self.position + LENGTH_BYTES, self.length(self.position)?);
        self.position = start + length + LENGTH_BYTES;
        self.message(start, length).map(Some)
    }

    pub(super) fn previous<M: Message + Default>(&mut self) -> Result<Option<M>, Error> {
        let Some(end) = self.position.checked_sub(LENGTH_BYTES) else {
            return Ok(None);
        };
        let length = self.length(end)?;
        self.position = end - length - LENGTH_BYTES;
        self.message(end - length, length).map(Some)
    }

    fn length(&mut self, offset: u64) -> Result<u64, Error> {
        self.read(offset, LENGTH_BYTES, |bytes| {
            (bytes.try_into().map(u64::from_le_bytes)).map_err(io::Error::other)
        })
    }

    fn message<M: Message + Default>(&mut self, offset: u64, length: u64) -> Result<M, Error> {
        self.read(offset, length, |bytes| {
            M::decode(bytes).map_err(io::Error::other)
        })
    }

    fn read<T>(
        &mut self,
        offset: u64,
        length: u64,
        parse: impl FnOnce(&[u8]) -> io::Result<T>,
    ) -> Result<T, Error> {
        let (spool, start) = (&mut self.spool, &mut self.buffer_start);
        let size = |bytes: u64| usize::try_from(bytes).map_err(io::Error::other);
        let read = || {
            if offset < *start || offset + length > *start + spool.buffer.len() as u64 {
                let margin = BUFFER_BYTES as u64 / 2;
                *start = offset.saturating_sub(margin);
                let end = spool.written.min(offset + length + margin);
                spool.buffer.resize(size(end - *start)?, 0);
                spool.file.read_exact_at(&mut spool.buffer, *start)?;
            }
            parse(&spool.buffer[size(offset - *start)?..][..size(length)?])
        };
        Ok(read().map_err(unusable(&self.spool.path))?)
    }
}
