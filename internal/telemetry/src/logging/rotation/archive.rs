//! Old log files: which there are, which go, which are compressed.

use std::fs::File;
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::{name_parts, written_time};
use crate::logging::rotation_config::LogRotation;

const COMPRESSED: &str = ".gz";
const DAY: Duration = Duration::from_hours(24);
/// A time in a name, by its kinds of characters.
const TIME_FORM: &[u8] = b"0000-00-00T00-00-00.000";

/// The thread that looks after old files. Dropping this waits for what it is doing.
#[derive(Debug)]
pub(super) struct Archive {
    wake: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Archive {
    pub(super) fn start(path: &Path, rotation: LogRotation) -> io::Result<Self> {
        if rotation.max_age_days == 0 && rotation.max_backups == 0 && !rotation.compress {
            return Ok(Self {
                wake: None,
                thread: None,
            });
        }
        // One request covers everything that is there when it is carried out.
        let (wake, woken) = sync_channel(1);
        let path = path.to_path_buf();
        let thread = std::thread::Builder::new()
            .name("log-archive".to_owned())
            .spawn(move || {
                while woken.recv().is_ok() {
                    if let Err(error) = tidy(&path, rotation, SystemTime::now()) {
                        tracing::warn!(%error, "failed to compress or remove rotated log files");
                    }
                }
            })?;
        Ok(Self {
            wake: Some(wake),
            thread: Some(thread),
        })
    }

    /// Has old files removed and compressed.
    pub(super) fn tidy(&self) {
        if let Some(wake) = &self.wake {
            // One that waits already will do.
            let _waits = wake.try_send(());
        }
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            // One that panicked has nothing left to do.
            drop(thread.join());
        }
    }
}

/// An old file: the time in its name, and where it lies.
type Old = (String, PathBuf);

/// Removes and compresses what the rotation says.
pub(super) fn tidy(path: &Path, rotation: LogRotation, now: SystemTime) -> io::Result<()> {
    let mut files = old_files(path)?;
    // The newest first.
    files.sort_by(|a, b| b.cmp(a));
    let oldest = (rotation.max_age_days > 0)
        .then(|| now.checked_sub(DAY * rotation.max_age_days))
        .flatten()
        .map(|time| written_time(time, rotation.local_time));
    let mut kept: Vec<&str> = Vec::new();
    for (time, old) in &files {
        // A file and its compressed form count once.
        if kept.last() != Some(&time.as_str()) {
            kept.push(time);
        }
        let too_many = rotation.max_backups > 0 && kept.len() > rotation.max_backups;
        if too_many || oldest.as_ref().is_some_and(|oldest| time < oldest) {
            std::fs::remove_file(old)?;
        } else if rotation.compress && old.extension().is_none_or(|last| last != "gz") {
            compress(old)?;
        }
    }
    Ok(())
}

pub(super) fn old_files(path: &Path) -> io::Result<Vec<Old>> {
    let (prefix, extension) = name_parts(path);
    let dir = match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let time = name.to_str().and_then(|name| {
            let name = name.strip_suffix(COMPRESSED).unwrap_or(name);
            name.strip_prefix(&*prefix)?.strip_suffix(&*extension)
        });
        if let Some(time) = time.filter(|time| is_time(time))
            && entry.file_type()?.is_file()
        {
            files.push((time.to_owned(), entry.path()));
        }
    }
    Ok(files)
}

fn is_time(text: &str) -> bool {
    text.len() == TIME_FORM.len()
        && text.bytes().zip(TIME_FORM).all(|(byte, form)| match form {
            b'0' => byte.is_ascii_digit(),
            other => byte == *other,
        })
}

pub(super) fn compressed_name(old: &Path) -> PathBuf {
    PathBuf::from(format!("{}{COMPRESSED}", old.display()))
}

/// Puts a compressed file in the place of `old`.
fn compress(old: &Path) -> io::Result<()> {
    let whole = compressed_name(old);
    let partial = PathBuf::from(format!("{}.part", whole.display()));
    let mut from = File::open(old)?;
    let into = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(from.metadata()?.permissions().mode())
        .open(&partial)?;
    let mut encoder = GzEncoder::new(into, Compression::default());
    io::copy(&mut from, &mut encoder)?;
    // The copy must be durable before the original is removed.
    encoder.finish()?.sync_all()?;
    std::fs::rename(partial, whole)?;
    File::open(varve_vfs::parent_dir(old))?.sync_all()?;
    std::fs::remove_file(old)
}
