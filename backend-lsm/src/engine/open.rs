//! Opening a directory: what the manifest says, then the logs that it does not know yet.
//!
//! # Failure model
//! A new store is there once its manifest is; the log that it names is made before. After a clean shutdown, opening
//! writes nothing. Otherwise it puts everything on disk again that a sync may have failed for: the last commit and the manifest. What follows the last commit and was
//! never acknowledged is cut off, and files that nothing refers to are removed. Damage is an error, and then nothing is
//! written. Opening needs no free space.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{DynFs, File, LockKind, OpenOptions, durable};

use super::foreign::reject_foreign_files;
use crate::append::{Appender, max_len};
use crate::content::Content;
use crate::content::caches::Caches;
use crate::content::run::Run;
use crate::engine::recovery::{Replay, restore};
use crate::file::{DataFile, file_path, parse_name};
use crate::keeper::Keeper;
use crate::log::{Head, Log, ZeroTail};
use crate::manifest::{CleanEnd, FileState, Loaded, Manifest, NAME, State};
use crate::options::LsmOptions;
use crate::reserve::{LOCK, Purpose, Reserve, is_disk_full};
use crate::store::{Closed, Store, Writer};
use crate::version::{Buckets, Version};

/// How often a locked store is tried again.
const LOCK_POLL: Duration = Duration::from_millis(50);

/// How much of the files' indexes is loaded in the background on opening.
const INDEX_PREFETCH_BYTES: u64 = 8 << 20;

/// How much of the last commit is rewritten at a time.
const REPAIR_BYTES: usize = 64 << 10;

/// A directory being opened.
struct Opening<'a> {
    fs: &'a DynFs,
    dir: &'a Path,
    options: &'a LsmOptions,
    cache: Arc<Caches>,
}

/// A log that is read.
struct Opened {
    handle: Arc<dyn File>,
    data: DataFile,
    len: u64,
}

/// What the logs came to.
struct Replayed {
    buckets: Buckets,
    next_bucket: u32,
    closed: Option<Closed>,
    logs: Vec<Appender>,
    /// Whether anything but zeros follows the last commit.
    is_torn: bool,
}

/// Opens a store, or creates one in a directory that is empty or not there. A store that has dictionaries keeps
/// using them.
pub(crate) fn open(
    fs: &DynFs,
    dir: &Path,
    options: &LsmOptions,
    wants_dictionaries: bool,
) -> Result<(Store, Option<Keeper>)> {
    options.validate().map_err(Error::invalid)?;
    if !options.read_only && !fs.metadata(dir).is_ok_and(|found| found.is_dir) {
        create_dir(fs, dir)?;
    }
    let reserve = Reserve::new(lock(fs, dir, options)?, options.segment_bytes);
    let opening = Opening {
        fs,
        dir,
        options,
        cache: Arc::new(Caches::new(options.cache_bytes)),
    };
    let names = fs.read_dir(dir).map_err(|e| Error::io("list", dir, e))?;
    let present: BTreeMap<u64, bool> = names.iter().filter_map(|name| parse_name(name)).collect();
    let mut loaded = match Loaded::read(fs, dir)? {
        Some(loaded) => loaded,
        None if options.read_only => {
            opening.reject_lost_manifest(&present)?;
            let missing = std::io::ErrorKind::NotFound.into();
            return Err(Error::io("open", dir.join(NAME), missing));
        }
        None => opening.create(&names, &present)?,
    };
    if opening.list_unlisted(&present, &mut loaded.state)? {
        loaded.layout = None;
    }
    let files = opening.closed_files(&loaded.state)?;
    let mut base = restore(&mut loaded, dir, &files, &opening.cache)?;
    let (state, layout) = (&mut loaded.state, loaded.layout);
    prefetch_indexes(&base);
    let replayed = opening.replay(&present, &mut base, state)?;
    for file in files
        .values()
        .chain(replayed.logs.iter().map(|log| &log.data))
    {
        file.use_own_read_ahead();
    }
    let beyond = present
        .keys()
        .last()
        .map_or(1, |last| last.saturating_add(1));
    state.next_file = state.next_file.max(beyond);

    let mut file_bytes: u64 = state.files.iter().map(|file| file.len).sum();
    file_bytes += replayed.logs.iter().map(|log| log.len).sum::<u64>();
    let (mut keeper, mut logs) = (None, replayed.logs);
    if !options.read_only {
        reserve.reallocate();
        if let Some(log) = logs.last_mut() {
            let len = log.len;
            // Even overwriting needs space on a copy-on-write file system.
            reserve.spend(
                || Purpose::Metadata,
                || Opening::repair(log, state, replayed.is_torn),
            )?;
            file_bytes -= len - log.len;
        }
        let remains = remains(&names, state, &logs);
        let is_clean = matches!(&logs[..], [log] if is_clean_end(log, state));
        let manifest = match layout.filter(|_| is_clean && remains.is_empty()) {
            Some(layout) => Manifest::resume(fs, dir, layout, state, &base)?,
            None => opening.replace_manifest(state, &base, &remains)?,
        };
        file_bytes += manifest.len();
        reserve.refill(file_bytes);
        keeper = Some(Keeper::new(manifest, base, state));
    }
    let log = logs.pop().filter(|_| !options.read_only);
    let store = Store {
        fs: Arc::clone(fs),
        dir: dir.to_path_buf(),
        options: options.clone(),
        writes_dictionaries: options.compression > 0
            && (wants_dictionaries || state.has_dictionaries()),
        compresses_logs: AtomicBool::new(false),
        cache: opening.cache,
        reserve,
        newest: RwLock::new(Arc::new(Version::new(replayed.buckets))),
        replaced: Mutex::default(),
        readers: Arc::default(),
        file_bytes: AtomicU64::new(file_bytes),
        next_file: AtomicU64::new(state.next_file),
        hurry: AtomicU64::new(0),
        ending: AtomicBool::new(false),
        writer: Mutex::new(Writer {
            failure: None,
            log,
            next_bucket: replayed.next_bucket,
            buffer: Vec::new(),
            closed: replayed.closed,
            closed_logs: logs,
        }),
    };
    Ok((store, keeper))
}

/// Creates the directory if it is missing, and makes its name durable.
fn create_dir(fs: &DynFs, dir: &Path) -> Result<()> {
    durable::create_dir_all(&**fs, dir, 0o700).map_err(|e| Error::io("create", dir, e))
}

/// Whether the manifest records a clean shutdown at the end of this log.
fn is_clean_end(log: &Appender, state: &State) -> bool {
    state.clean_end.log == log.number() && state.clean_end.end == log.end
}

/// The files that an interruption has left.
fn remains<'a>(names: &'a [String], state: &State, logs: &[Appender]) -> Vec<&'a String> {
    let listed = state.files.iter().map(|file| (file.number, file.is_log));
    let needed: BTreeSet<_> = listed
        .chain(logs.iter().map(|log| (log.number(), true)))
        .collect();
    let is_remains = |name: &&String| match parse_name(name) {
        Some(file) => !needed.contains(&file),
        None => name.split_once('.') == Some((durable::TEMPORARY_PREFIX, NAME)),
    };
    names.iter().filter(is_remains).collect()
}

/// Starts loading the indexes of the newest files. The first lookup in a file would otherwise wait for its whole index.
fn prefetch_indexes(buckets: &Buckets) {
    let slots = buckets
        .iter()
        .flat_map(|(_, content)| content.runs())
        .flat_map(Run::slots);
    let mut indexes: Vec<_> = slots
        .filter_map(|slot| Some((&slot.part.file, slot.part.extent()?)))
        .collect();
    indexes.sort_unstable_by_key(|(file, _)| file.number);
    let mut total = 0;
    for (file, extent) in indexes.into_iter().rev() {
        // The block of tails, or the place to look for it, follows the index.
        let len = u64::from(extent.len) * 4 / 3 + 32;
        total += len.max(4096);
        if total > INDEX_PREFETCH_BYTES {
            return;
        }
        file.will_need(extent.offset..extent.offset.saturating_add(len));
    }
}

fn lock(fs: &DynFs, dir: &Path, options: &LsmOptions) -> Result<Option<Box<dyn File>>> {
    let path = dir.join(LOCK);
    let how = if options.read_only {
        OpenOptions::read_only()
    } else {
        OpenOptions::create()
    };
    let file = match fs.open(&path, how) {
        Ok(file) => file,
        // A copy for reading may be without it.
        Err(e) if options.read_only && e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Error::io("open", path, e)),
    };
    let mut left = options.lock_wait;
    loop {
        match file.try_lock(LockKind::Flock) {
            Ok(()) => return Ok(Some(file)),
            Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => {
                if left.is_zero() {
                    return Err(ErrorKind::Locked { path }.into());
                }
                let nap = left.min(LOCK_POLL);
                std::thread::sleep(nap);
                left -= nap;
            }
            Err(e) => return Err(Error::io("lock", path, e)),
        }
    }
}

impl Opening<'_> {
    /// Without a manifest, only the empty first log of an interrupted creation may be present.
    fn reject_lost_manifest(&self, present: &BTreeMap<u64, bool>) -> Result<()> {
        for (number, is_log) in present {
            let path = file_path(self.dir, *number, *is_log);
            let opened = self.open_file(&path, *number, OpenOptions::read_only())?;
            let zeros = ZeroTail::find(&opened.data, &opened.handle)?;
            let is_new = *number == 1
                && *is_log
                && match Log::open_with(&opened.data, Some(&zeros))? {
                    Some((mut log, _)) => log.next()?.is_none() && log.check_tail().is_ok(),
                    None => true,
                };
            if !is_new {
                let missing = self.dir.join(NAME);
                let found = format!("{} without a manifest", path.display());
                return Err(crate::file::corrupt(
                    &missing, 0, "manifest", "a file", found,
                ));
            }
        }
        Ok(())
    }

    /// A new store.
    fn create(&self, names: &[String], present: &BTreeMap<u64, bool>) -> Result<Loaded> {
        self.reject_lost_manifest(present)?;
        reject_foreign_files(&**self.fs, self.dir, names)?;
        for (number, is_log) in present {
            let path = file_path(self.dir, *number, *is_log);
            let removed = self.fs.remove_file(&path);
            removed.map_err(|e| Error::io("remove", &path, e))?;
        }
        let capacity = self.options.segment_bytes;
        Appender::create(self.fs, self.dir, 1, Head::default(), capacity, false)?;
        let state = State {
            replay_from: 1,
            next_file: 2,
            next_bucket: 1,
            ..State::default()
        };
        Manifest::create(self.fs, self.dir, &state, &Buckets::default())?;
        Ok(Loaded {
            state,
            ..Loaded::default()
        })
    }

    fn open_file(&self, path: &Path, number: u64, how: OpenOptions) -> Result<Opened> {
        let handle: Arc<dyn File> = match self.fs.open(path, how) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                return Err(crate::file::corrupt(path, 0, "store", "a file", "none"));
            }
            opened => opened.map_err(|e| Error::io("open", path, e))?.into(),
        };
        let len = handle.len().map_err(|e| Error::io("stat", path, e))?;
        let bytes = if how.write {
            max_len(len.max(self.options.segment_bytes))
        } else {
            len
        };
        let map = self.options.mmap.then_some(bytes);
        let data = DataFile::new(number, path.to_path_buf(), &handle, len, map)?;
        Ok(Opened { handle, data, len })
    }

    /// Earlier versions named the parts in a file that memory had been written to, and forgot to list the file. Returns
    /// whether there were any.
    fn list_unlisted(&self, present: &BTreeMap<u64, bool>, state: &mut State) -> Result<bool> {
        let mut unlisted: BTreeSet<u64> = state
            .buckets
            .iter()
            .flat_map(|bucket| bucket.runs.iter().flatten())
            .map(|part| part.file)
            .filter(|number| present.get(number) == Some(&false))
            .collect();
        for file in &state.files {
            unlisted.remove(&file.number);
        }
        for &number in &unlisted {
            let path = file_path(self.dir, number, false);
            let opened = self.open_file(&path, number, OpenOptions::read_only())?;
            state.files.push(FileState {
                number,
                len: opened.len,
                is_log: false,
                dictionary_span: 0,
            });
        }
        Ok(!unlisted.is_empty())
    }

    /// The files that the manifest names, all of which must be there in their length.
    fn closed_files(&self, state: &State) -> Result<BTreeMap<u64, Arc<DataFile>>> {
        let mut files = BTreeMap::new();
        for file in &state.files {
            let path = file_path(self.dir, file.number, file.is_log);
            let mut opened = self.open_file(&path, file.number, OpenOptions::read_only())?;
            if opened.len != file.len {
                let (expected, found) = (
                    format!("{} bytes", file.len),
                    format!("{} bytes", opened.len),
                );
                return Err(opened.data.corrupt(0, "file length", expected, found));
            }
            opened.data.dictionary_span = file.dictionary_span;
            files.insert(file.number, Arc::new(opened.data));
        }
        Ok(files)
    }

    /// Applies the logs from the one that the manifest names, whose header has the stamp of `base`.
    fn replay(
        &self,
        present: &BTreeMap<u64, bool>,
        base: &mut Buckets,
        state: &State,
    ) -> Result<Replayed> {
        let mut replay = Replay {
            buckets: base.clone(),
            next_bucket: state.next_bucket,
            searches: 0,
            cache: &self.cache,
        };
        let (mut closed, mut logs) = (None, Vec::<Appender>::new());
        let (first, mut is_torn) = (state.replay_from, false);
        // The first one may be new, and the listing older.
        let later = present
            .iter()
            .filter(|(number, is_log)| **is_log && **number > first);
        for number in std::iter::once(first).chain(later.map(|(number, _)| *number)) {
            let path = file_path(self.dir, number, true);
            let how = if self.options.read_only {
                OpenOptions::read_only()
            } else {
                OpenOptions::read_write()
            };
            let Opened { handle, data, len } = self.open_file(&path, number, how)?;
            let data = Arc::new(data);
            let zeros = ZeroTail::find(&data, &handle)?;
            let Some((mut log, head)) = Log::open_with(&data, Some(&zeros))? else {
                if number == first {
                    return Err(data.corrupt(0, "first block", "a log header", "none"));
                }
                // It was being created when the machine or the process stopped.
                continue;
            };
            replay.buckets.stamp = head.stamp;
            if let Some(before) = logs.last() {
                self.check_row(before, number, head)?;
                replay.buckets.iter_mut().for_each(Content::close);
                closed = Some(Closed {
                    buckets: replay.buckets.clone(),
                    replay_from: number,
                    next_bucket: replay.next_bucket,
                });
            } else {
                base.stamp = head.stamp;
            }
            replay.apply(&mut log, &data)?;
            log.check_tail()?;
            let clean = &state.clean_end;
            if clean.log == number && (log.end < clean.end || log.commits < clean.commits) {
                return Err(log.damage());
            }
            let (end, last, commits) = (log.end, log.last, log.commits);
            is_torn = zeros.start > end;
            data.set_len(end);
            logs.push(Appender {
                data,
                handle,
                end,
                last,
                len,
                capacity: self.options.segment_bytes.max(len),
                commits,
                searches: std::mem::take(&mut replay.searches),
                small_in_a_row: 0,
                is_sealed: false,
            });
        }
        if state.clean_end.log > logs.last().map_or(0, Appender::number) {
            let path = file_path(self.dir, state.clean_end.log, true);
            return Err(crate::file::corrupt(&path, 0, "log", "a file", "none"));
        }
        Ok(Replayed {
            buckets: replay.buckets,
            next_bucket: replay.next_bucket,
            closed,
            logs,
            is_torn,
        })
    }

    /// A log follows the one before it without a gap.
    fn check_row(&self, before: &Appender, number: u64, head: Head) -> Result<()> {
        if head.previous != before.number() {
            let path = file_path(self.dir, head.previous, true);
            let found = format!("log {number} after log {}", before.number());
            return Err(crate::file::corrupt(&path, 0, "log", "a file", found));
        }
        if head.previous_commits != before.commits {
            let expected = format!("{} commits", head.previous_commits);
            let found = format!("{} complete commits", before.commits);
            return Err(before.data.corrupt(before.end, "log", expected, found));
        }
        Ok(())
    }

    /// Makes the end of the newest log what it seems to be.
    fn repair(log: &mut Appender, state: &State, is_torn: bool) -> Result<()> {
        let path = &log.data.path;
        let io = |op| move |e| Error::io(op, path, e);
        if is_torn {
            log.handle.set_len(log.end).map_err(io("truncate"))?;
            log.len = log.end;
        } else if is_clean_end(log, state) {
            return Ok(());
        }
        // A sync that failed may have left the last commit, or the head of a new file, in memory only.
        let from = if log.commits > 0 { log.last } else { 0 };
        for at in (from..log.end).step_by(REPAIR_BYTES) {
            let len = usize::try_from(log.end - at).map_or(REPAIR_BYTES, |n| n.min(REPAIR_BYTES));
            let bytes = log.data.read(at, len)?.to_vec();
            log.handle.write_all_at(&bytes, at).map_err(io("write"))?;
        }
        log.handle.sync_data().map_err(io("sync"))
    }

    /// Makes the state durable, and then removes the files that it does not need.
    fn replace_manifest(
        &self,
        state: &mut State,
        base: &Buckets,
        remains: &[&String],
    ) -> Result<Manifest> {
        // Creating or copying the store may have failed before the directory's name was durable.
        create_dir(self.fs, self.dir)?;
        state.clean_end = CleanEnd::default();
        let manifest = match Manifest::create(self.fs, self.dir, state, base) {
            Err(error) if is_disk_full(&error) => Manifest::stale(self.fs, self.dir)?,
            created => created?,
        };
        for name in remains {
            let path = self.dir.join(name);
            match self.fs.remove_file(&path) {
                // Making a new store has removed or renamed some.
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
                // Windows still lists a deleted file that a snapshot has open. The next open tries again.
                Err(e) if e.kind() == std::io::ErrorKind::PermissionDenied => {}
                removed => removed.map_err(|e| Error::io("remove", &path, e))?,
            }
        }
        Ok(manifest)
    }
}

#[cfg(test)]
mod tests;
