//! The file that says what the store consists of.
//!
//! Written by whoever maintains the store (`keeper.rs`), one edit after the other; read when it is opened. An edit
//! holds the whole structure and all that is in memory, and of the marks of dead pairs those that changed.
//!
//! # Layout
//! `manifest`: blocks of file number 0, after the head one commit per edit: a `State` block (`record.rs`), a `Dead`
//! block per part with changed marks, a `Loose` block or more per bucket with pairs in memory. The body of a `Dead`
//! block: {file u64, offset of the index u64}, then per chunk its number (u32) and a bit per pair (512 bytes).
//!
//! # Failure model
//! An edit counts once it is whole; each one is durable before anything relies on it. When the file has become much
//! longer than it need be, a new one takes its place by a rename, and so it does whenever the store is opened: what
//! a failed sync left in memory only is then written again. After a failed write the file is stale: it holds the
//! previous edit or the new one, so the files of both must stay until the next write has replaced it.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Direction, Error, KeyRange, Result};
use varve_vfs::{DynFs, File, OpenOptions, durable};

use crate::content::dead::{CHUNK_WORDS, Chunk, Dead};
use crate::content::memory::Change;
use crate::content::run::Run;
use crate::file::{DataFile, corrupt};
use crate::format::block::{Blocks, Kind, Place};
use crate::format::pairs::{self, Pairs};
use crate::format::wire::{Reader, put_u32, put_u64};
use crate::log::{Head, Log, Record};
use crate::version::Buckets;

mod record;

pub(crate) use record::{BucketState, CleanEnd, FileState, MOST_BUCKETS, PartState, State};

/// The name of the file.
pub(crate) const NAME: &str = "manifest";

/// A file that is longer than twice what it need be, and this or a segment, is replaced.
const SLACK_BYTES: u64 = 1 << 20;

/// Pairs of one block of what is in memory, in bytes.
const BLOCK_BYTES: usize = 16 << 10;

/// A part by its file and the offset of its index.
pub(crate) type PartId = (u64, u64);

#[derive(Debug)]
pub(crate) struct Manifest {
    fs: DynFs,
    path: PathBuf,
    /// `None` if the file is stale.
    file: Option<Box<dyn File>>,
    end: u64,
    edits: u32,
    /// Length when it was written anew.
    whole_bytes: u64,
    /// Marks of dead pairs that are in the file.
    dead: BTreeMap<PartId, Dead>,
}

/// What was read.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) state: State,
    pub(crate) dead: BTreeMap<PartId, BTreeMap<u32, Chunk>>,
    pub(crate) memory: BTreeMap<u32, Vec<Change>>,
}

impl Manifest {
    /// Puts a new file in the place of what is there.
    pub(crate) fn create(fs: &DynFs, dir: &Path, state: &State, buckets: &Buckets) -> Result<Self> {
        let path = dir.join(NAME);
        let mut bytes = Head::default().encode(0);
        let (edit, dead) = edit(bytes.len() as u64, 1, state, buckets, &BTreeMap::new());
        bytes.extend_from_slice(&edit);
        durable::write_file(&**fs, &path, &bytes, 0o600)
            .map_err(|e| Error::io("write", &path, e))?;
        let file = fs
            .open(&path, OpenOptions::read_write())
            .map_err(|e| Error::io("open", &path, e))?;
        Ok(Self {
            fs: Arc::clone(fs),
            path,
            file: Some(file),
            end: bytes.len() as u64,
            edits: 1,
            whole_bytes: bytes.len() as u64,
            dead,
        })
    }

    /// Keeps the existing file, for lack of space to replace it. Syncs it, because the caller relies on its contents.
    pub(crate) fn stale(fs: &DynFs, dir: &Path) -> Result<Self> {
        let path = dir.join(NAME);
        let io = |op| {
            let path = path.clone();
            move |e| Error::io(op, path, e)
        };
        let file = fs
            .open(&path, OpenOptions::read_write())
            .map_err(io("open"))?;
        file.sync_data().map_err(io("sync"))?;
        fs.sync_dir(dir)
            .map_err(io("sync the parent directory of"))?;
        Ok(Self {
            fs: Arc::clone(fs),
            end: file.len().map_err(io("stat"))?,
            path,
            file: None,
            edits: 0,
            whole_bytes: 0,
            dead: BTreeMap::new(),
        })
    }

    pub(crate) const fn is_stale(&self) -> bool {
        self.file.is_none()
    }

    /// Makes the next write replace the file.
    pub(crate) fn discard_history(&mut self) {
        self.file = None;
    }

    /// Bytes of the file.
    pub(crate) fn len(&self) -> u64 {
        self.end
    }

    /// Makes this the structure of a store with segments of this size. After an error it is unknown which one is.
    pub(crate) fn write(
        &mut self,
        state: &State,
        buckets: &Buckets,
        segment_bytes: u64,
    ) -> Result<()> {
        let is_short = self.end <= 2 * self.whole_bytes + SLACK_BYTES.min(segment_bytes);
        let Some(file) = self.file.take().filter(|_| is_short) else {
            let dir = varve_vfs::parent_dir(&self.path);
            *self = Self::create(&self.fs, &dir, state, buckets)?;
            return Ok(());
        };
        let (bytes, dead) = edit(self.end, self.edits + 1, state, buckets, &self.dead);
        let io = |op| move |e| (op, e);
        file.write_all_at(&bytes, self.end)
            .map_err(io("write"))
            .and_then(|()| file.sync_data().map_err(io("sync")))
            .map_err(|(op, e)| Error::io(op, &self.path, e))?;
        self.file = Some(file);
        self.end += bytes.len() as u64;
        self.edits += 1;
        self.dead = dead;
        Ok(())
    }
}

/// The structure of buckets whose parts all lie in closed files.
pub(crate) fn bucket_states(buckets: &Buckets) -> Vec<BucketState> {
    let part = |slot: &crate::content::run::Slot| {
        Some(PartState {
            file: slot.part.file.number,
            extent: slot.part.extent()?,
            entries: slot.part.entries,
            raw_bytes: slot.part.raw_bytes,
            stored_bytes: slot.part.stored_bytes,
            dead: slot.dead.count,
            dead_bytes: slot.dead.bytes,
            first: slot.part.first.clone(),
            last: slot.part.last.clone(),
        })
    };
    let run = |run: &Run| run.slots().filter_map(part).collect();
    let all = buckets.iter().map(|(name, content)| BucketState {
        id: content.id,
        name: name.clone(),
        greatest: content.greatest.clone(),
        runs: content.runs().map(run).collect(),
    });
    all.collect()
}

/// An edit that will stand at `offset`, and the marks that are in the file with it.
fn edit(
    offset: u64,
    number: u32,
    state: &State,
    buckets: &Buckets,
    known: &BTreeMap<PartId, Dead>,
) -> (Vec<u8>, BTreeMap<PartId, Dead>) {
    let mut blocks = Blocks::new(Vec::new(), Place { file: 0, offset }, number);
    blocks.begin(Kind::State, 0, 1);
    state.encode(blocks.body());
    let (mut all, none) = (BTreeMap::new(), Dead::default());
    let runs = buckets.iter().flat_map(|(_, content)| content.runs());
    for slot in runs.flat_map(Run::slots).filter(|slot| slot.dead.count > 0) {
        let Some(extent) = slot.part.extent() else {
            continue;
        };
        let id = (slot.part.file.number, extent.offset);
        let before = known.get(&id).unwrap_or(&none);
        let mut count = 0;
        for (chunk, words) in slot.dead.changed(before) {
            if count == 0 {
                blocks.begin(Kind::Dead, 0, 0);
                put_u64(blocks.body(), id.0);
                put_u64(blocks.body(), id.1);
            }
            count += 1;
            put_u32(blocks.body(), chunk);
            for word in words {
                put_u64(blocks.body(), *word);
            }
            blocks.set_count(count);
        }
        all.insert(id, slot.dead.clone());
    }
    for (_, content) in buckets.iter() {
        put_memory(&mut blocks, content);
    }
    (blocks.finish(), all)
}

fn put_memory(blocks: &mut Blocks, content: &crate::content::Content) {
    let mut cursor = content.memory.pairs(&KeyRange::all(), Direction::Forward);
    let mut all: Vec<(&Bytes, &Bytes)> = Vec::new();
    while let Some(pair) = cursor.current() {
        all.push(pair);
        cursor.advance();
    }
    let mut rest = &all[..];
    while !rest.is_empty() {
        let (now, later) = rest.split_at(pairs::fitting(rest.iter().copied(), BLOCK_BYTES));
        let count = u32::try_from(now.len()).expect("memory holds fewer");
        blocks.begin(Kind::Loose, content.id, count);
        pairs::put(blocks.body(), now.iter().copied());
        rest = later;
    }
}

impl Loaded {
    /// Reads the file; `None` if there is none.
    pub(crate) fn read(fs: &DynFs, dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(NAME);
        let file: Arc<dyn File> = match fs.open(&path, OpenOptions::read_only()) {
            Ok(file) => Arc::from(file),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(Error::io("open", &path, e)),
        };
        let len = file.len().map_err(|e| Error::io("stat", &path, e))?;
        let file = DataFile::new(0, path, &file, len, None)?;
        let Some((mut log, _)) = Log::open(&file)? else {
            return Err(file.corrupt(0, "first block", "a file header", "none"));
        };
        let mut loaded = Self::default();
        while let Some(records) = log.next()? {
            loaded.memory.clear();
            for record in records {
                loaded.take(&record).ok_or_else(|| {
                    file.corrupt(record.offset, "edit", "parts of a structure", "others")
                })?;
            }
        }
        if log.commits == 0 {
            return Err(log.damage());
        }
        log.check_tail()?;
        Ok(Some(loaded))
    }

    pub(crate) fn take(&mut self, record: &Record<'_>) -> Option<()> {
        let header = &record.header;
        match header.kind {
            Kind::State => self.state = State::decode(record.body())?,
            Kind::Dead => {
                let mut body = Reader::new(record.body());
                let id = (body.u64()?, body.u64()?);
                let chunks = self.dead.entry(id).or_default();
                for _ in 0..header.count {
                    let number = body.u32()?;
                    let mut words = [0; CHUNK_WORDS];
                    for word in &mut words {
                        *word = body.u64()?;
                    }
                    chunks.insert(number, words);
                }
            }
            Kind::Loose => {
                let pairs = Pairs::new(record.body(), header.count)?;
                let all = self.memory.entry(header.bucket).or_default();
                for at in 0..pairs.len() {
                    let pair = pairs.get(at)?;
                    if all.last().is_some_and(|(last, _)| last[..] >= *pair.key) {
                        return None;
                    }
                    let value = Bytes::copy_from_slice(pair.value);
                    all.push((Bytes::copy_from_slice(pair.key), Some(value)));
                }
            }
            _ => return None,
        }
        Some(())
    }

    /// The marks of a part.
    pub(crate) fn dead_of(&self, part: &PartState, dir: &Path) -> Result<Dead> {
        let id = (part.file, part.extent.offset);
        let chunks = self.dead.get(&id).into_iter().flatten();
        let chunks = chunks.map(|(number, words)| (*number, *words));
        Dead::restore(chunks, part.entries, part.dead, part.dead_bytes).ok_or_else(|| {
            let expected = format!("{} with {} entries", part.dead, part.entries);
            corrupt(&dir.join(NAME), 0, "deletion bitmap", expected, "others")
        })
    }
}
