//! From one segment to the next.
//!
//! # Failure model
//! The order is: the old segment is cut to the end of the log and synced; the new one gets its head
//! under a temporary name and is synced; it is renamed; the directory is synced. A crash before the
//! rename is durable leaves the old segment as the newest, whole; after it, both. There is no moment
//! in which a segment that is not the newest has an unsynced byte.
use std::io::ErrorKind;
use std::sync::Arc;

use varve_proto::raftpb::HardState;

use super::Appender;
use crate::dir::Segment;
use crate::error::{Error, Result};
use crate::pipeline::Prepared;
use crate::records::HEAD_RECORDS;

/// The most that a record adds to its message: length, type, CRC, field headers and padding.
const MAX_FRAMING_BYTES: u64 = 48;

impl Appender {
    /// Prepares for records with messages of these sizes, and returns whether it began a new segment.
    ///
    /// As in etcd, the last batch of a segment extends beyond its preallocated space. On a full disk, it goes to the
    /// spare segment instead.
    pub(super) fn make_room(&mut self, sizes: impl IntoIterator<Item = usize>) -> Result<bool> {
        let frames = sizes
            .into_iter()
            .map(|size| size as u64 + MAX_FRAMING_BYTES);
        let end = self.offset + frames.sum::<u64>();
        if end <= self.options.segment_size_bytes.max(self.offset) || !self.pipeline.has_spare() {
            return Ok(false);
        }
        // Any other error is left to the write.
        let is_full = self.tail().file.allocate(end).is_err_and(|error| {
            matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            )
        });
        if is_full {
            self.cut()?;
        }
        Ok(is_full)
    }

    /// Closes the newest segment and begins another.
    pub(super) fn cut(&mut self) -> Result<()> {
        let done = self.end_segment().and_then(|()| self.begin_segment());
        self.or_poison(done)
    }

    fn end_segment(&mut self) -> Result<()> {
        let tail = self.tail();
        tail.file.set_len(self.offset).map_err(Error::io_at(
            "truncate",
            &tail.path,
            self.offset,
        ))?;
        // The length has changed, even if no byte has.
        self.unsynced = true;
        self.sync()
    }

    /// Writes, durably, what the newest segment lacks of its head, having `records` of it.
    pub(crate) fn complete_head(&mut self, records: u64) -> Result<()> {
        if records >= HEAD_RECORDS {
            return Ok(());
        }
        self.encode_head(records);
        self.flush()?;
        self.sync()
    }

    /// Encodes the records that begin a segment, without the first `there`.
    fn encode_head(&mut self, there: u64) {
        if there == 0 {
            self.encoder.crc_record();
        }
        self.encoder.metadata(&self.metadata);
        if self.state != HardState::default() {
            self.encoder.state(&self.state);
        }
    }

    fn begin_segment(&mut self) -> Result<()> {
        debug_assert!(self.is_synced(), "only the newest segment may be unsynced");
        let Prepared {
            path: temporary,
            file,
        } = self.pipeline.take()?;
        self.encode_head(0);
        let head = self.encoder.bytes();
        let head_bytes = head.len() as u64;
        file.write_all_at(head, 0)
            .map_err(Error::io_at("write", &temporary, 0))?;
        if !self.options.unsafe_no_fsync {
            file.sync_data().map_err(Error::io("sync", &temporary))?;
        }
        let name = self
            .tail()
            .name
            .after(self.last_index)
            .ok_or_else(|| Error::NoSegment {
                dir: self.dir.clone(),
                index: self.last_index,
            })?;
        let path = Arc::from(name.path_in(&self.dir));
        self.fs
            .rename(&temporary, &path)
            .map_err(Error::io("rename", &temporary))?;
        self.fs
            .sync_dir(&self.dir)
            .map_err(Error::io("sync", &self.dir))?;
        self.encoder.clear();
        self.segments.push(Segment { name, path, file });
        self.offset = head_bytes;
        Ok(())
    }
}
