//! Reads the checksum log up to a commit, from its start or from a checkpoint.
use varve_backend::{Result, Stamp};

use super::Table;
use super::checkpoint::{Checkpoint, Directory};
use super::meta_copy::MetaCopy;
use super::record::{LogFile, Reader};
use super::space::{SpaceReader, StoredSpace};
use super::stamp::StampReader;
use crate::page::corrupt;

pub(super) struct Replayed {
    pub(super) table: Table,
    /// The end of the commit's last record.
    pub(super) end: u64,
    pub(super) stamp: Option<Stamp>,
    pub(super) meta_copy: Option<MetaCopy>,
    /// The checkpoint that the replay started from.
    pub(super) checkpoint: Option<Checkpoint>,
    pub(super) space: Option<StoredSpace>,
}

/// Replays the records from `offset`, which is 0 or that of a checkpoint's directory, to the one with `token`.
pub(super) fn replay(
    log: &LogFile,
    offset: u64,
    (token, pages): (u64, u64),
    is_standalone: bool,
) -> Result<Replayed> {
    let missing = |offset, found: &str| {
        let expected = "records up to the database's last commit";
        corrupt(&log.path, offset, "checksum log", expected, found)
    };
    let (table, mut reader) = (Table::new(is_standalone), Reader::at(log, offset)?);
    let (mut checkpoint, mut space, mut stamp) = (None, None, StampReader::default());
    let mut copy = MetaCopy::default();
    if offset > 0 {
        let record = reader.next()?.map_err(|found| missing(offset, found))?;
        let directory =
            Directory::decode(&record).ok_or_else(|| missing(offset, "no checkpoint"))?;
        checkpoint = Some(Checkpoint::new(offset, reader.offset, &directory.chunks));
        space = Some(SpaceReader::new(directory.page_map));
        table.start_from(log.clone(), directory.chunks);
    }
    loop {
        let offset = reader.offset;
        let record = reader.next()?.map_err(|found| missing(offset, found))?;
        for entry in record.entries() {
            table.set(entry, pages);
            stamp.read(entry);
            copy.read(entry);
            if let Some(checkpoint) = &mut checkpoint {
                checkpoint.add(entry);
            }
            if let Some(space) = &mut space {
                space.read(entry);
            }
        }
        if let Some(directory) = Directory::decode(&record) {
            space = Some(SpaceReader::new(directory.page_map));
        }
        if record.token != 0 {
            space = space.and_then(SpaceReader::end_commit);
            // A commit without a stamp is from a release that did not keep it up to date.
            let (stamp, copy) = (std::mem::take(&mut stamp), std::mem::take(&mut copy));
            if record.token == token {
                return Ok(Replayed {
                    table,
                    end: reader.offset,
                    stamp: stamp.finish(),
                    meta_copy: copy.finish(),
                    checkpoint,
                    space: space.and_then(|space| space.finish(log.clone())),
                });
            }
        }
    }
}
