//! A log that is being read in order to be continued.
//!
//! The driver opens it at start-up, on its own thread, and gets the [`Appender`] from the reading.
use std::path::PathBuf;
use std::sync::Arc;

use varve_proto::raftpb::Entry;
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;

use crate::appender::Appender;
use crate::dir::{self, Segment};
use crate::error::{Error, Result};
use crate::format::RecordKind;
use crate::options::WalOptions;
use crate::records::{End, Records};
use crate::replay::{Accumulator, Replay};

/// A locked WAL that has not been replayed yet. Call [`Reader::read_all`] to get an appender.
#[derive(Debug)]
pub struct Reader {
    fs: DynFs,
    dir: PathBuf,
    options: WalOptions,
    start: Snapshot,
    segments: Vec<Segment>,
}

impl Reader {
    pub(crate) fn open(
        fs: &DynFs,
        dir: PathBuf,
        start: &Snapshot,
        options: WalOptions,
    ) -> Result<Self> {
        let names = dir::from_index(fs.as_ref(), &dir, start.index)?;
        let segments = dir::open_locked(fs, &dir, &names)?;
        Ok(Self {
            fs: Arc::clone(fs),
            dir,
            options,
            start: start.clone(),
            segments,
        })
    }

    /// Replays the WAL, and returns its contents and an appender positioned at the end.
    ///
    /// The rest of the newest segment is zeroed. If that segment has lost its header, which can happen only with
    /// syncing disabled, the header is rewritten.
    ///
    /// # Errors
    /// - [`Error::Malformed`] if the WAL has no metadata record.
    /// - [`Error::UnexpectedEof`] for a torn tail. If [`Error::is_repairable`], call
    ///   [`Wal::repair`](crate::Wal::repair) once and reopen the WAL.
    pub fn read_all(self) -> Result<(Replay, Appender)> {
        let accumulator = Accumulator::new(&self.start);
        self.read(accumulator, &mut drop)
    }

    /// Like [`read_all`](Self::read_all), but passes the entries to `visit` instead of returning them, so that its memory
    /// does not depend on the WAL's size.
    ///
    /// Each entry replaces the earlier ones from its index on. Entries up to the start snapshot are passed too.
    pub fn read_each(self, mut visit: impl FnMut(Entry)) -> Result<(Replay, Appender)> {
        let accumulator = Accumulator::checking(&self.start);
        self.read(accumulator, &mut visit)
    }

    fn read(
        self,
        mut accumulator: Accumulator,
        visit: &mut dyn FnMut(Entry),
    ) -> Result<(Replay, Appender)> {
        let mut records = Records::new(self.segments.clone())?;
        while let Some(record) = records.next_located()? {
            if record.kind != RecordKind::Entry {
                accumulator.add(record, records.path())?;
            } else if let Some(entry) = accumulator.entry(record, records.path())? {
                visit(entry);
            }
        }
        let end = records.end();
        let head_records = records.head_records();
        if !accumulator.has_metadata() {
            let file = self.tail().path.to_path_buf();
            return Err(Error::Malformed {
                file,
                offset: end.offset,
                what: "the WAL ends before its metadata record",
            });
        }
        let mut last_index = accumulator.last_index;
        if accumulator.matched() {
            last_index = last_index.max(self.start.index);
        }
        let replay = accumulator.finish();
        self.clear_tail(end)?;
        // The last writer may have stopped between renaming a segment and syncing its name.
        let synced = self.fs.sync_dir(&self.dir);
        synced.map_err(Error::io("sync", &self.dir))?;
        let mut appender = Appender::continuing(
            self.fs,
            self.dir,
            self.options,
            self.segments,
            end,
            &replay,
            last_index,
        )?;
        appender.snapshot_index = self.start.index;
        appender.complete_head(head_records)?;
        Ok((replay, appender))
    }

    fn tail(&self) -> &Segment {
        self.segments
            .last()
            .expect("a log without segments is not opened")
    }

    /// Makes everything after the end of the log zero, durably: a torn record of the future is told
    /// from a damaged one by the zeros it was to be written over.
    fn clear_tail(&self, end: End) -> Result<()> {
        let tail = self.tail();
        let was = tail.file.len().map_err(Error::io("stat", &tail.path))?;
        let io = |op| Error::io_at(op, &tail.path, end.offset);
        tail.file.set_len(end.offset).map_err(io("truncate"))?;
        tail.file
            .allocate(was.max(self.options.segment_size_bytes))
            .map_err(io("preallocate"))?;
        if self.options.unsafe_no_fsync {
            return Ok(());
        }
        tail.file.sync_data().map_err(io("sync"))
    }
}
