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
//! between leaves files that nothing refers to; opening the store removes them. After an error nothing is committed
//! any more, as after an error of a commit.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use varve_backend::{Direction, Error, KeyRange, Result};

use crate::append::Appender;
use crate::content::Content;
use crate::content::run::Run;
use crate::content::scan::LsmScan;
use crate::file::file_path;
use crate::format::block::{Blocks, Place};
use crate::manifest::{CleanEnd, FileState, Manifest, State, bucket_states};
use crate::store::{Closed, Store};
use crate::version::Buckets;

mod background;
mod checkpoint;
mod pace;
mod pick;
mod replace;
mod sorted;

pub(crate) use background::Background;

use replace::{Replacement, as_content, move_out};
use sorted::{Sorter, put_index};

/// Marks that may be left to be taken over while commits wait.
const FEW_MARKS: usize = 500;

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
}

/// Parts to be put in the place of others.
#[derive(Debug)]
struct Job {
    replacements: Vec<Replacement>,
    files: Vec<FileState>,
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
        }
    }

    /// Does one thing that is due. Returns whether there was one.
    pub(crate) fn step(&mut self, store: &Store) -> Result<bool> {
        if self.record(store)? {
            return Ok(true);
        }
        if let Some(job) = self.job.take() {
            self.install(store, job)?;
            return Ok(true);
        }
        let Some(old) = self.pick(store) else {
            if !pick::log_is_wasteful(store) {
                return Ok(false);
            }
            return self.record_newest(store).map(|()| true);
        };
        self.job = Some(Self::rewrite(store, old)?);
        Ok(true)
    }

    /// The structure of the store as the manifest shall say it.
    pub(crate) fn state(&self, store: &Store, clean_end: CleanEnd) -> State {
        State {
            replay_from: self.replay_from,
            next_file: store.next_file.load(Ordering::Relaxed),
            next_bucket: self.next_bucket,
            clean_end,
            files: self.files.values().copied().collect(),
            buckets: bucket_states(&self.base),
        }
    }

    pub(crate) fn write_manifest(&mut self, store: &Store, clean_end: CleanEnd) -> Result<()> {
        let state = self.state(store, clean_end);
        let len = self.manifest.len();
        let slack = store.options.segment_bytes;
        self.manifest.write(&state, &self.base, slack)?;
        store.count_bytes(len, self.manifest.len());
        Ok(())
    }

    /// Says in the manifest how far the newest log is whole.
    pub(crate) fn note_clean_end(&mut self, store: &Store) -> Result<()> {
        let end = {
            let writer = store.writer.lock();
            let Some(log) = writer.log.as_ref().filter(|_| writer.failure.is_none()) else {
                return Ok(());
            };
            CleanEnd {
                end: log.end,
                log: log.number(),
                commits: log.commits,
            }
        };
        self.write_manifest(store, end)
    }

    /// Moves everything together that would take less room, however little.
    pub(crate) fn reclaim(&mut self, store: &Store) -> Result<()> {
        if !self.is_worth_it(store) {
            return Ok(());
        }
        self.record_newest(store)?;
        if let Some(job) = self.job.take() {
            self.install(store, job)?;
        }
        for piece in self.pick_all(store) {
            let job = Self::rewrite(store, piece)?;
            #[cfg(feature = "failpoints")]
            fail::fail_point!("defragBeforeRename");
            self.install(store, job)?;
        }
        self.shorten_manifest(store)
    }

    /// Records the newest commit: a new log begins if this one has commits.
    fn record_newest(&mut self, store: &Store) -> Result<()> {
        {
            let mut writer = store.writer.lock();
            if writer.log.as_ref().is_some_and(|log| log.commits > 0) {
                writer.rotate(store, 0)?;
            }
        }
        self.record(store).map(drop)
    }

    /// Whether enough is dead or could be compressed: the files of a small store are mostly what is between pairs.
    fn is_worth_it(&self, store: &Store) -> bool {
        const LEAST: u64 = 16 << 10;
        let total = store.file_bytes.load(Ordering::Relaxed);
        let live = store.newest().live_bytes();
        let logs = self.files.values().filter(|file| file.is_log);
        let raw: u64 = logs.map(|file| file.len).sum();
        let open = store.writer.lock().log.as_ref().map_or(0, |log| log.end);
        total.saturating_sub(live) > LEAST
            || (store.options.compression > 0 && raw + open > 4 * LEAST)
    }

    /// Puts a manifest without history in the place of this one.
    fn shorten_manifest(&mut self, store: &Store) -> Result<()> {
        let state = self.state(store, CleanEnd::default());
        let len = self.manifest.len();
        self.manifest = Manifest::create(&store.fs, &store.dir, &state, &self.base)?;
        store.count_bytes(len, self.manifest.len());
        Ok(())
    }

    /// Records the store as it was when the newest log began. Returns whether it was not recorded yet.
    pub(crate) fn record(&mut self, store: &Store) -> Result<bool> {
        let (closed, logs) = {
            let mut writer = store.writer.lock();
            let Some(closed) = writer.closed.take() else {
                return Ok(false);
            };
            (closed, std::mem::take(&mut writer.closed_logs))
        };
        for log in logs {
            let file = seal(store, &closed.buckets, &log)?;
            self.files.insert(file.number, file);
        }
        let Closed {
            mut buckets,
            replay_from,
            next_bucket,
        } = closed;
        let written = if buckets.memory_bytes() > store.small_memory() {
            let before = buckets.clone();
            let written = Self::write_memory(store, &mut buckets)?;
            self.list(&written.files);
            Some((before, written))
        } else {
            None
        };
        self.base = buckets;
        (self.replay_from, self.next_bucket) = (replay_from, next_bucket);
        self.let_go();
        self.write_manifest(store, CleanEnd::default())?;

        let mut writer = store.writer.lock();
        let mut newest = store.newest().buckets.clone();
        if let Some((before, new)) = &written {
            let others = writer.closed.as_mut().map(|closed| &mut closed.buckets);
            for version in std::iter::once(&mut newest).chain(others) {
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
        self.remove_files(store)?;
        Ok(true)
    }

    /// Writes what is in memory into sorted files, and puts it there in `buckets`.
    fn write_memory(store: &Store, buckets: &mut Buckets) -> Result<sorted::Written> {
        let mut sorter = Sorter::new(store, 0);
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
    fn rewrite(store: &Store, old: Vec<(u32, Vec<Run>)>) -> Result<Job> {
        let mut sorter = Sorter::new(store, store.options.compression);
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

    /// Bytes of closed files that hold no living pair of the recorded state.
    fn dead_bytes(&self) -> u64 {
        let live: u64 = self.base.iter().map(|(_, c)| c.live_stored_bytes()).sum();
        let len: u64 = self.files.values().map(|file| file.len).sum();
        len.saturating_sub(live)
    }

    fn remove_files(&mut self, store: &Store) -> Result<()> {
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
            replacement.apply(&mut self.base)?;
        }
        self.let_go();
        let given_back: u64 = self.forgotten.values().map(|file| file.len).sum();
        self.idle_dead = if given_back > written + written / 16 {
            0
        } else {
            self.dead_bytes()
        };
        if store.options.seeded.removes_early() {
            self.remove_files(store)?;
        }
        self.write_manifest(store, CleanEnd::default())?;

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
        let others = writer.closed.as_mut().map(|closed| &mut closed.buckets);
        for version in std::iter::once(&mut newest).chain(others) {
            for replacement in &job.replacements {
                replacement.apply(version)?;
            }
        }
        store.publish(newest);
        drop(writer);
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

/// Puts the index behind the commits of a closed log and cuts off what was reserved.
fn seal(store: &Store, buckets: &Buckets, log: &Appender) -> Result<FileState> {
    let place = Place {
        file: log.number(),
        offset: log.end,
    };
    let mut blocks = Blocks::new(Vec::new(), place, 0);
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
    let cut = if log.len > log.end {
        log.handle.set_len(log.end).map_err(io("truncate"))
    } else {
        Ok(())
    };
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
    Ok(FileState {
        number: log.number(),
        len,
        is_log: true,
    })
}
