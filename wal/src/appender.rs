//! A log that is being continued.
//!
//! Owned by one thread, the driver's log thread. A batch is encoded into one buffer, written with one
//! call and, when asked for, synced with one; see [`Appender::save`].
//!
//! # Invariants
//! 1. `offset` is the end of the log in the newest segment, and everything after it there is zero.
//! 2. After a write or a sync failed nothing is written any more: the kernel may have dropped what it
//!    could not write, and only reading the file again can tell.
//!
//! # Failure model
//! A batch that was not synced may be in the log, or a prefix of it, or a torn record that the next
//! open reports. A cut leaves either the old newest segment, complete, or both: see `cut.rs`.
use std::fmt::Debug;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;

use crate::dir::Segment;
use crate::encode::Encoder;
use crate::error::{Error, Result};
use crate::options::WalOptions;
use crate::pipeline::Pipeline;
use crate::records::End;
use crate::replay::{Replay, check_entry};

mod cut;

/// A batch is handed to the system in pieces of about this many bytes, so that a burst of big entries
/// does not leave a buffer of its size behind.
const WRITE_BYTES: usize = 8 << 20;

/// The result of one [`Appender::save`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SaveStats {
    /// Bytes appended, including framing but not a new segment's header.
    pub written_bytes: u64,
    /// Whether the batch, and everything before it, is durable.
    pub synced: bool,
    /// Whether a new segment was started.
    pub cut: bool,
}

/// Receives a callback before and after each sync, for example to measure fsync latency.
pub trait SyncObserver: Debug + Send {
    /// Called before a sync.
    fn sync_begins(&mut self);
    /// Called after a sync. `ok` is whether it succeeded.
    fn sync_ended(&mut self, ok: bool);
}

/// Appends to a WAL. Returned by [`Wal::create`](crate::Wal::create) and
/// [`Reader::read_all`](crate::Reader::read_all).
///
/// Dropping it without [`Appender::close`] leaves the WAL as a process crash would.
#[derive(Debug)]
pub struct Appender {
    fs: DynFs,
    dir: PathBuf,
    options: WalOptions,
    /// Held, that is locked, segments; the newest last, and never empty.
    segments: Vec<Segment>,
    offset: u64,
    unsynced: bool,
    encoder: Encoder,
    metadata: Bytes,
    state: HardState,
    last_index: u64,
    /// The highest snapshot index that the WAL was opened at or that was saved since.
    pub(crate) snapshot_index: u64,
    pipeline: Pipeline,
    observer: Option<Box<dyn SyncObserver>>,
    poison: Option<String>,
}

impl Appender {
    /// The appender of a log that [`Wal::create`](crate::Wal::create) has just written.
    pub(crate) fn fresh(
        fs: DynFs,
        dir: PathBuf,
        options: WalOptions,
        segment: Segment,
        mut encoder: Encoder,
        metadata: Bytes,
    ) -> Result<Self> {
        let offset = encoder.bytes().len() as u64;
        encoder.clear();
        let pipeline = Pipeline::start(&fs, &dir, options)?;
        Ok(Self {
            fs,
            dir,
            options,
            segments: vec![segment],
            offset,
            unsynced: false,
            encoder,
            metadata,
            state: HardState::default(),
            last_index: 0,
            snapshot_index: 0,
            pipeline,
            observer: None,
            poison: None,
        })
    }

    /// The appender of a log that was read to `end`.
    pub(crate) fn continuing(
        fs: DynFs,
        dir: PathBuf,
        options: WalOptions,
        segments: Vec<Segment>,
        end: End,
        replay: &Replay,
        last_index: u64,
    ) -> Result<Self> {
        let pipeline = Pipeline::start(&fs, &dir, options)?;
        Ok(Self {
            fs,
            dir,
            options,
            segments,
            offset: end.offset,
            unsynced: false,
            encoder: Encoder::continuing(end.crc),
            metadata: replay.metadata.clone(),
            state: replay.hard_state.unwrap_or_default(),
            last_index,
            snapshot_index: 0,
            pipeline,
            observer: None,
            poison: None,
        })
    }

    /// Replaces the options, and extends the newest segment to the new size. A WAL can thus start small, without a spare
    /// segment or a thread, and grow with use.
    ///
    /// # Errors
    /// An I/O error, after which the WAL stays usable.
    pub fn set_options(&mut self, options: WalOptions) -> Result<()> {
        self.check_sound()?;
        let tail = self.tail();
        let allocated = tail.file.allocate(options.segment_size_bytes);
        allocated.map_err(Error::io("preallocate", &tail.path))?;
        // Two threads would use the same temporary names, so the old one stops first.
        let inline = WalOptions {
            inline_pipeline: true,
            ..options
        };
        (self.pipeline, self.options) = (Pipeline::start(&self.fs, &self.dir, inline)?, options);
        self.pipeline = Pipeline::start(&self.fs, &self.dir, options)?;
        Ok(())
    }

    /// Reports all later syncs to `observer`.
    pub fn observe_syncs(&mut self, observer: Box<dyn SyncObserver>) {
        self.observer = Some(observer);
    }

    /// Appends `entries`, followed by the hard state unless that is absent or all zero.
    ///
    /// The batch takes one write. With `must_sync`, one `fdatasync` then makes everything saved so far durable.
    /// Rotating a full segment always syncs. An empty batch without `must_sync` does no I/O.
    ///
    /// # Errors
    /// An I/O error [poisons](Error::Poisoned) the appender. A batch that could not be replayed, such as one that
    /// skips an index, is rejected with [`Error::InvalidEntry`] or [`Error::VoteWithoutTerm`], and the WAL stays
    /// usable.
    pub fn save<'a>(
        &mut self,
        state: Option<&HardState>,
        entries: impl IntoIterator<Item = &'a Entry>,
        must_sync: bool,
    ) -> Result<SaveStats> {
        self.check_sound()?;
        let state = state.filter(|state| **state != HardState::default());
        let entries: Vec<&Entry> = entries.into_iter().collect();
        self.check_batch(state, &entries)?;
        let sizes = entries.iter().map(|entry| entry.encoded_len());
        let cut_early = self.make_room(sizes.chain(state.map(Message::encoded_len)))?;
        let began = self.offset;
        for entry in entries {
            self.encoder.entry(entry);
            self.last_index = entry.index;
            if self.encoder.bytes().len() >= WRITE_BYTES {
                self.flush()?;
            }
        }
        if let Some(state) = state {
            self.encoder.state(state);
            self.state = *state;
        }
        #[cfg(feature = "failpoints")]
        fail::fail_point!("seededEarlyAck", |_| Ok(SaveStats::default()));
        self.flush()?;
        let written_bytes = self.offset - began;
        let cut = written_bytes > 0 && self.offset >= self.options.segment_size_bytes;
        if cut {
            self.cut()?;
        } else if must_sync {
            self.sync()?;
        }
        debug_assert!(
            !(cut || must_sync) || self.is_synced(),
            "a batch is reported as synced, but is not"
        );
        Ok(SaveStats {
            written_bytes,
            synced: cut || must_sync,
            cut: cut || cut_early,
        })
    }

    /// Appends and syncs a snapshot record. Call it after the snapshot itself is durable.
    ///
    /// # Errors
    /// [`Error::ConfStateMissing`] if the index is above 0 and `conf_state` is missing.
    ///
    /// # Examples
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # varve_wal::Wal::create(&varve_vfs::RealFs::shared(), "wal".as_ref(), b"", Default::default())?.close()?;
    /// # use varve_vfs::RealFs;
    /// # use varve_wal::{Wal, WalOptions};
    /// # let (fs, dir) = (RealFs::shared(), std::path::Path::new("wal"));
    /// # let (_, mut log) = Wal::open(&fs, dir, &Default::default(), WalOptions::default())?.read_all()?;
    /// use varve_wal::proto::{raftpb::ConfState, walpb::Snapshot};
    ///
    /// let members = ConfState { voters: vec![1], ..ConfState::default() };
    /// log.save_snapshot(&Snapshot { index: 900, term: 3, conf_state: Some(members) })?;
    /// log.release_to(900)?; // earlier entries are no longer needed
    /// varve_wal::purge(&fs, dir, 5)?;
    /// log.close()?;
    /// # Ok::<(), varve_wal::Error>(())
    /// ```
    pub fn save_snapshot(&mut self, snap: &Snapshot) -> Result<()> {
        self.check_sound()?;
        if snap.index > 0 && snap.conf_state.is_none() {
            return Err(Error::ConfStateMissing { index: snap.index });
        }
        self.make_room([snap.encoded_len()])?;
        self.encoder.snapshot(snap);
        self.snapshot_index = self.snapshot_index.max(snap.index);
        self.last_index = self.last_index.max(snap.index);
        self.flush()?;
        self.sync()
    }

    /// Syncs any unsynced records. A failure [poisons](Error::Poisoned) the appender.
    pub fn sync(&mut self) -> Result<()> {
        self.check_sound()?;
        if !self.unsynced || self.options.unsafe_no_fsync {
            return Ok(());
        }
        if let Some(observer) = &mut self.observer {
            observer.sync_begins();
        }
        varve_vfs::IoBudget::shared().note_request();
        let tail = self.tail();
        let synced = tail
            .file
            .sync_data()
            .map_err(Error::io_at("sync", &tail.path, self.offset));
        if let Some(observer) = &mut self.observer {
            observer.sync_ended(synced.is_ok());
        }
        self.or_poison(synced)?;
        self.unsynced = false;
        Ok(())
    }

    /// Unlocks the segments before the one that may contain `index`, so that [`purge`](crate::purge) can remove
    /// them.
    ///
    /// # Errors
    /// [`Error::Poisoned`] after an earlier I/O error.
    pub fn release_to(&mut self, index: u64) -> Result<()> {
        self.check_sound()?;
        let above = self
            .segments
            .iter()
            .position(|segment| segment.name.index >= index);
        // The segment before the first that begins at or above the index may hold it.
        let needed = above.unwrap_or(self.segments.len()).saturating_sub(1);
        self.segments.drain(..needed);
        debug_assert!(
            needed == 0 || self.segments[0].name.index < index,
            "the segment with index {index} was released"
        );
        Ok(())
    }

    /// Calls [`sync`](Self::sync) and closes the WAL.
    pub fn close(mut self) -> Result<()> {
        self.sync()
    }

    /// Index of the last entry or snapshot recorded; 0 in a log without any.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// The number of bytes used in the newest segment.
    pub fn segment_bytes(&self) -> u64 {
        self.offset
    }

    /// The directory of the log.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn tail(&self) -> &Segment {
        self.segments
            .last()
            .expect("an appender holds its newest segment")
    }

    /// Whether all records are written, and durable unless syncing is disabled.
    fn is_synced(&self) -> bool {
        self.encoder.bytes().is_empty() && (!self.unsynced || self.options.unsafe_no_fsync)
    }

    /// Writes what is encoded at the end of the log.
    fn flush(&mut self) -> Result<()> {
        let bytes = self.encoder.bytes();
        if bytes.is_empty() {
            return Ok(());
        }
        let tail = self.tail();
        let len = bytes.len() as u64;
        debug_assert!(self.poison.is_none(), "a write follows a failed one");
        debug_assert!(len.is_multiple_of(8), "a frame is not padded");
        let written = tail
            .file
            .write_all_at(bytes, self.offset)
            .map_err(Error::io_at("write", &tail.path, self.offset));
        self.or_poison(written)?;
        self.encoder.clear();
        self.unsynced = true;
        self.offset += len;
        self.pipeline.advance(len);
        Ok(())
    }

    fn check_batch(&self, state: Option<&HardState>, entries: &[&Entry]) -> Result<()> {
        if state.is_some_and(|state| state.term == 0 && state.vote != 0) {
            return Err(Error::VoteWithoutTerm);
        }
        let mut last = self.last_index;
        for entry in entries {
            let (index, previous) = (entry.index, last.max(self.snapshot_index));
            let invalid = |what| Error::InvalidEntry {
                index,
                previous,
                what,
            };
            check_entry(entry).map_err(invalid)?;
            // An empty WAL can start at any index, since readers choose their starting point.
            if previous > 0 && index - 1 > previous {
                return Err(invalid("entries in between are missing"));
            }
            last = index;
        }
        Ok(())
    }

    fn check_sound(&self) -> Result<()> {
        match &self.poison {
            None => Ok(()),
            Some(cause) => Err(Error::Poisoned {
                dir: self.dir.clone(),
                cause: cause.clone(),
            }),
        }
    }

    fn or_poison<T>(&mut self, result: Result<T>) -> Result<T> {
        if let Err(e) = &result {
            self.poison = Some(e.to_string());
        }
        result
    }
}
