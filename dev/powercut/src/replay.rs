//! Replays a write log, and checks the states that a power loss could have left.

use std::collections::HashSet;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use anyhow::{Error, Result};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::disk::{Device, Disk};
use crate::workload::Workload;
use crate::write_log::{Block, Flush};

#[derive(Default)]
pub(crate) struct Report {
    /// States with exactly the durable writes.
    pub flush_points: usize,
    /// States that also have a random half of the blocks that were waiting for the next flush.
    pub partial_points: usize,
    /// Points at which the files or the acknowledged steps differed from all earlier points.
    pub distinct: usize,
    /// The first failed check, which ends the replay.
    pub violation: Option<Error>,
}

/// An error means that the test could not run, and says nothing about the workload.
pub(crate) fn check(disk: &Disk, log: &[Flush], workload: &dyn Workload) -> Result<Report> {
    let replayed = Device::for_replay()?;
    let (mut report, mut seen) = (Report::default(), HashSet::new());
    let mut check_point = |extra: &[&Block], acknowledged| -> Result<Result<()>> {
        let copy = replayed.copy()?;
        copy.write(extra.iter().copied())?;
        let verdict = disk.mount(&copy, |dir| -> Result<_> {
            let mut hasher = DefaultHasher::new();
            hash_tree(dir, &mut hasher)?;
            let is_new = seen.insert((hasher.finish(), acknowledged));
            Ok(is_new.then(|| workload.check(dir, acknowledged)))
        })??;
        copy.remove()?;
        Ok(verdict.unwrap_or(Ok(())))
    };
    let mut random = fastrand::Rng::with_seed(1);
    for (number, flush) in log.iter().enumerate() {
        if let Some(acknowledged) = flush.acknowledged {
            report.flush_points += 1;
            let (mut verdict, mut when) = (check_point(&[], acknowledged)?, "before");
            if verdict.is_ok() && flush.blocks.len() > 1 {
                report.partial_points += 1;
                let half: Vec<_> = flush.blocks.iter().filter(|_| random.bool()).collect();
                (verdict, when) = (check_point(&half, acknowledged)?, "during");
            }
            if let Err(error) = verdict {
                let point = format!("{when} flush {number}, {acknowledged} steps acknowledged");
                report.violation = Some(error.context(point));
                break;
            }
        }
        replayed.write(&flush.blocks)?;
    }
    report.distinct = seen.len();
    replayed.remove()?;
    Ok(report)
}

/// Hashes the names, inode numbers and contents below `path`. Skips holes, because preallocated files are large.
fn hash_tree(path: &Path, hasher: &mut DefaultHasher) -> Result<()> {
    let metadata = fs::metadata(path)?;
    (path, metadata.ino()).hash(hasher);
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            hash_tree(&entry?.path(), hasher)?;
        }
        return Ok(());
    }
    metadata.len().hash(hasher);
    let file = File::open(path)?;
    // A read can fill the page cache ahead, which would turn a preallocated range into data.
    let (mut extents, mut end) = (Vec::new(), 0);
    loop {
        let start = match seek(&file, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => break,
            start => start?,
        };
        end = seek(&file, SeekFrom::Hole(start))?;
        extents.push((start, usize::try_from(end - start)?));
    }
    for (start, len) in extents {
        let mut data = vec![0; len];
        file.read_exact_at(&mut data, start)?;
        (start, data).hash(hasher);
    }
    Ok(())
}
