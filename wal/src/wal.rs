//! The ways to a log.
use std::path::Path;

use varve_proto::raftpb::HardState;
use varve_proto::walpb::Snapshot;
use varve_vfs::{DynFs, anchor};

use crate::appender::Appender;
use crate::error::Result;
use crate::options::WalOptions;
use crate::read_only::ReadOnly;
use crate::reader::Reader;
use crate::{check, create, dir, repair};

/// A namespace: what can be done with a log's directory.
#[derive(Clone, Copy, Debug)]
pub struct Wal;

impl Wal {
    /// Whether `dir` holds a log: a name that ends in `.wal`. A missing directory holds none.
    /// Errors: the system's.
    pub fn exists(fs: &DynFs, dir: &Path) -> Result<bool> {
        dir::holds_log(fs.as_ref(), dir)
    }

    /// Creates a log whose every segment begins with `metadata`, durably, and opens it for append.
    ///
    /// Missing parents of `dir` are created; other files in `dir` are kept. Errors:
    /// [`Error::AlreadyExists`](crate::Error::AlreadyExists), or the system's.
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # use varve_proto::walpb::Snapshot;
    /// # use varve_vfs::RealFs;
    /// # use varve_wal::{Wal, WalOptions};
    /// # let (fs, dir) = (RealFs::shared(), std::path::Path::new("wal"));
    /// let options = WalOptions { segment_size_bytes: 16 << 20, ..WalOptions::default() };
    /// let log = Wal::create(&fs, dir, b"member 1 of cluster 2", options)?;
    /// assert_eq!(log.last_index(), 0);
    /// log.close()?;
    /// # Ok::<(), varve_wal::Error>(())
    /// ```
    pub fn create(
        fs: &DynFs,
        dir: &Path,
        metadata: &[u8],
        options: WalOptions,
    ) -> Result<Appender> {
        create::create(&anchor(fs, dir), dir, metadata, options)
    }

    /// Opens a log for reading from the snapshot `start` on, then for append. Index 0 and term 0 read
    /// all of it. Every segment from there on is locked: [`Error::Locked`](crate::Error::Locked) when
    /// one already is.
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # varve_wal::Wal::create(&varve_vfs::RealFs::shared(), "wal".as_ref(), b"", Default::default())?.close()?;
    /// # use varve_proto::walpb::Snapshot;
    /// # use varve_vfs::RealFs;
    /// # use varve_wal::{Wal, WalOptions};
    /// # let (fs, dir) = (RealFs::shared(), std::path::Path::new("wal"));
    /// let reader = Wal::open(&fs, dir, &Snapshot::default(), WalOptions::default())?;
    /// let (replay, log) = match reader.read_all() {
    ///     // The record that a crash left unfinished was never acknowledged.
    ///     Err(torn) if torn.is_repairable() => {
    ///         Wal::repair(&fs, dir)?;
    ///         Wal::open(&fs, dir, &Snapshot::default(), WalOptions::default())?.read_all()?
    ///     }
    ///     read => read?,
    /// };
    /// assert_eq!(log.last_index(), replay.entries.len() as u64);
    /// log.close()?;
    /// # Ok::<(), varve_wal::Error>(())
    /// ```
    pub fn open(fs: &DynFs, dir: &Path, start: &Snapshot, options: WalOptions) -> Result<Reader> {
        Reader::open(&anchor(fs, dir), dir.to_path_buf(), start, options)
    }

    /// Opens a log for reading only: nothing is locked or written, another process may be appending.
    /// Errors: the system's, and [`Error::NoSegment`](crate::Error::NoSegment).
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # varve_wal::Wal::create(&varve_vfs::RealFs::shared(), "wal".as_ref(), b"", Default::default())?.close()?;
    /// # use varve_proto::walpb::Snapshot;
    /// # use varve_vfs::RealFs;
    /// # use varve_wal::{Wal, WalOptions};
    /// # let (fs, dir) = (RealFs::shared(), std::path::Path::new("wal"));
    /// let log = Wal::open_read_only(&fs, dir, &Snapshot::default())?;
    /// for record in log.records()? {
    ///     let record = record?;
    ///     println!("{:>9} {:?}, {} bytes", record.offset, record.kind, record.data.len());
    /// }
    /// # Ok::<(), varve_wal::Error>(())
    /// ```
    pub fn open_read_only(fs: &DynFs, dir: &Path, start: &Snapshot) -> Result<ReadOnly> {
        ReadOnly::open(fs, dir, start)
    }

    /// Opens all that is left of a log for reading only, however much of its beginning was purged.
    /// Errors: as for [`open_read_only`](Self::open_read_only).
    pub fn open_all_read_only(fs: &DynFs, dir: &Path) -> Result<ReadOnly> {
        ReadOnly::open_all(fs, dir)
    }

    /// Opens a single segment file, under any name, for reading only. The segment's first record
    /// seeds the checksum, so the segments before it are not needed.
    pub fn open_segment_read_only(fs: &DynFs, path: &Path) -> Result<ReadOnly> {
        ReadOnly::open_segment(fs, path)
    }

    /// The recorded snapshots a start may use, oldest first: those whose index does not exceed the
    /// last recorded commit. A torn tail is tolerated.
    /// Other damage is an error that names file and offset.
    pub fn valid_snapshot_entries(fs: &DynFs, dir: &Path) -> Result<Vec<Snapshot>> {
        check::valid_snapshots(fs, dir)
    }

    /// Reads the log from `start` on without keeping it and gives the last hard state. A torn tail is
    /// tolerated; [`Error::SnapshotNotFound`](crate::Error::SnapshotNotFound) when `start` is not in it.
    pub fn verify(fs: &DynFs, dir: &Path, start: &Snapshot) -> Result<HardState> {
        check::verify(fs, dir, start)
    }

    /// Cuts the unfinished record off the newest segment, after copying the segment to
    /// `<segment>.broken`. `Ok(true)`: it did; `Ok(false)`: there was nothing to repair. Damage that no
    /// crash explains is an error and nothing is changed.
    pub fn repair(fs: &DynFs, dir: &Path) -> Result<bool> {
        repair::repair(fs, dir)
    }
}
