//! Who keeps the store in order: closed logs get their index, memory goes to files, the manifest says so, dead files
//! go away, and what is left of nearly dead ones is moved together.
//!
//! Runs on a thread of its own, or after each commit, step by step; also for those who ask for space or a copy.
//!
//! # Invariants
//! 1. `base` is the store as it was when log `replay_from` began, as far as it shows pairs; where they lie may have
//!    changed since. The manifest has it. So a restart applies the commits of that log and all later ones, and nothing else.
//! 2. A file is removed when the manifest without it is durable, and no log before `replay_from` is needed then.
//!
//! # Failure model
//! New files are durable before the manifest names them; old ones are removed after it has forgotten them. A crash in
//! between leaves files that nothing refers to; opening the store removes them. A step that lacks space or
//! descriptors can be repeated. If only the manifest could not be written, the step takes effect in memory and the old
//! files stay until a later write succeeds. After any other error, the store rejects commits.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use varve_backend::{Direction, Error, KeyRange, Result};

use crate::append::Appender;
use crate::content::Content;
use crate::content::run::Run;
use crate::content::scan::LsmScan;
use crate::file::file_path;
use crate::format::block::Blocks;
use crate::manifest::{CleanEnd, FileState, Manifest, State, bucket_states};
use crate::reserve::{Purpose, defer_shortage, is_disk_full};
use crate::store::Store;
use crate::version::Buckets;

mod background;
mod checkpoint;
mod compress;
mod dying;
mod idle;
mod pace;
mod pick;
mod reclaim;
mod replace;
mod sorted;
#[cfg(test)]
mod tests;
mod train;

pub(crate) use background::Background;

use compress::Occasion;
use dying::DyingFiles;
use pick::Picked;
use replace::{Replacement, as_content, move_out};
use sorted::{Sorter, put_index};
use train::{Codec, Trainer};

/// Marks that may be left to be taken over while commits wait.
const FEW_MARKS: usize = 500;
/// A rewrite uses a dictionary if that saves a quarter.
const MAX_REWRITE_PERCENT: usize = 75;

#[derive(Debug)]
pub(crate) struct Keeper {
    pub(crate) manifest: Manifest,
    pub(crate) base: Buckets,
    pub(crate) replay_from: u64,
    pub(crate) next_bucket: u32,
    /// Closed files by number.
    pub(crate) files: BTreeMap<u64, FileState>,
    /// Files that nothing refers to any more, to be removed.
    forgotten: BTreeMap<u64, FileState>,
    /// Dead bytes that moving pairs did not get rid of: it is not tried again for a few more.
    idle_dead: u64,
    /// New parts that are written and not yet in place.
    job: Option<Job>,
    dying: DyingFiles,
    trainer: Trainer,
    /// See [`State::untested_from`].
    untested_from: u32,
    /// The same for [`Keeper::compress_before`], which accepts smaller savings.
    unrequested_from: u32,
}

/// Which work a step may postpone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// The time, if the caller returns at [`Keeper::next_due`]. Without it, dying files are rewritten too.
    pub(crate) now: Option<Instant>,
    /// If false, only files without live records are reclaimed.
    pub(crate) may_rewrite: bool,
    /// Whether commits have paused.
    pub(crate) is_idle: bool,
}

impl Schedule {
    pub(crate) const AT_ONCE: Self = Self {
        now: None,
        may_rewrite: true,
        is_idle: false,
    };
    pub(crate) const IDLE: Self = Self {
        is_idle: true,
        ..Self::AT_ONCE
    };
}

/// Parts to be put in the place of others.
#[derive(Debug)]
struct Job {
    replacements: Vec<Replacement>,
    files: Vec<FileState>,
    /// Whether it merges files or runs, and is not expected to free space.
    is_merge: bool,
}

impl Keeper {
    pub(crate) fn new(manifest: Manifest, base: Buckets, state: &State) -> Self {
        Self {
            manifest,
            base,
            replay_from: state.replay_from,
            next_bucket: state.next_bucket,
            files: state.files.iter().map(|f| (f.number, *f)).collect(),
            forgotten: BTreeMap::new(),
            idle_dead: 0,
            job: None,
            dying: DyingFiles::default(),
            trainer: Trainer::default(),
            untested_from: state.untested_from,
            unrequested_from: 0,
        }
    }

    /// Records the closed logs, and advances compaction by one step. Returns whether there was any work.
    ///
    /// It does both, or a writer that fills logs quickly would starve compaction. Compaction may also free the space
    /// that recording lacks.
    pub(crate) fn step(&mut self, store: &Store, schedule: Schedule) -> Result<bool> {
        let recorded = defer_shortage(self.record(store))?;
        let compacted = defer_shortage(self.compact(store, schedule))?;
        store.refill_reserve();
        Ok(compacted? || recorded?)
    }

    /// Whether a step would do anything, now or once the store is idle.
    pub(crate) fn has_work(&mut self, store: &Store) -> bool {
        let has_closed_log = store.writer.lock().closed.is_some();
        has_closed_log
            || self.manifest.is_stale()
            || !self.forgotten.is_empty()
            || self.job.is_some()
            || self.pick(store, Schedule::AT_ONCE).is_some()
            || pick::log_is_wasteful(store)
            || self.has_idle_work(store)
    }

    /// When postponed work may be due, even without a commit.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.dying.next_change()
    }

    fn compact(&mut self, store: &Store, schedule: Schedule) -> Result<bool> {
        if let Some(job) = self.job.take() {
            self.install(store, job)?;
            return Ok(true);
        }
        let Some((old, is_merge)) = self.pick(store, schedule) else {
            if schedule.may_rewrite && pick::log_is_wasteful(store) {
                return self.record_newest(store).map(|()| true);
            }
            return match (schedule.may_rewrite, schedule.is_idle) {
                (false, _) => Ok(false),
                (true, false) => self.compress_next_log(store, Occasion::Busy),
                (true, true) => self.work_while_idle(store),
            };
        };
        self.job = Some(match self.rewrite(store, old) {
            Err(error) if is_disk_full(&error) => self.rewrite_cheapest(store)?.ok_or(error)?,
            job => Job { is_merge, ..job? },
        });
        Ok(true)
    }

    /// Rewrites one file on a full disk, using the reserve. `None` if no file would shrink.
    fn rewrite_cheapest(&mut self, store: &Store) -> Result<Option<Job>> {
        let Some(old) = self.pick_cheapest(store) else {
            return Ok(None);
        };
        let rewrite = || self.rewrite(store, old.clone());
        store.reserve.spend(|| Purpose::Rewrite, rewrite).map(Some)
    }

    /// The structure of the store as the manifest shall say it.
    pub(crate) fn state(&self, store: &Store, clean_end: CleanEnd) -> State {
        State {
            replay_from: self.replay_from,
            next_file: store.next_file.load(Ordering::Relaxed),
            next_bucket: self.next_bucket,
            clean_end,
            untested_from: self.untested_from,
            files: self.files.values().copied().collect(),
            buckets: bucket_states(&self.base),
        }
    }

    pub(crate) fn write_manifest(&mut self, store: &Store, clean_end: CleanEnd) -> Result<()> {
        let state = self.state(store, clean_end);
        let len = self.manifest.len();
        let slack = store.options.segment_bytes;
        let write = || self.manifest.write(&state, &self.base, slack);
        store.reserve.spend(|| Purpose::Metadata, write)?;
        store.count_bytes(len, self.manifest.len());
        Ok(())
    }

    /// Flushes the memtables if commits wait for that. The frozen ones may be enough.
    pub(crate) fn flush_if_overfull(&mut self, store: &Store) -> Result<()> {
        if store.is_memtable_overfull() {
            self.record(store)?;
        }
        if store.is_memtable_overfull() {
            self.record_newest(store)?;
        }
        Ok(())
    }

    /// Records the newest commit: a new log begins if this one has commits.
    fn record_newest(&mut self, store: &Store) -> Result<()> {
        {
            let mut writer = store.writer.lock();
            writer.refuse_if_unusable(store)?;
            if writer.log.as_ref().is_some_and(|log| log.commits > 0) {
                store
                    .reserve
                    .spend(|| Purpose::Metadata, || writer.rotate(store, 0))?;
            }
        }
        self.record(store).map(drop)
    }

    /// Records the store as it was when the newest log began. Returns whether the manifest lacked anything.
    pub(crate) fn record(&mut self, store: &Store) -> Result<bool> {
        let mut writer = store.writer.lock();
        let Some(closed) = writer.closed.take() else {
            drop(writer);
            return self.retry_manifest(store);
        };
        let mut logs = std::mem::take(&mut writer.closed_logs);
        drop(writer);
        let mut buckets = closed.buckets.clone();
        let flushed = match Self::seal_and_flush(store, &mut logs, &mut buckets) {
            Ok(flushed) => flushed,
            Err(error) => {
                // A log may have been closed since, with a newer state.
                let mut writer = store.writer.lock();
                writer.closed.get_or_insert(closed);
                writer.closed_logs.splice(0..0, logs);
                return Err(error);
            }
        };
        let sealed: Vec<u64> = logs.iter().map(Appender::number).collect();
        unload_indexes(&mut buckets, &sealed);
        for log in logs {
            debug_assert!(log.is_sealed && log.number() < closed.replay_from);
            let (number, len) = (log.number(), log.len);
            self.list(&[FileState {
                number,
                len,
                is_log: true,
                dictionary_span: 0,
            }]);
        }
        if let Some(flushed) = &flushed {
            self.list(&flushed.files);
        }
        self.base = buckets;
        (self.replay_from, self.next_bucket) = (closed.replay_from, closed.next_bucket);
        let written = flushed.map(|flushed| (closed.buckets, flushed));
        self.let_go();
        let saved = defer_shortage(self.write_manifest(store, CleanEnd::default()))?;

        let mut writer = store.writer.lock();
        let mut newest = store.newest().buckets.clone();
        let others = writer.closed.as_mut().map(|closed| &mut closed.buckets);
        for version in std::iter::once(&mut newest).chain(others) {
            for (_, recorded) in self.base.iter() {
                if let Some(content) = version.with_id_mut(recorded.id) {
                    content.growing.share_parts(&recorded.growing, &sealed);
                }
            }
            if let Some((before, new)) = &written {
                for (at, (_, before)) in before.iter().enumerate() {
                    if let Some(content) = version.with_id_mut(before.id) {
                        move_out(content, before, new.slots(at))?;
                    }
                }
            }
        }
        if writer.closed.is_none() {
            newest.iter_mut().for_each(|content| content.memory.thaw());
        }
        store.publish(newest);
        drop(writer);
        saved?;
        self.remove_files(store)?;
        Ok(true)
    }

    /// Completes a step that could not write the manifest. Returns whether there was one.
    fn retry_manifest(&mut self, store: &Store) -> Result<bool> {
        let is_pending = self.manifest.is_stale() || !self.forgotten.is_empty();
        if self.manifest.is_stale() {
            self.write_manifest(store, CleanEnd::default())?;
        }
        self.remove_files(store)?;
        Ok(is_pending)
    }

    /// Seals the logs, and flushes the memtables if they are too large for the manifest.
    fn seal_and_flush(
        store: &Store,
        logs: &mut [Appender],
        buckets: &mut Buckets,
    ) -> Result<Option<sorted::Written>> {
        for log in logs.iter_mut().filter(|log| !log.is_sealed) {
            store
                .reserve
                .spend(|| Purpose::Metadata, || seal(store, buckets, log))?;
        }
        if buckets.memory_bytes() <= store.small_memory() {
            return Ok(None);
        }
        let flush = || Self::write_memory(store, buckets);
        store.reserve.spend(|| Purpose::Rewrite, flush).map(Some)
    }

    /// Writes what is in memory into sorted files, and puts it there in `buckets`.
    fn write_memory(store: &Store, buckets: &mut Buckets) -> Result<sorted::Written> {
        let mut sorter = Sorter::new(store, Codec::Plain);
        for (at, (_, content)) in buckets.iter().enumerate() {
            let in_memory = Content {
                memory: content.memory.clone(),
                ..Content::new(content.id)
            };
            sorter.begin(at, content.id)?;
            copy(&in_memory, &mut sorter)?;
        }
        let written = sorter.finish()?;
        for (at, content) in buckets.iter_mut().enumerate() {
            let before = content.clone();
            move_out(content, &before, written.slots(at))?;
        }
        Ok(written)
    }

    /// Writes the living pairs of some parts anew. Each item of `old` is a bucket and runs whose pairs become one.
    fn rewrite(&mut self, store: &Store, old: Picked) -> Result<Job> {
        let codec = self.trainer.choose(store, &old, MAX_REWRITE_PERCENT)?;
        Self::write_job(store, old, Sorter::new(store, codec))
    }

    fn write_job(store: &Store, old: Picked, mut sorter: Sorter<'_>) -> Result<Job> {
        let mut replacements = Vec::new();
        for (tag, (bucket, runs)) in old.into_iter().enumerate() {
            sorter.begin(tag, bucket)?;
            let alive = runs.iter().map(|run| {
                let slots = run.slots().filter(|slot| slot.live_entries() > 0);
                Run::of(slots.cloned().collect())
            });
            copy(&as_content(bucket, alive), &mut sorter)?;
            replacements.push(Replacement {
                bucket,
                old: runs.iter().flat_map(Run::slots).cloned().collect(),
                new: Vec::new(),
                revives: store.options.seeded.revives(),
            });
        }
        let written = sorter.finish()?;
        for (tag, replacement) in replacements.iter_mut().enumerate() {
            replacement.new = written.slots(tag);
        }
        Ok(Job {
            replacements,
            files: written.files,
            is_merge: false,
        })
    }

    /// Whether a file is in the manifest, or was or will be.
    pub(crate) fn knows(&self, number: u64) -> bool {
        let mut new = self.job.iter().flat_map(|job| &job.files);
        self.files.contains_key(&number)
            || self.forgotten.contains_key(&number)
            || new.any(|file| file.number == number)
    }

    /// The manifest names these files from now on, and they go away when nothing in them is needed.
    fn list(&mut self, files: &[FileState]) {
        self.files.extend(files.iter().map(|f| (f.number, *f)));
    }

    /// Forgets files that the store does without; they are removed once the manifest is durable.
    fn let_go(&mut self) {
        let runs = self.base.iter().flat_map(|(_, content)| content.runs());
        let slots = runs.flat_map(Run::slots);
        let needed: BTreeSet<u64> = slots.map(|slot| slot.part.file.number).collect();
        let (kept, gone) = std::mem::take(&mut self.files)
            .into_iter()
            .partition(|(number, _)| needed.contains(number));
        self.files = kept;
        self.forgotten.extend::<BTreeMap<_, _>>(gone);
    }

    fn remove_files(&mut self, store: &Store) -> Result<()> {
        debug_assert!(
            !self.manifest.is_stale(),
            "the manifest may still need the files"
        );
        while let Some((number, file)) = self.forgotten.pop_first() {
            let path = file_path(&store.dir, number, file.is_log);
            let removed = store.fs.remove_file(&path);
            removed.map_err(|e| Error::io("remove", &path, e))?;
            store.count_bytes(file.len, 0);
        }
        Ok(())
    }

    /// Puts new parts in place: in the manifest, then for readers.
    fn install(&mut self, store: &Store, mut job: Job) -> Result<()> {
        let written: u64 = job.files.iter().map(|file| file.len).sum();
        self.list(&job.files);
        for replacement in &job.replacements {
            replacement.apply(&mut self.base, false)?;
        }
        self.let_go();
        let given_back: u64 = self.forgotten.values().map(|file| file.len).sum();
        if store.options.seeded.removes_early() && !self.manifest.is_stale() {
            self.remove_files(store)?;
        }
        let saved = defer_shortage(self.write_manifest(store, CleanEnd::default()))?;

        loop {
            let newest = store.newest();
            let mut marks = 0;
            for replacement in &mut job.replacements {
                marks += replacement.catch_up(&newest.buckets)?;
            }
            if marks <= FEW_MARKS {
                break;
            }
        }
        let mut writer = store.writer.lock();
        let mut newest = store.newest().buckets.clone();
        for replacement in &job.replacements {
            replacement.apply(&mut newest, true)?;
            if let Some(closed) = &mut writer.closed {
                replacement.apply(&mut closed.buckets, false)?;
            }
        }
        store.publish(newest);
        drop(writer);
        if given_back > written + written / 16 {
            self.idle_dead = 0;
        } else if !job.is_merge {
            self.idle_dead = self.dead_bytes(store);
        }
        saved?;
        self.remove_files(store)
    }
}

/// Appends the living pairs of a bucket to a sorted file.
fn copy(content: &Content, sorter: &mut Sorter<'_>) -> Result<()> {
    let mut outcome = Ok(());
    let all = LsmScan::new(content, &KeyRange::all(), Direction::Forward)?;
    all.visit(&mut |key, value| {
        outcome = sorter.add(key, value);
        outcome.is_ok()
    })?;
    outcome
}

/// Drops the indexes that commits have built for logs that are now sealed.
fn unload_indexes(buckets: &mut Buckets, sealed: &[u64]) {
    for content in buckets.iter_mut() {
        for slot in content.growing.closed_mut() {
            if sealed.contains(&slot.part.file.number) {
                slot.part = Arc::new(slot.part.unloaded());
            }
        }
    }
}

/// Puts the index behind the commits of a closed log and cuts off what was reserved.
fn seal(store: &Store, buckets: &Buckets, log: &mut Appender) -> Result<()> {
    let mut blocks = Blocks::new(Vec::new(), log.data.place(log.end), 0);
    let mut extents = Vec::new();
    for (_, content) in buckets.iter() {
        let ours = |slot: &&crate::content::run::Slot| slot.part.file.number == log.number();
        for slot in content.growing.slots().filter(ours) {
            if slot.part.extent().is_none() {
                let extent = put_index(&mut blocks, content.id, &slot.part.cells()?);
                extents.push((slot, extent));
            }
        }
    }
    let bytes = blocks.finish();
    let len = log.end + bytes.len() as u64;
    let io = |op| move |e| (op, e);
    // An earlier attempt may have left part of an index, so `log.len` is only a lower bound.
    let cut = log.handle.set_len(log.end).map_err(io("truncate"));
    cut.and_then(|()| {
        log.handle
            .write_all_at(&bytes, log.end)
            .map_err(io("write"))
    })
    .and_then(|()| log.handle.sync_data().map_err(io("sync")))
    .map_err(|(op, e)| Error::io(op, &log.data.path, e))?;
    store.count_bytes(log.len, len);
    log.data.set_len(len);
    for (slot, extent) in extents {
        slot.part.set_extent(extent);
    }
    (log.len, log.is_sealed) = (len, true);
    Ok(())
}
