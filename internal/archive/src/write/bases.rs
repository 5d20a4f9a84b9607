//! The work that reads the whole database: uploads base snapshots, reads them back, and hashes the store in between.
use std::io::{self, Read as _};
use std::sync::atomic::Ordering;

use aws_lc_rs::digest::{Context as Digest, SHA256};

use super::context::{BaseReceipt, Context};
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{self, BaseState};
use crate::format::name::{Kind, Name};

const MAX_AGE_MS: u64 = 24 * 60 * 60 * 1000;
const READ_BYTES: u64 = 1 << 20;
/// Hashing the store may take one part in this many of a core's time.
const CHECKPOINT_DUTY: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct Bases {
    /// The monotonic time at which the next base is due.
    due_ms: u64,
    /// A base that was uploaded but could not be read back yet.
    unverified: Option<BaseReceipt>,
    failed_reads: u64,
    checkpoint_due_ms: u64,
}

impl Bases {
    pub(super) fn step(&mut self, context: &Context) -> Result<()> {
        context.check_verdict()?;
        let began_ms = context.monotonic_ms();
        let is_due = began_ms >= self.due_ms || context.handoff.lock().needs_base;
        if self.unverified.is_none() && is_due && context.manifest.get().is_some() {
            self.unverified = capture(context)?;
        }
        let Some(base) = self.unverified.take() else {
            self.checkpoint(context);
            return Ok(());
        };
        if let Err(error) = context
            .read_back(&base.state)
            .and_then(|()| context.read_back(&base.database))
        {
            // Upload again less and less often, so that credentials without read access do not fill the bucket.
            self.failed_reads += 1;
            if self.failed_reads == 1 || !self.failed_reads.is_power_of_two() {
                self.unverified = Some(base);
            }
            return Err(error);
        }
        self.failed_reads = 0;
        // A very short retention period must not keep the member busy with bases.
        let min_interval_ms = (context.monotonic_ms() - began_ms)
            .max(context.policy.lag_ms)
            .saturating_mul(10);
        self.due_ms = began_ms
            + (context.policy.keep_ms / 2)
                .max(min_interval_ms)
                .min(MAX_AGE_MS);
        let mut handoff = context.handoff.lock();
        handoff.base = Some(base);
        handoff.needs_base = false;
        Ok(())
    }

    /// Puts a hash of the live store into the manifest, for trial restores. It can take minutes, so the verifier must not wait for it.
    fn checkpoint(&mut self, context: &Context) {
        let began_ms = context.monotonic_ms();
        if began_ms >= self.checkpoint_due_ms
            && let Some(verified) = context.health.restorable()
            && let Some(manifest) = context.manifest.get()
            && manifest
                .lock()
                .checkpoint
                .is_none_or(|last| last.revision < verified.revision)
        {
            let outvoted_base = context.outvoted_base();
            if let Some(checkpoint) = context.source.checkpoint(verified.revision)
                && context.outvoted_base() == outvoted_base
            {
                manifest.lock().checkpoint = Some(checkpoint);
            }
            // A hash that a compaction has overtaken costs as much as one that succeeds.
            self.checkpoint_due_ms =
                began_ms + (context.monotonic_ms() - began_ms + 1) * CHECKPOINT_DUTY;
        }
    }
}

fn capture(context: &Context) -> Result<Option<BaseReceipt>> {
    let sequence = {
        let mut verdict = context.verdict.lock();
        verdict.last_base += 1;
        verdict.last_base
    };
    // An export forces a commit, and finding its size can read the whole database.
    context.check_space(Kind::Base, 0)?;
    let source = &context.source;
    let Some((position, time, (database, extra))) = context
        .recorder
        .paused(|| (source.begin_database(), source.extra_state()))
    else {
        return Ok(None);
    };
    let (size, mut database) = database
        .and_then(|finish| finish())
        .map_err(|error| ArchiveError::Other(format!("failed to export the database: {error}")))?;
    context.check_space(Kind::Base, size)?;
    context.health.has_base.store(true, Ordering::Relaxed);
    let state = manifest::encode(&BaseState {
        extra,
        checkpoint: source.checkpoint(position.revision),
    })?;
    let state = context.put(Name::new(Kind::State, sequence, position, time), &state)?;
    let name = Name::new(Kind::Base, sequence, position, time);
    let database = context.upload(name, size, &mut |output| {
        let (mut digest, mut block) = (Digest::new(&SHA256), Vec::new());
        let mut remaining = size;
        while database.by_ref().take(READ_BYTES).read_to_end(&mut block)? > 0 {
            context.check_canceled().map_err(io::Error::other)?;
            // The member's files grow meanwhile.
            context
                .check_space(Kind::Base, remaining)
                .map_err(io::Error::other)?;
            remaining = remaining.saturating_sub(block.len() as u64);
            digest.update(&block);
            output.write_all(&block)?;
            block.clear();
        }
        output.write_all(digest.finish().as_ref())
    })?;
    Ok(Some(BaseReceipt { database, state }))
}
