//! Reads uploads back, checks that they stay in place, and publishes the newest restorable point.
use std::collections::{BTreeMap, VecDeque};

use super::context::{BaseReceipt, Context};
use super::upload::Receipt;
use crate::error::{ArchiveError, Result};

/// The audit interval as a multiple of the lag: one minute by default.
const AUDIT_LAGS: u64 = 12;
/// The number of consecutive failed steps after which an object counts as unreadable.
const MAX_FAILURES: u32 = 3;
/// A base is due once the later entries exceed both this size and the previous base's.
const REPLAY_BYTES: u64 = 256 << 20;
const REPLAY_SEGMENTS: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Verifier {
    base: Option<BaseReceipt>,
    /// The segments after the base that have been read back. They have no gap.
    verified: Vec<Receipt>,
    unverified: VecDeque<Receipt>,
    audits: usize,
    audit_due_ms: u64,
    failures: u32,
}

impl Verifier {
    pub(super) fn step(&mut self, context: &Context) -> Result<()> {
        let (base, confirmed) = {
            let mut handoff = context.handoff.lock();
            self.unverified.extend(handoff.segments.drain(..));
            (handoff.base.take(), handoff.confirmed)
        };
        if let Some(base) = base {
            self.verified.retain(|segment| {
                segment.object.name.end.index > base.database.object.name.end.index
            });
            self.base = Some(base);
            self.failures = 0;
        }
        let outvoted_base = context.outvoted_base();
        let is_outvoted =
            |base: &BaseReceipt| Some(base.database.object.name.first) <= outvoted_base;
        if self.base.as_ref().is_some_and(is_outvoted) {
            self.discard_base(context);
        }
        let result = self.audit(context).and_then(|()| self.read_back(context));
        self.failures = if result.is_ok() { 0 } else { self.failures + 1 };
        if result.as_ref().is_err_and(ArchiveError::is_data_loss) {
            self.discard_base(context);
        }
        let has_gap = result.is_ok()
            && confirmed.is_some_and(|confirmed| self.reach() < Some(confirmed.position.index));
        {
            let mut handoff = context.handoff.lock();
            handoff.needs_base = handoff.base.is_none()
                && (has_gap || self.failures >= MAX_FAILURES || self.is_base_due(context));
            handoff.verified_base = self
                .base
                .as_ref()
                .filter(|_| result.is_ok())
                .map(|base| base.database.object.name);
        }
        result?;
        if let Some(confirmed) = confirmed.filter(|_| !has_gap) {
            *context.health.verified.lock() = Some(confirmed);
        }
        Ok(())
    }

    fn discard_base(&mut self, context: &Context) {
        self.base = None;
        self.verified.clear();
        *context.health.verified.lock() = None;
    }

    /// The last index that the verified objects can restore.
    fn reach(&self) -> Option<u64> {
        let base = &self.base.as_ref()?.database;
        Some(self.verified.last().unwrap_or(base).object.name.end.index)
    }

    fn is_base_due(&self, context: &Context) -> bool {
        let bytes: u64 = self
            .verified
            .iter()
            .map(|segment| segment.object.bytes)
            .sum();
        let limit = REPLAY_BYTES.min(context.policy.max_bytes / 4);
        self.verified.len() > REPLAY_SEGMENTS
            || self
                .base
                .as_ref()
                .is_none_or(|base| bytes > limit.max(base.database.object.bytes))
    }

    fn read_back(&mut self, context: &Context) -> Result<()> {
        while let Some((reach, segment)) = self.reach().zip(self.unverified.front()) {
            let name = segment.object.name;
            if name.first > reach + 1 {
                break;
            }
            if name.end.index > reach {
                context.read_back(segment)?;
                self.verified.push(segment.clone());
            }
            self.unverified.pop_front();
        }
        Ok(())
    }

    /// Checks that all verified objects still exist, and rereads a sample of them.
    fn audit(&mut self, context: &Context) -> Result<()> {
        let (repository, now_ms) = (&context.repository, context.monotonic_ms());
        let Some(base) = self.base.as_ref().filter(|_| now_ms >= self.audit_due_ms) else {
            return Ok(());
        };
        let first = self
            .verified
            .first()
            .map_or(u64::MAX, |segment| segment.object.name.first);
        let listed: BTreeMap<_, _> = repository
            .list(&context.timeline, &format!("log-{first:016x}"))?
            .into_iter()
            .collect();
        for Receipt { object, .. } in self.verified.iter().chain([&base.state]) {
            if listed.get(&object.name.to_string()) != Some(&object.bytes) {
                return Err(repository.corrupt(
                    object,
                    0,
                    "the object was deleted or changed its size",
                ));
            }
        }
        // The last byte reveals a truncation.
        let database = &base.database.object;
        repository.read_raw(database, database.bytes - 1..database.bytes)?;
        let segment = self.verified.iter().cycle().nth(self.audits);
        for receipt in [&base.database, &base.state].into_iter().chain(segment) {
            receipt.sample(repository, self.audits)?;
        }
        self.audits += 1;
        self.audit_due_ms = now_ms.saturating_add(context.policy.lag_ms.saturating_mul(AUDIT_LAGS));
        Ok(())
    }
}
