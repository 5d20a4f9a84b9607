//! A log that is only looked at: no locks, no writes, a live member's directory is fine.
use std::path::Path;

use varve_proto::walpb::Snapshot;
use varve_vfs::{DynFs, OpenOptions};

use crate::dir::{self, Segment};
use crate::error::{Error, Result};
use crate::name::SegmentName;
use crate::records::Records;
use crate::replay::{Accumulator, Replay};

/// A read-only view of a WAL, starting at a snapshot. It takes no locks.
#[derive(Clone, Debug)]
pub struct ReadOnly {
    dir: std::path::PathBuf,
    start: Snapshot,
    segments: Vec<Segment>,
}

impl ReadOnly {
    pub(crate) fn open(fs: &DynFs, dir: &Path, start: &Snapshot) -> Result<Self> {
        let list = || dir::from_index(fs.as_ref(), dir, start.index);
        let segments = dir::open_unlocked(fs, dir, list)?;
        Ok(Self {
            dir: dir.to_path_buf(),
            start: start.clone(),
            segments,
        })
    }

    /// Opens every segment after the last gap in their sequence.
    pub(crate) fn open_all(fs: &DynFs, dir: &Path) -> Result<Self> {
        let segments = dir::open_unlocked(fs, dir, || dir::newest_run(fs.as_ref(), dir))?;
        Ok(Self {
            dir: dir.to_path_buf(),
            start: Snapshot::default(),
            segments,
        })
    }

    /// Opens one segment file. A name that is not a segment name is reported as the first segment's.
    pub(crate) fn open_segment(fs: &DynFs, path: &Path) -> Result<Self> {
        let file = fs.open(path, OpenOptions::read_only());
        let name = path.file_name().and_then(std::ffi::OsStr::to_str);
        let name = name.and_then(SegmentName::parse);
        Ok(Self {
            dir: varve_vfs::parent_dir(path),
            start: Snapshot::default(),
            segments: vec![Segment {
                name: name.unwrap_or(SegmentName::FIRST),
                path: path.into(),
                file: file.map_err(Error::io("open", path))?.into(),
            }],
        })
    }

    /// The segments that will be read, oldest first.
    pub fn segments(&self) -> impl Iterator<Item = (SegmentName, &Path)> {
        self.segments
            .iter()
            .map(|segment| (segment.name, &*segment.path))
    }

    /// Iterates over all records in order.
    ///
    /// # Errors
    /// This call and each item can fail with an I/O or corruption error.
    pub fn records(&self) -> Result<Records> {
        Records::new(self.segments.clone())
    }

    /// Replays the WAL. A torn tail, which is normal during a concurrent write, is treated as the end.
    ///
    /// # Errors
    /// [`Error::SnapshotNotFound`] if the WAL has no record of the start snapshot, or an I/O or corruption error.
    pub fn read_all(self) -> Result<Replay> {
        let mut accumulator = Accumulator::new(&self.start);
        accumulator.add_all(&mut self.records()?)?;
        if !accumulator.matched() {
            let Snapshot { index, term, .. } = self.start;
            return Err(Error::SnapshotNotFound {
                dir: self.dir,
                index,
                term,
            });
        }
        Ok(accumulator.finish())
    }
}
