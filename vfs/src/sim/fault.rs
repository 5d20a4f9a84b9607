//! Which operation fails, and how; and the count of those that did not.
use std::collections::BTreeMap;
use std::io;

use crate::real::os;

/// A fault to inject with [`SimFs::fail_at`](crate::SimFs::fail_at).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// `EIO`. A write or directory change has no effect. As on Linux, a failed sync permanently loses the file's
    /// unsynced writes, although reads still return them.
    Eio,
    /// `ENOSPC`, with no effect.
    Enospc,
    /// A short write of half the bytes, and at least one. Other operations succeed.
    ShortWrite,
    /// A short write that ends at the first page boundary in its second half, as on Linux. Writes without such a
    /// boundary and other operations succeed.
    ShortWriteOfPages,
    /// Power fails during the operation, so a crash image can contain all, part or none of it. All later operations
    /// fail.
    Crash,
}

/// The operation counters of a [`SimFs`](crate::SimFs).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpCounts {
    /// Calls of `write_at`.
    pub writes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Calls of `sync_data` and `sync_all`.
    pub file_syncs: u64,
    /// Calls of `sync_dir`.
    pub dir_syncs: u64,
    /// Everything else that changes the disk.
    pub others: u64,
}

/// The kind of an operation, as far as counting and faults care.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    Write,
    FileSync,
    DirSync,
    Other,
}

/// What the disk does about the operation it just announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Go,
    /// Only half of a write.
    Half,
    /// Only the pages in the first half of a write.
    Pages,
    /// Take effect in the journal, as in flight, then report the loss of power.
    Crash,
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    next_op: u64,
    planned: BTreeMap<u64, Fault>,
    crashed: bool,
    counts: OpCounts,
}

impl Faults {
    pub(super) fn next_op(&self) -> u64 {
        self.next_op
    }

    pub(super) fn counts(&self) -> OpCounts {
        self.counts
    }

    pub(super) fn plan(&mut self, op: u64, fault: Fault) {
        self.planned.insert(op, fault);
    }

    pub(super) fn heal(&mut self) {
        self.planned.clear();
        self.crashed = false;
    }

    pub(super) fn is_crashed(&self) -> bool {
        self.crashed
    }

    /// Fails when the power is gone; for operations that change nothing.
    pub(super) fn check_power(&self) -> io::Result<()> {
        if self.crashed {
            Err(power_lost())
        } else {
            Ok(())
        }
    }

    /// Counts one mutating operation and says whether it fails.
    pub(super) fn announce(&mut self, op: Op) -> io::Result<Verdict> {
        self.check_power()?;
        let fault = self.planned.remove(&self.next_op);
        self.next_op += 1;
        match op {
            Op::Write => self.counts.writes += 1,
            Op::FileSync => self.counts.file_syncs += 1,
            Op::DirSync => self.counts.dir_syncs += 1,
            Op::Other => self.counts.others += 1,
        }
        match fault {
            None => Ok(Verdict::Go),
            Some(Fault::ShortWrite) if op == Op::Write => Ok(Verdict::Half),
            Some(Fault::ShortWriteOfPages) if op == Op::Write => Ok(Verdict::Pages),
            Some(Fault::ShortWrite | Fault::ShortWriteOfPages) => Ok(Verdict::Go),
            Some(Fault::Eio) => Err(io::Error::from_raw_os_error(os::IO_ERROR)),
            Some(Fault::Enospc) => Err(no_space()),
            Some(Fault::Crash) => {
                self.crashed = true;
                Ok(Verdict::Crash)
            }
        }
    }

    pub(super) fn count_bytes(&mut self, bytes: usize) {
        self.counts.written_bytes += bytes as u64;
    }
}

impl Verdict {
    /// The result of an operation whose effect is in the journal.
    pub(super) fn finish(self) -> io::Result<()> {
        if self == Self::Crash {
            Err(power_lost())
        } else {
            Ok(())
        }
    }
}

pub(super) fn power_lost() -> io::Error {
    io::Error::other("simulated power loss")
}

pub(super) fn no_space() -> io::Error {
    io::Error::from_raw_os_error(os::DISK_FULL)
}
