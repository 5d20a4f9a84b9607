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
//! longer than it need be, a new one takes its place by a rename, and so it does when the store is opened after a crash: what
//! a failed sync left in memory only is then written again. After a clean shutdown, that waits until the next edit. After a failed write the file is stale: it holds the
//! previous edit or the new one, so the files of both must stay until the next write has replaced it.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Direction, Error, KeyRange, Result};
use varve_vfs::{DynFs, File, OpenOptions, durable};

use crate::content::dead::{CHUNK_WORDS, Chunk, Dead};
use crate::content::memory::Change;
use crate::content::run::{Run, Slot};
use crate::file::{DataFile, corrupt};
use crate::format::block::{Blocks, Header, Kind, Place, verify};
use crate::format::pairs::{self, Pairs};
use crate::format::wire::{Reader, put_u32, put_u64};
use crate::log::{Format, Head, Log, Record};
use crate::version::Buckets;

mod record;

pub(crate) use record::{BucketState, CleanEnd, FileState, MOST_BUCKETS, PartState, State};

/// The name of the file.
pub(crate) const NAME: &str = "manifest";

/// A file that is longer than twice what it need be, and this or a segment, is replaced.
const SLACK_BYTES: u64 = 64 << 10;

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
    layout: Layout,
    /// Whether the last edit and the file's name are known to be durable.
    is_synced: bool,
    /// The fields of the last edit that change without a change to the files.
    notes: (CleanEnd, u32),
    /// Marks of dead pairs that are in the file.
    dead: BTreeMap<PartId, Dead>,
}

/// What appending to the file requires.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Layout {
    format: Format,
    end: u64,
    /// Where the last edit begins.
    last: u64,
    edits: u32,
    /// Length when it was written anew.
    whole_bytes: u64,
}

/// What was read.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) state: State,
    pub(crate) dead: BTreeMap<PartId, BTreeMap<u32, Chunk>>,
    pub(crate) memory: BTreeMap<u32, Vec<Change>>,
    /// `None` if anything follows the last edit.
    pub(crate) layout: Option<Layout>,
}

/// Releases that cannot read dictionaries reject the store by its manifest, before they change anything.
fn format_for(state: &State) -> Format {
    if state.has_dictionaries() {
        Format::V2
    } else {
        Format::V1
    }
}

impl Manifest {
    /// Puts a new file in the place of what is there.
    pub(crate) fn create(fs: &DynFs, dir: &Path, state: &State, buckets: &Buckets) -> Result<Self> {
        let path = dir.join(NAME);
        let head = Head {
            format: format_for(state),
            ..Head::default()
        };
        let mut bytes = head.encode(0);
        let last = bytes.len() as u64;
        bytes.extend_from_slice(&edit(last, 1, state, buckets, &BTreeMap::new()));
        durable::write_file(&**fs, &path, &bytes, 0o600)
            .map_err(|e| Error::io("write", &path, e))?;
        let layout = Layout {
            format: head.format,
            end: bytes.len() as u64,
            last,
            edits: 1,
            whole_bytes: bytes.len() as u64,
        };
        let manifest = Self::resume(fs, dir, layout, state, buckets)?;
        Ok(Self {
            is_synced: true,
            ..manifest
        })
    }

    /// Continues the existing file, which holds `state` and `buckets`. Writes nothing.
    pub(crate) fn resume(
        fs: &DynFs,
        dir: &Path,
        layout: Layout,
        state: &State,
        buckets: &Buckets,
    ) -> Result<Self> {
        let path = dir.join(NAME);
        let file = fs
            .open(&path, OpenOptions::read_write())
            .map_err(|e| Error::io("open", &path, e))?;
        Ok(Self {
            fs: Arc::clone(fs),
            path,
            file: Some(file),
            layout,
            is_synced: false,
            notes: (state.clean_end, state.untested_from),
            dead: marks(buckets),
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
            layout: Layout {
                end: file.len().map_err(io("stat"))?,
                ..Layout::default()
            },
            path,
            file: None,
            is_synced: true,
            notes: Default::default(),
            dead: BTreeMap::new(),
        })
    }

    pub(crate) const fn is_stale(&self) -> bool {
        self.file.is_none()
    }

    /// Whether the last edit has these fields.
    pub(crate) fn has_notes(&self, clean_end: CleanEnd, untested_from: u32) -> bool {
        !self.is_stale() && self.notes == (clean_end, untested_from)
    }

    /// Makes the next write replace the file.
    pub(crate) fn discard_history(&mut self) {
        self.file = None;
    }

    /// Bytes of the file.
    pub(crate) fn len(&self) -> u64 {
        self.layout.end
    }

    /// Makes this the structure of a store with segments of this size. After an error it is unknown which one is.
    pub(crate) fn write(
        &mut self,
        state: &State,
        buckets: &Buckets,
        segment_bytes: u64,
    ) -> Result<()> {
        let layout = self.layout;
        let is_short = layout.end <= 2 * layout.whole_bytes + SLACK_BYTES.min(segment_bytes);
        let can_append = is_short && layout.format == format_for(state);
        let mut file = self.file.take().filter(|_| can_append);
        if let Some(resumed) = file.as_deref().filter(|_| !self.is_synced) {
            self.is_synced = self.sync_again(resumed)?;
        }
        file.take_if(|_| !self.is_synced);
        let Some(file) = file else {
            let dir = varve_vfs::parent_dir(&self.path);
            *self = Self::create(&self.fs, &dir, state, buckets)?;
            return Ok(());
        };
        let bytes = edit(layout.end, layout.edits + 1, state, buckets, &self.dead);
        self.write_durably(&*file, &bytes, layout.end)?;
        self.file = Some(file);
        self.layout = Layout {
            end: layout.end + bytes.len() as u64,
            last: layout.end,
            edits: layout.edits + 1,
            ..layout
        };
        self.notes = (state.clean_end, state.untested_from);
        self.dead = marks(buckets);
        Ok(())
    }

    fn write_durably(&self, file: &dyn File, bytes: &[u8], offset: u64) -> Result<()> {
        let io = |op| move |e| Error::io(op, &self.path, e);
        file.write_all_at(bytes, offset).map_err(io("write"))?;
        file.sync_data().map_err(io("sync"))
    }

    /// Repeats the last step of the previous process, whose sync may have failed: the rename, or the appended edit.
    ///
    /// Returns false if that edit is no longer intact. After a failed sync, it is lost once the kernel evicts its pages.
    fn sync_again(&self, file: &dyn File) -> Result<bool> {
        let Layout { last, end, .. } = self.layout;
        let io = |op| move |e| Error::io(op, &self.path, e);
        if self.layout.edits == 1 {
            let synced = self.fs.sync_dir(&varve_vfs::parent_dir(&self.path));
            synced.map_err(io("sync the parent directory of"))?;
            return Ok(true);
        }
        let mut bytes = vec![0; usize::try_from(end - last).unwrap_or(usize::MAX)];
        file.read_exact_at(&mut bytes, last).map_err(io("read"))?;
        if !is_intact(&bytes, last) {
            return Ok(false);
        }
        self.write_durably(file, &bytes, last).map(|()| true)
    }
}

/// Whether the bytes that were read at `offset` are a sequence of valid blocks.
fn is_intact(mut bytes: &[u8], mut offset: u64) -> bool {
    while !bytes.is_empty() {
        let place = Place { file: 0, offset };
        let rest = Header::read(bytes, place).and_then(|header| {
            verify(bytes.get(..header.block_len())?, place).ok()?;
            offset += header.span();
            bytes.get(usize::try_from(header.span()).ok()?..)
        });
        let Some(rest) = rest else { return false };
        bytes = rest;
    }
    true
}

/// The parts in sealed files that have dead pairs.
fn marks(buckets: &Buckets) -> BTreeMap<PartId, Dead> {
    let runs = buckets.iter().flat_map(|(_, content)| content.runs());
    let slots = runs.flat_map(Run::slots).filter(|slot| slot.dead.count > 0);
    let id = |slot: &Slot| Some((slot.part.file.number, slot.part.extent()?.offset));
    slots
        .filter_map(|slot| Some((id(slot)?, slot.dead.clone())))
        .collect()
}

/// The structure of buckets whose parts all lie in closed files.
pub(crate) fn bucket_states(buckets: &Buckets) -> Vec<BucketState> {
    let part = |slot: &Slot| {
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

/// An edit that will stand at `offset`, in a file that has the `known` marks.
fn edit(
    offset: u64,
    number: u32,
    state: &State,
    buckets: &Buckets,
    known: &BTreeMap<PartId, Dead>,
) -> Vec<u8> {
    let mut blocks = Blocks::new(Vec::new(), Place { file: 0, offset }, number);
    blocks.begin(Kind::State, 0, state.untested_from);
    state.encode(blocks.body());
    let none = Dead::default();
    for (id, dead) in marks(buckets) {
        let before = known.get(&id).unwrap_or(&none);
        let mut count = 0;
        for (chunk, words) in dead.changed(before) {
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
    }
    for (_, content) in buckets.iter() {
        put_memory(&mut blocks, content);
    }
    blocks.finish()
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
        let Some((mut log, head)) = Log::open(&file)? else {
            return Err(file.corrupt(0, "first block", "a file header", "none"));
        };
        let (mut loaded, mut whole_bytes) = (Self::default(), None);
        while let Some(records) = log.next()? {
            whole_bytes.get_or_insert(log.end);
            loaded.memory.clear();
            for record in records {
                loaded.take(&record).ok_or_else(|| {
                    file.corrupt(record.offset, "edit", "parts of a structure", "others")
                })?;
            }
        }
        let whole_bytes = whole_bytes.ok_or_else(|| log.damage())?;
        log.check_tail()?;
        loaded.layout = (log.end == len).then_some(Layout {
            format: head.format,
            end: log.end,
            last: log.last,
            edits: log.commits,
            whole_bytes,
        });
        Ok(Some(loaded))
    }

    pub(crate) fn take(&mut self, record: &Record<'_>) -> Option<()> {
        let header = &record.header;
        match header.kind {
            Kind::State => {
                self.state = State::decode(record.body())?;
                self.state.untested_from = header.count;
            }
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
