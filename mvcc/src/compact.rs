//! Compaction: forgetting what no reader at or after a revision can see.
//!
//! A transaction accepts a compaction: from then on older revisions are refused, which is all a client
//! can observe. The work follows in the background, in bounded steps: first the index lets go of what
//! dies, then the rows are deleted and, on the way, what stays is hashed for comparison with other
//! members. Within a step, writers wait for [`SLICE`] keys at a time, unless compactions queue up. [`pacer`] decides how long
//! the background thread pauses between steps.
//!
//! If the list of dead rows outgrows its share of the index's budget, the two phases repeat in rounds. Each round has the
//! oldest dead rows of its keys, and deletes them in ascending order, so a crash never brings a deleted key back.
//!
//! # Failure model
//!
//! `scheduledCompactRev` is in the same commit as the acceptance, `finishedCompactRev` in the one that
//! deletes the last row. A crash between leaves rows that restoring reads and the resumed compaction
//! deletes; its hash is not kept, because some of what it should hash may be gone (as in etcd).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::MutexGuard;
use varve_backend::{Direction, KeyRange, Run as KeyRun};

pub(crate) mod compactor;
mod copies;
pub(crate) mod dead;
pub(crate) mod pacer;

use crate::checkpoint::state::Backlog;
use crate::checkpoint::{journal, keeper};
use crate::core::{Core, Counters};
use crate::error::{Error, Result};
use crate::hash::compaction::CompactionHasher;
use crate::options::CompactionStep;
use crate::panic::on_panic;
use crate::revision::{Revision, RowKey};
use crate::schema::{self, KEY, META_FINISHED_COMPACT};
use compactor::{Job, Phase, RowsPhase, Run};
use copies::{Copies, Counter};
use dead::{DeadRows, SortedRows};

/// Rows a hashing step reads for every row it may delete.
const READS_PER_DELETE: usize = 10;

/// Bytes after which a hashing step ends, so that large values do not delay watchers for long.
const MAX_HASHED_BYTES: usize = 8 << 20;

/// Scattered rows that are looked up together, and the least that each costs on a cold disk.
const LOADED_AT_ONCE: usize = 16;
const PAGE_BYTES: usize = 4096;

/// Keys cleaned under the writer's lock at a time: about a tenth of a millisecond.
const SLICE: usize = 128;

/// The dead rows of one round take this fraction of the index's budget.
const DEAD_ROWS_DIVISOR: usize = 8;

/// What a step did.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stepped {
    /// Whether there is more to do.
    pub more: bool,
    /// Time it worked, without what it waited for locks.
    pub worked: Duration,
    /// Whether it worked on rows rather than on the index.
    pub is_deleting: bool,
}

/// Does one bounded part of the compaction that is next. An error is the store's end
/// ([`Store::failure`](crate::store::Store::failure)): no compaction goes on after it, and who waits for one
/// learns that.
pub(crate) fn step(core: &Core) -> Result<Stepped> {
    let stepped = on_panic(|| try_step(core), || core.fail_after_panic());
    if stepped.is_err() {
        core.compactor.close();
        return Error::heard(&core.backend.view(), stepped);
    }
    stepped
}

fn try_step(core: &Core) -> Result<Stepped> {
    let mut running = core.compactor.running.lock();
    if running.is_none() {
        let mut queue = core.compactor.queue.lock();
        let is_free = |job: &mut Job| !core.checkpoints.barrier.holds_back(job.at);
        let (job, next) = (
            queue.jobs.pop_front_if(is_free),
            queue.jobs.front().copied(),
        );
        drop(queue);
        let Some(job) = job else {
            drop(running);
            if let Some(next) = next
                && keeper::lift_barrier(core, next.at)?
            {
                return try_step(core);
            }
            // A failure can drop a compaction that a caller is waiting for.
            if let Some(failure) = core.backend.failure() {
                return Err(failure.into());
            }
            return Ok(Stepped {
                more: false,
                worked: Duration::ZERO,
                is_deleting: false,
            });
        };
        if !crate::seeded::compacts_before_delivery() {
            core.hub.release_rows(job.at);
        }
        core.report(CompactionStep::Started { revision: job.at });
        *running = Some(Run {
            job,
            started_ms: core.options.clock.now_ms(),
            phase: Phase::Index {
                dead: std::mem::take(&mut *core.compactor.inherited.lock()),
            },
            deleted: 0,
        });
    }
    let run = running.as_mut().expect("set above");
    let is_deleting = matches!(run.phase, Phase::Rows(_));
    let (done, worked) = match &mut run.phase {
        Phase::Index { dead } => {
            let (done, worked) = step_index(core, run.job.at, dead)?;
            // A hash needs all dead rows at once.
            let budget = core
                .checkpoints
                .role
                .budget()
                .filter(|_| !run.job.is_hashed);
            if done || budget.is_some_and(|budget| dead.bytes() > budget / DEAD_ROWS_DIVISOR) {
                let dead = std::mem::take(dead).into_sorted();
                run.phase = Phase::Rows(RowsPhase {
                    dead,
                    deleted: 0,
                    is_last: done,
                    copies: Copies::default(),
                    hashing: run.job.is_hashed.then(|| {
                        let bytes = core.backend.sizes().in_use_bytes;
                        let hasher = core.hashes.hasher(run.job.previous, bytes);
                        (hasher.first_row(), hasher)
                    }),
                });
            }
            (false, worked)
        }
        Phase::Rows(rows) => {
            let newest = rows.dead.newest_tombstone;
            if let Some(main) = newest.filter(|main| !core.checkpoints.covers(*main)) {
                drop(running);
                journal::cover(core, main)?;
                return try_step(core);
            }
            let (done, worked) = rows.step(core, run.job.at)?;
            let is_last = rows.is_last;
            if done && !is_last {
                // The next round's rows lie between these, which one batch handles slowly.
                core.backend.commit_or_defer()?;
                run.deleted += rows.deleted;
                let dead = DeadRows::default();
                run.phase = Phase::Index { dead };
            }
            (done && is_last, worked)
        }
    };
    if !done {
        return Ok(Stepped {
            more: true,
            worked,
            is_deleting,
        });
    }
    core.backend.commit_or_defer()?;
    let run = running.take().expect("a step of it was just done");
    let (deleted, hash) = match run.phase {
        Phase::Rows(rows) => (
            run.deleted + rows.deleted,
            (rows.hashing).and_then(|(_, hasher)| core.hashes.finish(hasher, run.job.at)),
        ),
        Phase::Index { .. } => (0, None),
    };
    drop(running);
    let took_ms = core.options.clock.now_ms().saturating_sub(run.started_ms);
    core.report(CompactionStep::Committed {
        revision: run.job.at,
        took: Duration::from_millis(took_ms),
        deleted,
        hash,
        sizes: core.backend.sizes(),
    });
    Counters::add(&core.counters.compactions, 1);
    let done = core.compactor.queue.lock().finish(run.job.at);
    core.checkpoints.compacted();
    done.call();
    core.report(CompactionStep::Finished {
        revision: run.job.at,
        took_ms,
    });
    let more = core.compactor.queued() > 0;
    Ok(Stepped {
        more,
        worked,
        is_deleting,
    })
}

/// Lets the index forget a part; true when nothing is left in it.
fn step_index(core: &Core, at: i64, dead: &mut DeadRows) -> Result<(bool, Duration)> {
    let mut left = core.options.compaction_batch_limit.max(1);
    let mut worked = Duration::ZERO;
    loop {
        // A busy writer leaves few turns at the lock, so short ones could never catch up.
        let slice = if core.compactor.is_behind() {
            left
        } else {
            left.min(SLICE)
        };
        let buffer = dead.buffer();
        let mut writer = core.writer.lock();
        let start = Instant::now();
        let before = buffer.len();
        let done = loop {
            match writer.index.compact_some(at, slice, buffer) {
                Ok(done) => break done,
                Err(_) => core.repair_index(&mut writer, &[])?,
            }
        };
        let rows = (buffer.len() - before) as u64;
        core.checkpoints.add(Backlog { rows, bytes: 0 });
        core.publish(&mut writer, 0);
        core.tend_index(&mut writer);
        let held = start.elapsed();
        // Otherwise the next slice would take the lock again before a waiting writer has woken up.
        MutexGuard::unlock_fair(writer);
        worked += held;
        core.report(CompactionStep::Index { held });
        left -= slice;
        if done || left == 0 {
            return Ok((done, worked));
        }
    }
}

impl RowsPhase {
    /// Deletes and hashes a part; true when everything up to `at` was done.
    fn step(&mut self, core: &Core, at: i64) -> Result<(bool, Duration)> {
        let start = Instant::now();
        let limit = core.options.compaction_batch_limit.max(1);
        let mut keys = KeyRun::default();
        let is_behind = core.compactor.is_behind();
        let mut copies = self.copies.counter(&core.backend, is_behind);
        let done = match &mut self.hashing {
            None => {
                for row in self.dead.by_ref().take(limit) {
                    push_key(&mut keys, row);
                }
                self.dead.peek().is_none()
            }
            Some((_, hasher)) if self.dead.peek().is_some_and(|row| hasher.skips(row)) => {
                take_skipped(core, limit, &mut self.dead, &mut keys, hasher, &mut copies)?;
                false
            }
            Some(hashing) => hash_some(
                core,
                at,
                limit,
                &mut self.dead,
                &mut keys,
                hashing,
                &mut copies,
            )?,
        };
        let took = start.elapsed();
        let deleted = keys.len();
        if deleted > 0 {
            #[cfg(feature = "failpoints")]
            fail::fail_point!("compactBeforeCommitBatch");
            core.backend.begin().delete_run(KEY, keys);
            #[cfg(feature = "failpoints")]
            fail::fail_point!("compactAfterCommitBatch");
        }
        if done && self.is_last {
            #[cfg(feature = "failpoints")]
            fail::fail_point!("compactBeforeSetFinishedCompact");
            let mut guard = core.backend.begin();
            schema::set_compaction(&mut guard, META_FINISHED_COMPACT, at);
            guard.end();
            #[cfg(feature = "failpoints")]
            fail::fail_point!("compactAfterSetFinishedCompact");
        } else {
            copies.finish(&core.backend);
        }
        self.deleted += deleted;
        Counters::add(&core.counters.compacted_rows, deleted as u64);
        core.report(CompactionStep::Rows { deleted, took });
        Ok((done, took))
    }
}

fn push_key(keys: &mut KeyRun, row: RowKey) {
    keys.push(row.to_array().as_ref(), &[]);
}

/// Moves rows that the hasher skips from `dead` to `keys`, until there are `limit`, many were read or `copies` is full.
///
/// The engine has to read a row to delete it. Loading them here, several at a time, keeps that wait out of the commits.
fn take_skipped(
    core: &Core,
    limit: usize,
    dead: &mut SortedRows,
    keys: &mut KeyRun,
    hasher: &CompactionHasher,
    copies: &mut Counter<'_>,
) -> Result<()> {
    let (view, mut bytes, mut previous) = (core.backend.view(), 0, 0);
    while keys.len() < limit && bytes < MAX_HASHED_BYTES && !copies.is_full() {
        let next = || {
            dead.peek()
                .filter(|row| hasher.skips(*row))
                .and_then(|_| dead.next())
        };
        let count = LOADED_AT_ONCE.min(limit - keys.len());
        let rows: Vec<_> = std::iter::from_fn(next).take(count).collect();
        if rows.is_empty() {
            break;
        }
        let encoded: Vec<_> = rows.iter().map(|row| row.to_array()).collect();
        for (row, value) in rows.into_iter().zip(view.get_many(KEY, &encoded)?) {
            let len = value.map_or(0, |value| value.len());
            let main = row.revision.main;
            // The revisions since the last dead row may all have survived.
            let gap = main.abs_diff(std::mem::replace(&mut previous, main));
            copies.add_unread(gap.saturating_sub(1), len);
            copies.add(len, true);
            push_key(keys, row);
            // A small row still costs a page.
            bytes += len.max(PAGE_BYTES);
        }
    }
    Ok(())
}

/// Hashes rows from `next` on, until `limit` of them die, many were read or `copies` is full. Moves the rows that the scan
/// passes from `dead` to `keys`. Returns whether the scan has passed `at`.
fn hash_some(
    core: &Core,
    at: i64,
    limit: usize,
    dead: &mut SortedRows,
    keys: &mut KeyRun,
    (next, hasher): &mut (Bytes, CompactionHasher),
    copies: &mut Counter<'_>,
) -> Result<bool> {
    let range = KeyRange {
        start: next.clone(),
        end: at
            .checked_add(1)
            .map(|end| RowKey::put(Revision::new(end, 0)).encode()),
    };
    let max_reads = limit.saturating_mul(READS_PER_DELETE);
    let (mut reads, mut bytes) = (0, 0);
    let mut done = Ok(true);
    let mut visit = |key: &[u8], value: &[u8]| {
        if keys.len() >= limit
            || reads == max_reads
            || bytes >= MAX_HASHED_BYTES
            || copies.is_full()
        {
            *next = Bytes::copy_from_slice(key);
            done = Ok(false);
            return false;
        }
        let row = match RowKey::decode(key) {
            Ok(row) => row,
            Err(error) => {
                done = Err(error);
                return false;
            }
        };
        // Dead rows that the scan does not find were deleted by an earlier process.
        let mut dies = false;
        while let Some(passed) = dead.peek().filter(|passed| *passed <= row) {
            dead.next();
            push_key(keys, passed);
            dies = passed == row;
        }
        hasher.add(row, key, value, dies);
        copies.add(key.len() + value.len(), dies);
        reads += 1;
        bytes += value.len();
        true
    };
    // A fresh view per step pins nothing for long. It shows what the first one would have: below
    // `at`, only this compaction deletes rows, and those behind the scan.
    let view = core.backend.view();
    view.visit(KEY, &range, Direction::Forward, &mut visit)?;
    let done = done?;
    if done {
        // The step is repeated if its commit meets a shortage, and must not hash these rows again.
        *next = range.end.unwrap_or_default();
        for row in dead {
            push_key(keys, row);
        }
    }
    Ok(done)
}

impl Core {
    /// Starts deleting the rows of a deferred compaction.
    pub(crate) fn release_compaction(&self) {
        if self.compactor.release() {
            self.signal.notify();
        }
    }

    fn report(&self, step: CompactionStep) {
        if let Some(observer) = &self.options.on_compaction {
            observer(step);
        }
    }

    /// Rows removed by compactions so far.
    pub(crate) fn compacted_rows(&self) -> u64 {
        self.counters.compacted_rows.load(Ordering::Relaxed)
    }
}
