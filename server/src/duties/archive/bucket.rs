//! An archive in an object store: S3, Google Cloud Storage, Azure Blob Storage, and whatever speaks like one of them.
//!
//! Who may use a bucket, and how it is reached, is in the environment: the variables `AWS_*`, `GOOGLE_*` and `AZURE_*`
//! of the crate `object_store`. Objects are written whole and seldom; none is ever written twice with different content.
//!
//! Requests are moved by the thread that waits for them.
use std::io::{self, Read};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{Builder, Runtime};

use super::error::ArchiveError;
use super::place::Place;
use super::requests::OwnClient;

/// Longer objects are sent in parts of this length. Stores take 10,000 parts.
const PART_BYTES: u64 = 8 << 20;
/// More attempts are up to the caller, who says that the first ones failed.
const RETRIES: usize = 2;

/// A bucket, or what has a common prefix in it.
#[derive(Debug)]
pub(super) struct Bucket {
    url: String,
    prefix: Path,
    store: Arc<dyn ObjectStore>,
    runtime: Runtime,
}

impl Bucket {
    /// Prepares for requests; none is sent yet.
    ///
    /// # Errors
    /// The environment lacks something, or the URL names no bucket.
    pub(super) fn new(url: &str) -> Result<Self, ArchiveError> {
        let unusable = |error: &dyn std::fmt::Display| {
            ArchiveError::Other(format!("failed to open archive {url}: {error}"))
        };
        let url = url.trim_end_matches('/');
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (_bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = Path::from_url_path(prefix).map_err(|e| unusable(&e))?;
        let retry = RetryConfig {
            max_retries: RETRIES,
            ..RetryConfig::default()
        };
        let store = match scheme {
            "s3" => AmazonS3Builder::from_env()
                // Not every store that speaks like S3 can remove many at once.
                .with_config(AmazonS3ConfigKey::DisableBulkDelete, "true")
                .with_url(url)
                .with_http_connector(OwnClient)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as Arc<dyn ObjectStore>),
            "gs" => GoogleCloudStorageBuilder::from_env()
                .with_url(url)
                .with_http_connector(OwnClient)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as Arc<dyn ObjectStore>),
            _ => MicrosoftAzureBuilder::from_env()
                .with_url(url)
                .with_http_connector(OwnClient)
                .with_retry(retry)
                .build()
                .map(|store| Arc::new(store) as Arc<dyn ObjectStore>),
        };
        let runtime = Builder::new_current_thread().enable_all().build();
        Ok(Self {
            url: url.to_owned(),
            prefix,
            store: store.map_err(|e| unusable(&e))?,
            runtime: runtime.map_err(|e| unusable(&e))?,
        })
    }

    fn object(&self, path: &str) -> Path {
        path.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// Waits for an answer of the store.
    fn wait<T>(
        &self,
        (op, path): (&'static str, &str),
        answer: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, ArchiveError> {
        let answer = self.runtime.block_on(answer);
        let refused = |error: object_store::Error| {
            ArchiveError::io(op, &self.location(path))(io::Error::from(error))
        };
        answer.map_err(refused)
    }

    fn next_part(&self, path: &str, content: &mut dyn Read) -> Result<Vec<u8>, ArchiveError> {
        let mut part = Vec::new();
        let read = content.take(PART_BYTES).read_to_end(&mut part);
        read.map_err(ArchiveError::io("write", &self.location(path)))?;
        Ok(part)
    }
}

impl Place for Bucket {
    fn location(&self, path: &str) -> PathBuf {
        format!("{}/{path}", self.url).into()
    }

    fn timelines(&self) -> Result<Vec<String>, ArchiveError> {
        let prefix = Some(&self.prefix).filter(|prefix| !prefix.as_ref().is_empty());
        let found = self.wait(("list", ""), self.store.list_with_delimiter(prefix))?;
        let names = found.common_prefixes.iter().filter_map(Path::filename);
        Ok(names.map(str::to_owned).collect())
    }

    fn files(&self, timeline: &str) -> Result<Vec<(String, u64)>, ArchiveError> {
        let prefix = self.object(timeline);
        let found = self.store.list(Some(&prefix)).try_collect::<Vec<_>>();
        let found = self.wait(("list", timeline), found)?;
        let files = found.iter().filter_map(|object| {
            let name = object.location.filename()?;
            Some((name.to_owned(), object.size))
        });
        Ok(files.collect())
    }

    fn make_timeline(&self, _: &str) -> Result<(), ArchiveError> {
        Ok(())
    }

    fn write(&self, path: &str, content: &mut dyn Read) -> Result<u64, ArchiveError> {
        let (op, object) = (("write", path), self.object(path));
        let mut part = self.next_part(path, content)?;
        let mut len = part.len() as u64;
        if len < PART_BYTES {
            self.wait(op, self.store.put(&object, part.into()))?;
            return Ok(len);
        }
        let mut upload = self.wait(op, self.store.put_multipart(&object))?;
        let mut send = || {
            while !part.is_empty() {
                self.wait(op, upload.put_part(std::mem::take(&mut part).into()))?;
                part = self.next_part(path, content)?;
                len += part.len() as u64;
            }
            self.wait(op, upload.complete())
        };
        let sent = send();
        if sent.is_err() {
            // The parts of one that stays unfinished are removed by the bucket's rules.
            drop(self.runtime.block_on(upload.abort()));
        }
        sent.map(|_| len)
    }

    fn read(&self, path: &str, range: Range<u64>) -> Result<Bytes, ArchiveError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let object = self.object(path);
        self.wait(("read", path), self.store.get_range(&object, range))
    }

    fn remove(&self, path: &str) -> Result<(), ArchiveError> {
        let object = self.object(path);
        self.wait(("remove", path), self.store.delete(&object))
    }
}
