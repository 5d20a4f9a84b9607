//! Writes a snapshot file: a bbolt database followed by its SHA-256.
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use varve_backend::{Batch, Bucket, Engine as _};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::schema;
use varve_vfs::{Fs as _, RealFs, parent_dir};

const BATCH_BYTES: usize = 16 << 20;

/// A snapshot that is being built. Dropping it removes the temporary file.
#[derive(Debug)]
pub(super) struct Output {
    engine: BtreeEngine,
    batch: Batch,
    file: Unpublished,
}

/// A temporary file next to its final path.
#[derive(Debug)]
pub(super) struct Unpublished {
    temporary: NamedTempFile,
    path: PathBuf,
}

impl Output {
    pub(super) fn check_is_unused(path: &Path) -> Result<()> {
        let cause = if path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            "it is a directory; specify a file name"
        } else if path.symlink_metadata().is_ok() {
            "it already exists; choose another name"
        } else {
            return Ok(());
        };
        bail!("failed to create {}: {cause}", path.display())
    }

    pub(super) fn create(path: &Path) -> Result<Self> {
        let context = || format!("failed to create {}", path.display());
        let mut prefix = path.file_name().with_context(context)?.to_owned();
        prefix.push(".");
        let mut builder = tempfile::Builder::new();
        let temporary = builder
            .prefix(&prefix)
            .suffix(".part")
            .tempfile_in(parent_dir(path));
        let temporary = temporary.with_context(context)?;
        let mut batch = Batch::new();
        for bucket in schema::ALL_BUCKETS {
            batch.create_bucket(bucket);
        }
        Ok(Self {
            engine: BtreeEngine::open_unverified(
                RealFs::shared(),
                temporary.path(),
                BtreeOptions::default(),
            )
            .map_err(engine_error)?,
            batch,
            file: Unpublished {
                temporary,
                path: path.to_owned(),
            },
        })
    }

    pub(super) fn put(&mut self, bucket: Bucket, key: Bytes, value: &[u8]) -> Result<()> {
        self.batch.put(bucket, key, Bytes::copy_from_slice(value));
        if self.batch.bytes() >= BATCH_BYTES {
            self.engine
                .commit(&std::mem::take(&mut self.batch))
                .map_err(engine_error)?;
        }
        Ok(())
    }

    /// Commits the last batch, appends the checksum and syncs the file.
    pub(super) fn finish(self) -> Result<Unpublished> {
        self.engine.commit(&self.batch).map_err(engine_error)?;
        let len = self.engine.sizes().total_bytes;
        self.engine.close().map_err(engine_error)?;
        drop(self.engine);
        let append_checksum = |mut file: &std::fs::File| {
            file.set_len(len)?;
            let mut hasher = Sha256::new();
            let mut database = BufReader::new(file.take(len));
            while !database.fill_buf()?.is_empty() {
                hasher.update(database.buffer());
                database.consume(database.buffer().len());
            }
            file.write_all(&hasher.finalize())?;
            file.sync_all()
        };
        append_checksum(self.file.temporary.as_file())
            .with_context(|| format!("failed to write {}", self.file.path.display()))?;
        Ok(self.file)
    }
}

impl Unpublished {
    /// Gives the file its final name. Fails if another process has taken that name.
    pub(super) fn publish(self) -> Result<()> {
        let context = || format!("failed to create {}", self.path.display());
        let persisted = self.temporary.persist_noclobber(&self.path);
        persisted
            .map_err(|failure| failure.error)
            .with_context(context)?;
        RealFs
            .sync_dir(&parent_dir(&self.path))
            .with_context(context)
    }
}

/// An engine error's message already includes its causes, so they are not chained again.
fn engine_error(error: varve_backend::Error) -> anyhow::Error {
    anyhow!("{error}")
}
