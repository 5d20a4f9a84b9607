//! Loads the database into the page cache after a start, as etcd does with `MAP_POPULATE`, but in the background.
//!
//! A lookup reads only its own pages, so without this the first access to each page would wait for the disk.
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use varve_state::database::Database;
use varve_vfs::{File, IoBudget, OpenOptions};

use crate::config::cgroup;
use crate::runtime::spawn_blocking;

/// A smaller database is soon loaded by its requests.
const MIN_BYTES: u64 = 16 << 20;

/// Whether to load a database of this size. If it does not fit in half the memory, it would evict more useful pages.
pub(super) fn is_worthwhile(bytes: u64) -> bool {
    bytes >= MIN_BYTES && memory_bytes().is_some_and(|memory| bytes <= memory / 2)
}

fn memory_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|l| l.strip_prefix("MemAvailable:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    let limit = cgroup::memory_limit().unwrap_or(u64::MAX);
    Some(limit.min(kib.saturating_mul(1024)))
}

/// The background task. An error only ends it: the engine reports errors in the data that it needs.
pub(super) async fn run(database: Database) {
    match load(database).await {
        Ok(bytes) => tracing::info!(bytes, "loaded the database into the page cache"),
        Err(error) => tracing::warn!(%error, "failed to load the database into the page cache"),
    }
}

async fn load(database: Database) -> io::Result<u64> {
    let (fs, mut total) = (database.fs.clone(), 0);
    for path in spawn_blocking(move || files(&database)).await?? {
        let fs = fs.clone();
        let file: Arc<dyn File> =
            match spawn_blocking(move || fs.open(&path, OpenOptions::read_only())).await? {
                // The engine has deleted it meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?.into(),
            };
        let mut offset = 0;
        loop {
            let (file, began) = (Arc::clone(&file), Instant::now());
            let read = spawn_blocking(move || load_step(&*file, offset));
            match read.await?? {
                0 => break,
                len => offset += len,
            }
            let pause = IoBudget::shared().pause_after(began.elapsed());
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
        total += offset;
    }
    Ok(total)
}

/// Returns the bytes that it has loaded. A plain read would start the kernel's read-ahead, which puts many MiB into the
/// disk's queue at once.
fn load_step(file: &dyn File, offset: u64) -> io::Result<u64> {
    let end = file.len()?.min(offset + IoBudget::STEP_BYTES as u64);
    if end <= offset {
        return Ok(0);
    }
    #[cfg(target_os = "linux")]
    if let Some(real) = file.as_real() {
        // Linux may ignore the rest of a longer request.
        const ADVICE_BYTES: usize = 128 << 10;
        for start in (offset..end).step_by(ADVICE_BYTES) {
            let len = std::num::NonZeroU64::new(ADVICE_BYTES as u64);
            rustix::fs::fadvise(real, start, len, rustix::fs::Advice::WillNeed)?;
        }
    }
    // This waits for the step.
    file.read_at(&mut [0], end - 1)?;
    Ok(end - offset)
}

fn files(database: &Database) -> io::Result<Vec<PathBuf>> {
    let Some(path) = database.current_path().map_err(io::Error::other)? else {
        return Ok(Vec::new());
    };
    if !database.fs.metadata(&path)?.is_dir {
        return Ok(vec![path]);
    }
    let names = database.fs.read_dir(&path)?;
    // The LSM engine's lock file holds only reserved space.
    let data = names.into_iter().filter(|name| name != "lock");
    Ok(data.map(|name| path.join(name)).collect())
}
