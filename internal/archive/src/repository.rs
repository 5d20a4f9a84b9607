//! Typed, checked and optionally encrypted access to the objects in a store.
use std::io::{self, Read};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use varve_vfs::owner;

use crate::encryption::{Keys, decrypt, read_error};
use crate::error::{ArchiveError, Result};
use crate::format::manifest;
use crate::format::name::Name;
use crate::format::position::fingerprint;
use crate::format::segment::{self, Batch};
use crate::store::bucket::Bucket;
use crate::store::directory::Directory;
use crate::store::{Store, check_url};

/// An archive's store and keys.
#[derive(Clone, Debug)]
pub struct Repository {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) keys: Option<Arc<Keys>>,
    pub(crate) concurrency: usize,
}

/// A stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) directory: Arc<str>,
    pub(crate) name: Name,
    pub(crate) bytes: u64,
}

impl Object {
    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.directory, self.name)
    }
}

impl Repository {
    /// Uses a custom store.
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self {
            concurrency: store.concurrency(),
            store,
            keys: None,
        }
    }

    /// Prepares to restore from `url`. Failed requests are retried for 30 seconds.
    pub fn for_reading(url: &str) -> Result<Self> {
        Self::open(url, Duration::from_secs(30), 2)
    }

    /// Prepares to archive to `url`. Requests fail sooner, because the archiver reports the failure and then retries.
    pub fn for_writing(url: &str) -> Result<Self> {
        Self::open(url, Duration::from_secs(3), 0)
    }

    fn open(url: &str, retry_timeout: Duration, stall_retries: u32) -> Result<Self> {
        check_url(url).map_err(ArchiveError::Other)?;
        Ok(Self::new(match url.strip_prefix("file://") {
            Some(root) => Arc::new(Directory::new(owner::preserving_fs(), root)),
            None => Arc::new(
                Bucket::new(url, retry_timeout, stall_retries).map_err(|error| {
                    ArchiveError::Other(format!("failed to open archive {url}: {error}"))
                })?,
            ),
        }))
    }

    /// Sets the keys that encrypt new objects and decrypt existing ones.
    #[must_use]
    pub fn with_keys(mut self, keys: Option<Keys>) -> Self {
        self.keys = keys.map(Arc::new);
        self
    }

    /// Overrides the number of parallel downloads.
    #[must_use]
    pub fn with_concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency;
        self
    }

    pub(crate) fn location(&self, path: &str) -> PathBuf {
        match path {
            "" => self.store.location().into(),
            path => PathBuf::from(self.store.location()).join(path),
        }
    }

    pub(crate) fn corrupt(&self, object: &Object, offset: u64, what: &str) -> ArchiveError {
        ArchiveError::Damaged {
            path: self.location(&object.path()),
            offset,
            what: what.to_owned(),
        }
    }

    pub(crate) fn list(&self, directory: &str, after: &str) -> Result<Vec<(String, u64)>> {
        self.store
            .list(directory, after)
            .map_err(ArchiveError::io("list", &self.location(directory)))
    }

    /// Deletes an object, unless another member has already pruned it.
    pub(crate) fn remove(&self, path: &str) -> Result<()> {
        match self.store.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.map_err(ArchiveError::io("delete", &self.location(path))),
        }
    }

    /// Reads stored bytes without decrypting them.
    pub(crate) fn read_raw(&self, object: &Object, range: Range<u64>) -> Result<Bytes> {
        let path = object.path();
        let bytes = self
            .store
            .read(&path, range.clone())
            .map_err(ArchiveError::io("read", &self.location(&path)))?;
        let end = range.start + bytes.len() as u64;
        if end != range.end {
            return Err(self.corrupt(object, end, "the object is truncated"));
        }
        Ok(bytes)
    }

    pub(crate) fn plaintext<'a>(
        &self,
        object: &Object,
        stored: impl Read + 'a,
    ) -> Result<Box<dyn Read + 'a>> {
        if !object.name.is_encrypted {
            return Ok(Box::new(stored));
        }
        Ok(Box::new(decrypt(
            self.keys.as_deref(),
            &self.location(&object.path()),
            stored,
        )?))
    }

    pub(crate) fn read(&self, object: &Object) -> Result<Bytes> {
        let stored = self.read_raw(object, 0..object.bytes)?;
        if !object.name.is_encrypted {
            return Ok(stored);
        }
        let mut bytes = Vec::with_capacity(stored.len());
        let result = self.plaintext(object, &*stored)?.read_to_end(&mut bytes);
        result.map_err(|error| {
            read_error(&self.location(&object.path()), bytes.len() as u64, error)
        })?;
        Ok(bytes.into())
    }

    pub(crate) fn read_json<T: DeserializeOwned>(&self, object: &Object) -> Result<T> {
        manifest::decode(&self.location(&object.path()), &self.read(object)?)
    }

    /// Reads a segment and checks that it holds the entries that its name promises.
    pub(crate) fn read_segment(&self, object: &Object) -> Result<Vec<Batch>> {
        let batches = segment::decode(self.read(object)?)
            .map_err(|error| self.corrupt(object, error.offset as u64, &error.what))?;
        let name = object.name;
        let indexes = batches
            .iter()
            .flat_map(|batch| &batch.entries)
            .map(|entry| entry.index);
        let end = batches.iter().fold(name.previous, |previous, batch| {
            fingerprint(previous, &batch.entries)
        });
        if !indexes.eq(name.first..=name.end.index) || (!name.is_v1 && end != name.end.fingerprint)
        {
            return Err(self.corrupt(
                object,
                object.bytes,
                "the segment is truncated or does not match its name",
            ));
        }
        Ok(batches)
    }
}
