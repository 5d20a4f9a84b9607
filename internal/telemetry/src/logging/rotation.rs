//! A log file that gives way to a new one when it is full.
//!
//! The old file is renamed to `name-<time>.ext` and, if asked for, compressed; those that are too old or too many are
//! removed. Names are lumberjack's, the library that etcd uses, so that a directory of etcd's logs is gone on with.
//!
//! Written by the log's thread. Compression and removal have a thread of their own: they take seconds for large files.
//!
//! # Failure model
//! When a new file cannot be made, the old one grows on, and the next attempt comes after as many bytes again. A
//! compressed file gets its name when it is whole; until then the original stays.

mod archive;

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::timestamp;
use crate::logging::rotation_config::LogRotation;
use archive::Archive;

/// Who may read a new log: its owner.
const NEW_FILE_MODE: u32 = 0o600;

/// The newest file of a log.
#[derive(Debug)]
pub struct RotatingFile {
    path: PathBuf,
    rotation: LogRotation,
    file: File,
    /// Bytes in it, or since the last attempt to begin a new one.
    size: u64,
    archive: Archive,
}

impl RotatingFile {
    /// Lists the files that were rotated out of `path`, newest first.
    ///
    /// # Errors
    /// The directory could not be read.
    pub fn rotated(path: &Path) -> io::Result<Vec<PathBuf>> {
        let mut files = archive::old_files(path)?;
        files.sort_by(|a, b| b.cmp(a));
        Ok(files.into_iter().map(|(_, path)| path).collect())
    }

    /// Opens the file at `path` for appending, and creates it if necessary.
    ///
    /// # Errors
    /// The file or its directory could not be opened or created.
    pub fn open(path: &Path, rotation: LogRotation) -> io::Result<Self> {
        if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
            std::fs::create_dir_all(dir)?;
        }
        let file = append_to(path, NEW_FILE_MODE)?;
        let archive = Archive::start(path, rotation)?;
        archive.tidy();
        Ok(Self {
            size: file.metadata()?.len(),
            path: path.to_path_buf(),
            rotation,
            file,
            archive,
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let metadata = self.file.metadata()?;
        if !metadata.is_file() {
            // Never rename a device or a pipe, such as /dev/stdout.
            return Ok(());
        }
        let mode = metadata.permissions().mode();
        let mut now = SystemTime::now();
        let old = loop {
            let old = old_name(&self.path, &written_time(now, self.rotation.local_time));
            if !old.exists() && !archive::compressed_name(&old).exists() {
                break old;
            }
            // Filled within a millisecond.
            now += Duration::from_millis(1);
        };
        // The file may have been moved or deleted since it was opened.
        if let Err(error) = std::fs::rename(&self.path, old)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        self.file = append_to(&self.path, mode)?;
        self.archive.tidy();
        Ok(())
    }
}

impl Write for RotatingFile {
    /// Takes whole lines, which stay together.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let more = u64::try_from(lines.len()).unwrap_or(u64::MAX);
        if self.size > 0 && self.size.saturating_add(more) > self.rotation.max_bytes {
            self.size = 0;
            if let Err(error) = self.rotate() {
                // The log itself is the place to tell.
                let line = super::fatal_line("failed to rotate the log file", &error.to_string());
                self.file
                    .write_all(line.replacen("fatal", "error", 1).as_bytes())?;
            }
        }
        self.file.write_all(lines)?;
        self.size = self.size.saturating_add(more);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn append_to(path: &Path, mode: u32) -> io::Result<File> {
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(mode)
        .open(path)
}

/// A time as it stands in the names of old files: `2026-11-21T06-44-36.123`.
fn written_time(time: SystemTime, local: bool) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
    let offset = if local { local_offset(seconds) } else { 0 };
    let shifted = Duration::new(
        seconds.saturating_add(offset).try_into().unwrap_or(0),
        since.subsec_nanos(),
    );
    let mut text = Vec::new();
    timestamp::write(&mut text, UNIX_EPOCH + shifted);
    let text = String::from_utf8_lossy(&text).replace(':', "-");
    text.trim_end_matches('Z').to_owned()
}

/// Seconds by which this machine's time is ahead of UTC; 0 where nobody knows.
fn local_offset(unix_seconds: i64) -> i64 {
    tz::TimeZone::local()
        .ok()
        .and_then(|zone| {
            let kind = zone.find_local_time_type(unix_seconds).ok()?;
            Some(i64::from(kind.ut_offset()))
        })
        .unwrap_or(0)
}

/// Beginning and end of the names of old files.
fn name_parts(path: &Path) -> (String, String) {
    let text = |part: Option<&std::ffi::OsStr>| {
        part.map_or_else(String::new, |part| part.to_string_lossy().into_owned())
    };
    let extension = path
        .extension()
        .map(|_| format!(".{}", text(path.extension())));
    (
        format!("{}-", text(path.file_stem())),
        extension.unwrap_or_default(),
    )
}

fn old_name(path: &Path, time: &str) -> PathBuf {
    let (prefix, extension) = name_parts(path);
    path.with_file_name(format!("{prefix}{time}{extension}"))
}

#[cfg(test)]
mod tests;
