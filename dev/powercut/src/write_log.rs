//! Reads the log of Linux's `dm-log-writes` target.
//!
//! The target logs an ordinary write only when a later flush completes, directly before that flush. It logs a write with
//! the FUA (force unit access) flag when it completes, and a mark at once. So a mark precedes every write that was not
//! yet durable when the mark was made.

use std::io::{BufReader, Read};

use anyhow::{Context, Result, bail, ensure};

const MAGIC: u64 = 0x006a_7366_7773_6872;
const VERSION: u64 = 1;
const SECTOR_BYTES: usize = 512;
const ENTRY_BYTES: usize = 32;
const FLUSH: u64 = 1;
const FUA: u64 = 2;
const DISCARD: u64 = 4;
const MARK: u64 = 8;

/// The unit that a simulated power loss keeps or loses.
const BLOCK_BYTES: usize = 4096;

/// The mark that follows the workload. All earlier marks are numbers.
pub(crate) const END: &str = "end";

pub(crate) struct Block {
    pub offset: u64,
    pub data: Vec<u8>,
}

/// The writes that one flush or FUA write made durable.
pub(crate) struct Flush {
    /// The last mark before they were durable.
    pub acknowledged: Option<usize>,
    pub blocks: Vec<Block>,
}

/// Returns the flushes up to [`END`] that had writes, and a final one without writes that has the last mark.
pub(crate) fn read(device: impl Read) -> Result<Vec<Flush>> {
    let mut device = BufReader::new(device);
    let mut sector = [0; SECTOR_BYTES];
    device.read_exact(&mut sector)?;
    let [magic, version, entries, sector_bytes] = header(&sector);
    ensure!(
        (magic, version, sector_bytes & u64::from(u32::MAX))
            == (MAGIC, VERSION, SECTOR_BYTES as u64),
        "the write log has an unknown format"
    );
    let (mut flushes, mut blocks, mut acknowledged) = (Vec::new(), Vec::new(), None);
    for _ in 0..entries {
        device.read_exact(&mut sector)?;
        let [start, sectors, flags, mark_bytes] = header(&sector);
        ensure!(flags & DISCARD == 0, "the write log has a discard");
        if flags & MARK != 0 {
            ensure!(blocks.is_empty(), "the write log has a mark inside a flush");
            let mark = sector[ENTRY_BYTES..].get(..usize::try_from(mark_bytes)?);
            let mark = str::from_utf8(mark.context("a mark is too long")?)?;
            if mark == END {
                ensure!(acknowledged.is_some(), "the workload acknowledged nothing");
                flushes.push(Flush {
                    acknowledged,
                    blocks,
                });
                return Ok(flushes);
            }
            acknowledged = Some(mark.parse()?);
            continue;
        }
        let mut data = vec![0; usize::try_from(sectors)? * SECTOR_BYTES];
        device.read_exact(&mut data)?;
        let offsets = (start * SECTOR_BYTES as u64..).step_by(BLOCK_BYTES);
        for (offset, data) in offsets.zip(data.chunks(BLOCK_BYTES).map(<[u8]>::to_vec)) {
            blocks.push(Block { offset, data });
        }
        if flags & (FLUSH | FUA) != 0 && !blocks.is_empty() {
            flushes.push(Flush {
                acknowledged,
                blocks: std::mem::take(&mut blocks),
            });
        }
    }
    bail!("the write log is incomplete")
}

fn header(sector: &[u8; SECTOR_BYTES]) -> [u64; 4] {
    let (words, _) = sector.as_chunks();
    std::array::from_fn(|at| u64::from_le_bytes(words[at]))
}
