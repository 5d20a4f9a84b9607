//! Storage backends. Every path has the form `TIMELINE/OBJECT`.
use std::fmt;
use std::io::{self, Write};
use std::ops::Range;

use bytes::Bytes;

pub(crate) mod bucket;
pub(crate) mod directory;
mod http;

/// Produces an object's bytes.
pub type Content<'a> = &'a mut dyn FnMut(&mut dyn Write) -> io::Result<()>;

/// A directory or bucket. All methods block.
pub trait Store: fmt::Debug + Send + Sync {
    /// The path or URL to show in messages.
    fn location(&self) -> String;

    /// Lists the top-level directories.
    fn directories(&self) -> io::Result<Vec<String>>;

    /// Lists the names and sizes of the objects in `directory`. Names up to `after` may be omitted.
    fn list(&self, directory: &str, after: &str) -> io::Result<Vec<(String, u64)>>;

    /// Writes an object of about `size_hint` bytes, atomically and durably.
    fn write(&self, path: &str, size_hint: u64, content: Content<'_>) -> io::Result<()>;

    /// Reads part of an object. A missing object gives [`io::ErrorKind::NotFound`].
    fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes>;

    /// Deletes an object.
    fn remove(&self, path: &str) -> io::Result<()>;

    /// Deletes a directory if it is empty. Object stores have no directories to delete.
    fn remove_empty_directory(&self, _directory: &str) -> io::Result<()> {
        Ok(())
    }

    /// The number of requests to run in parallel. With 1, requests run on the caller's thread.
    fn concurrency(&self) -> usize {
        1
    }
}

/// Checks the syntax of an archive URL.
pub fn check_url(url: &str) -> Result<(), String> {
    match url.split_once("://") {
        Some(("file", path)) if path.starts_with('/') => Ok(()),
        Some(("s3" | "gs" | "az", bucket)) if !bucket.is_empty() && !bucket.starts_with('/') => {
            Ok(())
        }
        _ => Err(format!(
            "invalid archive URL {url}: expected file:///DIRECTORY, or s3://, gs:// or az:// with BUCKET/PREFIX"
        )),
    }
}
