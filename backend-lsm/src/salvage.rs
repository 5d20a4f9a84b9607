//! Reads what is left of a corrupt store, for inspection and recovery tools.
//!
//! # Invariants
//! 1. Every pair returned comes from a block with a valid checksum.
//! 2. A bucket that is read without a gap has exactly the contents of some commit. With a gap, pairs
//!    may be missing, outdated or deleted.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use varve_backend::{Error, Stamp};
use varve_vfs::DynFs;

use crate::file::{corrupt, file_path, parse_name};
use crate::format::block::Kind;
use crate::manifest::{Loaded, NAME, PartState, State};

mod blocks;
mod edits;
mod parts;
mod replay;

use blocks::{Extent, ScannedFile};
use edits::Edits;
use replay::{Replay, Step};

/// A read-only view of a store that may be corrupt. It takes no lock.
///
/// ```
/// # use varve_backend::{Batch, Bucket, Engine as _};
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// # let mut batch = Batch::new();
/// # batch.put(Bucket::new("colors"), "sky".into(), "blue".into());
/// # varve_backend_lsm::LsmEngine::open_dir("colors")?.commit(&batch)?;
/// use varve_backend_lsm::LsmSalvage;
/// use varve_backend_lsm::vfs::RealFs;
///
/// let db = LsmSalvage::open(&RealFs::shared(), "colors".as_ref())?;
/// let mut values = Vec::new();
/// for (id, _name) in db.buckets() {
///     db.read_bucket(id, &mut |pair| {
///         values.push(pair?.1); // or note the gap and return `Ok` to continue
///         Ok::<(), varve_backend_lsm::backend::Error>(())
///     })?;
/// }
/// assert_eq!(values, ["blue"]);
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Debug)]
pub struct LsmSalvage {
    dir: PathBuf,
    /// Files by number, and whether each is a log.
    files: BTreeMap<u64, (ScannedFile, bool)>,
    manifest: Option<ScannedFile>,
    loaded: Loaded,
    replay: Replay,
    /// Files that the state or the replay covers.
    referenced: BTreeSet<u64>,
    errors: Vec<Error>,
}

/// A key-value pair and its location, from [`LsmSalvage::scan`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoredPair<'a> {
    /// The file.
    pub path: &'a Path,
    /// The block's offset in the file.
    pub offset: u64,
    /// The pair's index in the block.
    pub index: usize,
    /// The number of pairs in the block.
    pub count: usize,
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
}

impl LsmSalvage {
    /// Opens a store and reads all block headers. Fails if the directory has none of a store's files,
    /// if a file cannot be opened, or if the format version is unsupported.
    pub fn open(fs: &DynFs, dir: &Path) -> Result<Self, Error> {
        let mut errors = Vec::new();
        let mut open = |path: PathBuf, number| match fs.exists(&path) {
            Ok(false) => {
                errors.push(missing(&path));
                Ok(None)
            }
            _ => ScannedFile::open(fs, path, number).map(Some),
        };
        let manifest = open(dir.join(NAME), 0)?;
        let names = fs.read_dir(dir).map_err(|e| Error::io("list", dir, e))?;
        let mut files = BTreeMap::new();
        for (number, is_log) in names.iter().filter_map(|name| parse_name(name)) {
            let file = open(file_path(dir, number, is_log), number)?;
            files.extend(file.map(|file| (number, (file, is_log))));
        }
        let has_files = |state: &State| {
            let mut listed = state.files.iter().map(|file| file.number);
            files.contains_key(&state.replay_from) && listed.all(|n| files.contains_key(&n))
        };
        let mut edits = match &manifest {
            Some(manifest) => manifest.head().map(|_| Edits::read(manifest, has_files))?,
            None if files.is_empty() => return Err(missing(&dir.join(NAME))),
            None => Edits::default(),
        };
        let is_outdated = !has_files(&edits.loaded.state);
        errors.append(&mut edits.errors);
        let mut store = Self {
            dir: dir.to_owned(),
            files,
            manifest,
            replay: Replay::new(&mut edits.loaded),
            loaded: edits.loaded,
            referenced: BTreeSet::new(),
            errors,
        };
        if edits.has_state {
            store.check_listed_files();
            edits.is_lossy |= is_outdated && store.replay_unlisted_sorted_files();
            store.replay_logs()?;
        } else {
            store.replay_all_files();
        }
        if edits.is_lossy || !edits.has_state {
            let (expected, found) = ("the record of deleted keys", "an incomplete manifest");
            store
                .replay
                .gap(corrupt(&dir.join(NAME), 0, "manifest", expected, found));
        }
        Ok(store)
    }

    fn check_listed_files(&mut self) {
        for listed in &self.loaded.state.files {
            match self.files.get(&listed.number) {
                None => {
                    let path = file_path(&self.dir, listed.number, listed.is_log);
                    self.errors.push(missing(&path));
                }
                Some((file, _)) if file.data.len() != listed.len => {
                    let (expected, found) = (listed.len, file.data.len());
                    self.errors
                        .push(file.data.corrupt(0, "file length", expected, found));
                }
                Some(_) => {}
            }
        }
    }

    /// If later manifest edits are lost, the data of missing files may have been relocated to sorted files
    /// that the state does not list. Returns whether there are any.
    fn replay_unlisted_sorted_files(&mut self) -> bool {
        let listed = &self.loaded.state.files;
        let mut found = false;
        for (number, (file, is_log)) in &self.files {
            if !is_log && listed.iter().all(|listed| listed.number != *number) {
                self.referenced.insert(*number);
                self.replay.blocks(file);
                found = true;
            }
        }
        found
    }

    fn replay_logs(&mut self) -> Result<(), Error> {
        let state = &self.loaded.state;
        let parts = state.buckets.iter().flat_map(|b| b.runs.iter().flatten());
        self.referenced.extend(parts.map(|part| part.file));
        let (first, clean) = (state.replay_from, state.clean_end);
        let is_absent = |number| !matches!(self.files.get(&number), Some((_, true)));
        if is_absent(first) {
            self.replay.gap(missing(&file_path(&self.dir, first, true)));
        }
        let newest = self.files.iter().rfind(|(_, (_, is_log))| *is_log);
        let newest = newest.map(|(number, _)| *number);
        for (&number, (file, is_log)) in self.files.range(first..) {
            // A crash while a log is being created leaves it empty.
            let is_unused = file.extents.is_empty()
                && Some(number) == newest
                && ![first, clean.log].contains(&number);
            if !is_log || is_unused {
                continue;
            }
            self.referenced.insert(number);
            let commits = self.replay.log(file)?;
            if number == clean.log && commits < clean.commits {
                let expected = format!("{} commits", clean.commits);
                self.replay
                    .gap(file.data.corrupt(clean.end, "log", expected, commits));
            }
        }
        if clean.log > first && is_absent(clean.log) {
            self.replay
                .gap(missing(&file_path(&self.dir, clean.log, true)));
        }
        Ok(())
    }

    /// Without a manifest, every record in every file may be live.
    fn replay_all_files(&mut self) {
        for (number, (file, _)) in &self.files {
            self.referenced.insert(*number);
            self.replay.blocks(file);
        }
    }

    /// Corruption that was found on open: in the manifest, and missing or truncated files. If it affects
    /// a bucket's contents, [`read_bucket`](Self::read_bucket) also reports a gap.
    pub fn errors(&self) -> &[Error] {
        &self.errors
    }

    /// The stamp of the last commit in the newest log, if that commit's end is intact and nothing follows it.
    pub fn stamp(&self) -> Option<Stamp> {
        let mut files = self.files.iter();
        let (_, (newest, _)) =
            files.rfind(|(number, (_, is_log))| *is_log && self.referenced.contains(number))?;
        let (number, state) = (newest.data.number, &self.loaded.state);
        let is_newest = number >= state.replay_from.max(state.clean_end.log);
        newest.stamp().filter(|_| is_newest)
    }

    /// Each bucket's number and name. The name is `None` if its record is lost.
    pub fn buckets(&self) -> Vec<(u32, Option<Bytes>)> {
        self.replay.names.clone().into_iter().collect()
    }

    /// Calls `visit` with a bucket's pairs, and with an error in place of each gap. Only errors from
    /// `visit` end the read.
    ///
    /// Pairs that were written in ascending order are returned in that order, and all others after them.
    /// After corruption in the manifest, a key may be returned more than once.
    pub fn read_bucket<E>(
        &self,
        id: u32,
        visit: &mut impl FnMut(Result<(Bytes, Bytes), Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let overlay = self.replay.overlays.get(&id);
        let mut visit_current = |pair: Result<(Bytes, Bytes), Error>| match &pair {
            Ok((key, _)) if overlay.is_some_and(|overlay| overlay.contains_key(key)) => Ok(()),
            _ => visit(pair),
        };
        let state = self.loaded.state.buckets.iter().find(|b| b.id == id);
        let mut runs = state.into_iter().flat_map(|bucket| &bucket.runs);
        for part in runs.next().into_iter().flatten() {
            self.read_part(id, part, &mut visit_current)?;
        }
        for step in &self.replay.steps {
            match step {
                Step::Pairs { file, block } if block.header.bucket == id => {
                    match self.files[file].0.pairs(block) {
                        Ok(pairs) => pairs.into_iter().map(Ok).try_for_each(&mut visit_current)?,
                        Err(gap) => visit_current(Err(gap))?,
                    }
                }
                Step::Gap { bucket, error } if bucket.is_none_or(|bucket| bucket == id) => {
                    visit_current(Err(error.clone()))?;
                }
                _ => {}
            }
        }
        for part in runs.flatten() {
            self.read_part(id, part, &mut visit_current)?;
        }
        for (key, value) in overlay.into_iter().flatten() {
            if let Some(value) = value {
                visit(Ok((key.clone(), value.clone())))?;
            }
        }
        Ok(())
    }

    fn read_part<E>(
        &self,
        bucket: u32,
        part: &PartState,
        visit: &mut impl FnMut(Result<(Bytes, Bytes), Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some((file, is_log)) = self.files.get(&part.file) else {
            let mut listed = self.loaded.state.files.iter();
            let is_log = listed.any(|file| file.number == part.file && file.is_log);
            return visit(Err(missing(&file_path(&self.dir, part.file, is_log))));
        };
        match self.loaded.dead_of(part, &self.dir) {
            Ok(dead) => parts::read(file, *is_log, bucket, part, &dead, visit),
            Err(gap) => {
                let dead = crate::content::dead::Dead::default();
                parts::read(file, *is_log, bucket, part, &dead, visit)?;
                visit(Err(gap))
            }
        }
    }

    /// Calls `visit` with the pairs in files that the manifest does not refer to. If its newest edits are
    /// lost, these files hold relocated data. A pair may be deleted, outdated, repeated or from any bucket.
    pub fn read_unreferenced<E>(
        &self,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        for (number, (file, _)) in &self.files {
            if !self.referenced.contains(number) {
                scan_file(file, &mut |pair| match pair {
                    Ok(pair) => visit(pair.key, pair.value),
                    Err(_) => Ok(()),
                })?;
            }
        }
        Ok(())
    }

    /// Calls `visit` with every stored pair of all buckets, including deleted and overwritten ones, and
    /// with an error for each unreadable range.
    pub fn scan<E>(
        &self,
        visit: &mut impl FnMut(Result<StoredPair<'_>, Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut files = self
            .files
            .values()
            .map(|(file, _)| file)
            .chain(&self.manifest);
        files.try_for_each(|file| scan_file(file, visit))
    }
}

fn scan_file<E>(
    file: &ScannedFile,
    visit: &mut impl FnMut(Result<StoredPair<'_>, Error>) -> Result<(), E>,
) -> Result<(), E> {
    for extent in &file.extents {
        let pairs = match extent {
            Extent::Invalid(range) => Err(file.invalid(range)),
            Extent::Block(block) if matches!(block.header.kind, Kind::Pairs | Kind::Loose) => {
                file.pairs(block)
            }
            Extent::Block(block) => file.read(block).map(|_| Vec::new()),
        };
        match pairs {
            Err(gap) => visit(Err(gap))?,
            Ok(pairs) => {
                let count = pairs.len();
                for (index, (key, value)) in pairs.into_iter().enumerate() {
                    visit(Ok(StoredPair {
                        path: &file.data.path,
                        offset: extent.range().start,
                        index,
                        count,
                        key,
                        value,
                    }))?;
                }
            }
        }
    }
    Ok(())
}

fn missing(path: &Path) -> Error {
    Error::io("open", path, std::io::ErrorKind::NotFound.into())
}
