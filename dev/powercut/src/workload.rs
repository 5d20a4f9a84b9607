//! The interface between a workload and the replay.

use std::path::Path;

use anyhow::Result;
use varve_mvcc::vfs::DynFs;

/// Records that the given number of steps must survive a power loss from now on. Checking starts at the first call.
pub(crate) type Acknowledge<'a> = &'a dyn Fn(usize) -> Result<()>;

pub(crate) trait Workload {
    /// Writes to the empty directory `dir`, and closes every file before it returns.
    fn run(&self, fs: &DynFs, dir: &Path, acknowledge: Acknowledge<'_>) -> Result<()>;

    /// Recovers `dir`. Fails unless its data is consistent and includes the acknowledged steps.
    fn check(&self, dir: &Path, acknowledged: usize) -> Result<()>;
}
