//! An archive in S3, Google Cloud Storage or Azure Blob Storage, configured by the environment.
use std::error::Error;
use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{BackoffConfig, MultipartUpload, ObjectStore, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{Builder, Runtime};

use super::http::Connector;
use super::{Content, Store};

const MIN_PART_BYTES: usize = 8 << 20;
/// S3 accepts 10,000 parts. The rest is headroom for encryption overhead.
const TARGET_PARTS: u64 = 9_000;
const CONCURRENCY: usize = 32;

#[derive(Debug)]
pub(crate) struct Bucket {
    url: String,
    prefix: Path,
    client: Box<dyn ObjectStore>,
    runtime: Runtime,
    stall_retries: u32,
}

impl Bucket {
    /// Builds a client that retries each request for up to `retry_timeout`, and repeats a stalled read `stall_retries`
    /// times.
    pub(crate) fn new(url: &str, retry_timeout: Duration, stall_retries: u32) -> io::Result<Self> {
        let url = url.trim_end_matches('/');
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (_bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let retry = RetryConfig {
            backoff: BackoffConfig {
                max_backoff: retry_timeout / 4,
                ..BackoffConfig::default()
            },
            max_retries: 100,
            retry_timeout,
        };
        let client: Box<dyn ObjectStore> = match scheme {
            "s3" => Box::new(
                s3().with_url(url)
                    .with_http_connector(Connector)
                    .with_retry(retry)
                    .build()?,
            ),
            "gs" => Box::new(
                GoogleCloudStorageBuilder::from_env()
                    .with_url(url)
                    .with_http_connector(Connector)
                    .with_retry(retry)
                    .build()?,
            ),
            _ => Box::new(
                MicrosoftAzureBuilder::from_env()
                    .with_url(url)
                    .with_http_connector(Connector)
                    .with_retry(retry)
                    .build()?,
            ),
        };
        Ok(Self {
            url: url.to_owned(),
            prefix: Path::from_url_path(prefix).map_err(io::Error::other)?,
            client,
            stall_retries,
            runtime: Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("archive-io")
                .enable_all()
                .build()?,
        })
    }

    fn key(&self, path: &str) -> Path {
        path.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// Repeats a read that times out. `object_store` does not, because one stall uses up its retry timeout.
    fn run_read<T, F>(&self, request: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        self.run(async {
            for _ in 0..self.stall_retries {
                match request().await {
                    Err(error) if is_timeout(&error) => {
                        tracing::warn!(%error, "retrying a stalled archive request");
                    }
                    result => return result,
                }
            }
            request().await
        })
    }

    fn run<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(|error| {
            // The HTTP client names the cause, such as an untrusted certificate, only in the innermost error.
            let mut text = error.to_string();
            if let Some(cause) = causes(&error)
                .last()
                .map(ToString::to_string)
                .filter(|cause| !text.contains(cause))
            {
                text = format!("{text}: {cause}");
            }
            io::Error::new(io::Error::from(error).kind(), text)
        })
    }
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |&error| error.source())
}

fn is_timeout(error: &object_store::Error) -> bool {
    causes(error)
        .filter_map(<dyn Error>::downcast_ref::<HttpError>)
        .any(|error| error.kind() == HttpErrorKind::Timeout)
}

fn s3() -> AmazonS3Builder {
    // Some S3-compatible stores lack bulk deletes.
    let builder =
        AmazonS3Builder::from_env().with_config(AmazonS3ConfigKey::DisableBulkDelete, "true");
    // Object Lock requires a checksum. The variable is the AWS SDKs' opt-out for stores that reject one.
    let opted_out = std::env::var("AWS_REQUEST_CHECKSUM_CALCULATION")
        .is_ok_and(|value| value.eq_ignore_ascii_case("when_required"));
    if opted_out
        || builder
            .get_config_value(&AmazonS3ConfigKey::Checksum)
            .is_some()
    {
        builder
    } else {
        builder.with_checksum_algorithm(Checksum::SHA256)
    }
}

impl Store for Bucket {
    fn location(&self) -> String {
        self.url.clone()
    }

    fn directories(&self) -> io::Result<Vec<String>> {
        let prefix = Some(&self.prefix).filter(|prefix| !prefix.as_ref().is_empty());
        let listed = self.run_read(|| self.client.list_with_delimiter(prefix))?;
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    fn list(&self, directory: &str, after: &str) -> io::Result<Vec<(String, u64)>> {
        let prefix = self.key(directory);
        let objects = || match after {
            "" => self.client.list(Some(&prefix)),
            after => self
                .client
                .list_with_offset(Some(&prefix), &prefix.clone().join(after)),
        };
        let depth = prefix.parts().count() + 1;
        let children = || {
            objects().try_filter_map(move |object| {
                let name = object
                    .location
                    .filename()
                    .filter(|_| object.location.parts().count() == depth);
                std::future::ready(Ok(name.map(|name| (name.to_owned(), object.size))))
            })
        };
        self.run_read(|| children().try_collect())
    }

    fn write(&self, path: &str, size_hint: u64, content: Content<'_>) -> io::Result<()> {
        let mut upload = Upload {
            bucket: self,
            key: self.key(path),
            part_bytes: part_bytes(size_hint),
            part: Vec::new(),
            multipart: None,
        };
        let result = content(&mut upload).and_then(|()| upload.complete());
        if let (Err(_), Some(multipart)) = (&result, &mut upload.multipart)
            && let Err(error) = self.run(multipart.abort())
        {
            tracing::warn!(path, %error, "failed to abort a multipart upload to the archive");
        }
        result
    }

    fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let key = self.key(path);
        self.run_read(|| self.client.get_range(&key, range.clone()))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.run(self.client.delete(&self.key(path)))
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }
}

fn part_bytes(object_bytes: u64) -> usize {
    usize::try_from(object_bytes / TARGET_PARTS)
        .unwrap_or(usize::MAX)
        .max(MIN_PART_BYTES)
}

/// Uploads a small object with one request, and a large one in equal parts.
struct Upload<'a> {
    bucket: &'a Bucket,
    key: Path,
    part_bytes: usize,
    part: Vec<u8>,
    multipart: Option<Box<dyn MultipartUpload>>,
}

impl Upload<'_> {
    fn complete(&mut self) -> io::Result<()> {
        let (bucket, part) = (self.bucket, std::mem::take(&mut self.part).into());
        match &mut self.multipart {
            None => bucket.run(bucket.client.put(&self.key, part)).map(drop),
            Some(multipart) => {
                bucket.run(multipart.put_part(part))?;
                bucket.run(multipart.complete()).map(drop)
            }
        }
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bucket = self.bucket;
        if self.part.len() == self.part_bytes {
            let multipart = match &mut self.multipart {
                Some(multipart) => multipart,
                none => none.insert(bucket.run(bucket.client.put_multipart(&self.key))?),
            };
            bucket.run(multipart.put_part(std::mem::take(&mut self.part).into()))?;
        }
        let len = bytes.len().min(self.part_bytes - self.part.len());
        self.part.extend_from_slice(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_objects_stay_within_the_part_limits() {
        for gib in [1u64, 78, 79, 1024, 5 * 1024] {
            let part = part_bytes(gib << 30) as u64;
            let encrypted = (gib << 30) / 100 * 101;
            assert!(encrypted.div_ceil(part) <= 10_000, "{gib} GiB");
            assert!((5 << 20..=4000 << 20).contains(&part), "{gib} GiB");
        }
    }
}
