//! `defrag`: free space of a database back to the file system.
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use varve_settings::hints::guesses;
use varve_syntax::human_bytes;
use varve_vfs::owner;

use super::database::Target;
use crate::console::Console;

/// Shortens the database of a member that does not run.
pub(super) fn run(data_dir: &Path, timeout: Duration, console: &mut Console<'_>) -> Result<()> {
    let failed = || {
        let dir = data_dir.display();
        format!("Failed to defragment etcd data[{dir}]")
    };
    let reclaim = || -> Result<_> {
        let engine = Target::locate(data_dir)?.open(&owner::preserving_fs(), timeout)?;
        let reclaimed = engine.reclaim()?;
        engine.prepare_reopening();
        Ok(reclaimed)
    };
    let reclaimed = reclaim().with_context(failed).map_err(|error| {
        let kind = error.downcast_ref().map(varve_backend::Error::kind);
        let is_locked = matches!(kind, Some(varve_backend::ErrorKind::Locked { .. }));
        match guesses::hint("defrag --cluster").filter(|_| is_locked) {
            Some(hint) => anyhow!("{error:#}\n{}", hint.trim_end()),
            None => error,
        }
    })?;
    console.note(&format_args!(
        "{}: {} before, {} after",
        data_dir.display(),
        human_bytes(reclaimed.bytes_before),
        human_bytes(reclaimed.bytes_after)
    ))
}
