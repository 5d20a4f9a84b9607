//! Tracks which base snapshots have data that a quorum has outvoted.
//!
//! Nothing shows when the difference arose, so a verdict covers every base that the data directory has uploaded so far.
//! Heartbeats publish it. The member may be repaired before one is stored, so a local file passes it to the next timeline.
use std::io::ErrorKind::NotFound;
use std::path::Path;

use varve_vfs::{DynFs, durable};

use super::ancestry::TIMELINE_FILE;
use super::context::Context;
use crate::error::{ArchiveError, Pause, Result};

/// The empty file in the member's directory that stands for a verdict which the archive may lack.
const VERDICT_FILE: &str = "archive-outvoted";

/// Makes the member's next timeline report a verdict, if the member has archived. Call this before replacing a database
/// that a quorum has outvoted.
pub fn note_verdict(fs: &DynFs, member_dir: &Path) -> Result<()> {
    match fs.exists(&member_dir.join(TIMELINE_FILE)) {
        Ok(false) => Ok(()),
        _ => write_file(fs, member_dir),
    }
}

fn write_file(fs: &DynFs, member_dir: &Path) -> Result<()> {
    let path = member_dir.join(VERDICT_FILE);
    durable::write_file(&**fs, &path, b"", 0o600).map_err(ArchiveError::io("write", &path))
}

impl Context {
    /// The sequence number of the last base that a verdict covers.
    pub(super) fn outvoted_base(&self) -> Option<u64> {
        self.verdict.lock().outvoted_base
    }

    /// Fails while the member is outvoted, and extends the verdict to all of its bases and hashes.
    pub(super) fn check_verdict(&self) -> Result<()> {
        let mut verdict = self.verdict.lock();
        if !self.source.is_outvoted() {
            return Ok(());
        }
        verdict.outvoted_base = Some(verdict.last_base);
        // The next call repeats a write that fails, which must not hold up the heartbeat.
        verdict.has_file =
            verdict.has_file || write_file(&self.local.fs, &self.local.member_dir).is_ok();
        if let Some(manifest) = self.manifest.get() {
            manifest.lock().checkpoint = None;
        }
        Err(ArchiveError::Paused {
            reason: Pause::Outvoted,
            detail: "a quorum has other data than this member, so restores ignore its base snapshots. It archives only \
                     entries until it is repaired"
                .to_owned(),
        })
    }

    /// Takes over a verdict from an earlier run.
    pub(super) fn inherit_verdict(&self) -> Result<()> {
        let path = self.local.member_dir.join(VERDICT_FILE);
        let exists = self.local.fs.exists(&path);
        if exists.map_err(ArchiveError::io("read", &path))? {
            let mut verdict = self.verdict.lock();
            (verdict.outvoted_base, verdict.has_file) = (Some(verdict.last_base), true);
        }
        Ok(())
    }

    /// Deletes the local file of a verdict that has ended, if `stored`, the value in the archive, is current.
    pub(super) fn close_verdict(&self, stored: Option<u64>) {
        let mut verdict = self.verdict.lock();
        if verdict.has_file && verdict.outvoted_base == stored {
            let (fs, dir) = (&self.local.fs, &self.local.member_dir);
            let removed = match fs.remove_file(&dir.join(VERDICT_FILE)) {
                Err(error) if error.kind() != NotFound => Err(error),
                _ => fs.sync_dir(dir),
            };
            verdict.has_file = removed.is_err();
        }
    }
}
