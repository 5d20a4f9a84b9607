//! Looking at everything a store has, and saying what is not as it should be.
//!
//! For tools and tests; reads only.
use varve_backend::Error;

use crate::content::Content;
use crate::content::part::{Access, Block, Part};
use crate::content::run::{Run, Slot};
use crate::engine::LsmEngine;
use crate::file::{corrupt, parse_name};

/// Faults that are told one by one; more are only counted.
const MAX_ERRORS: usize = 100;

/// The result of [`LsmEngine::check`].
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// The number of buckets.
    pub buckets: u64,
    /// The number of live key-value pairs.
    pub pairs: u64,
    /// The number of deleted or overwritten pairs that still use disk space.
    pub dead_pairs: u64,
    /// The total number of errors.
    pub faults: u64,
    /// The first errors, each with its file, offset, and expected and actual values.
    pub errors: Vec<Error>,
}

impl CheckReport {
    /// Whether the check found no errors.
    pub const fn is_sound(&self) -> bool {
        self.faults == 0
    }

    fn add(&mut self, error: Error) {
        self.faults += 1;
        if self.errors.len() < MAX_ERRORS {
            self.errors.push(error);
        }
    }
}

/// The space usage of one data file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The file name in the store's directory.
    pub name: String,
    /// The readable length of the file.
    pub bytes: u64,
    /// The space used by live key-value pairs.
    pub live_bytes: u64,
    /// The number of key-value pairs, including dead ones.
    pub pairs: u64,
    /// The number of deleted or overwritten pairs.
    pub dead_pairs: u64,
}

impl LsmEngine {
    /// Reads every block of the latest commit, and verifies checksums, keys, key order and counts.
    pub fn check(&self) -> CheckReport {
        let version = self.store.newest();
        let mut report = CheckReport::default();
        for (_, content) in version.buckets.iter() {
            report.buckets += 1;
            check_bucket(content, &mut report);
        }
        self.check_files(&mut report);
        report
    }

    /// Each file in the directory is one that the store knows, and gives back when nothing in it is needed.
    fn check_files(&self, report: &mut CheckReport) {
        let Some(keeper) = &self.keeper else { return };
        let (keeper, store) = (keeper.lock(), &self.store);
        // No log begins meanwhile.
        let writer = store.writer.lock();
        let names = match store.fs.read_dir(&store.dir) {
            Ok(names) => names,
            Err(e) => return report.add(Error::io("list", &store.dir, e)),
        };
        let is_log = |number| {
            let mut logs = writer.closed_logs.iter().chain(&writer.log);
            logs.any(|log| log.number() == number)
        };
        // Windows still lists a deleted file that a snapshot has open, but cannot open it again.
        let is_deleted = |name: &str| {
            let options = varve_vfs::OpenOptions::read_only();
            let opened = store.fs.open(&store.dir.join(name), options);
            opened.is_err_and(|error| {
                use std::io::ErrorKind::{NotFound, PermissionDenied};
                matches!(error.kind(), NotFound | PermissionDenied)
            })
        };
        for name in names {
            if let Some((number, _)) = parse_name(&name)
                && !keeper.knows(number)
                && !is_log(number)
                && !is_deleted(&name)
            {
                let (expected, found) = ("a file listed in the manifest", "an unlisted file");
                report.add(corrupt(&store.dir.join(name), 0, "file", expected, found));
            }
        }
    }

    /// Lists the data files of the latest commit, sorted by name.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let version = self.store.newest();
        let mut all: Vec<SegmentInfo> = Vec::new();
        let runs = version.buckets.iter().flat_map(|(_, c)| c.runs());
        for slot in runs.flat_map(Run::slots) {
            let file = &slot.part.file;
            let name = file.path.file_name().unwrap_or_default();
            let name = name.to_string_lossy().into_owned();
            let at = all.binary_search_by(|info| info.name.cmp(&name));
            let at = at.unwrap_or_else(|at| {
                let info = SegmentInfo {
                    name,
                    bytes: file.len(),
                    live_bytes: 0,
                    pairs: 0,
                    dead_pairs: 0,
                };
                all.insert(at, info);
                at
            });
            all[at].live_bytes += slot.live_stored_bytes();
            all[at].pairs += u64::from(slot.part.entries);
            all[at].dead_pairs += u64::from(slot.dead.count);
        }
        all
    }
}

fn check_bucket(content: &Content, report: &mut CheckReport) {
    for run in content.runs() {
        let mut last: Option<&[u8]> = None;
        for slot in run.slots() {
            if last.is_some_and(|last| *last >= slot.part.first[..]) {
                report.add(fault(
                    &slot.part,
                    "parts of a run",
                    "ascending",
                    "overlapping",
                ));
            }
            last = Some(&slot.part.last);
            report.pairs += u64::from(slot.live_entries());
            report.dead_pairs += u64::from(slot.dead.count);
            if let Err(error) = check_part(slot, content, report) {
                report.add(error);
            }
        }
    }
    let all = varve_backend::KeyRange::all();
    let mut cursor = content
        .memory
        .pairs(&all, varve_backend::Direction::Forward);
    while let Some((key, _)) = cursor.current() {
        report.pairs += 1;
        if *key > content.greatest {
            let what = format!(
                "a key in memory that is greater than {:?}",
                content.greatest
            );
            report.add(varve_backend::ErrorKind::Content { what }.into());
        }
        cursor.advance();
    }
}

fn fault(part: &Part, what: &'static str, expected: &str, found: &str) -> Error {
    let offset = part.extent().map_or(0, |extent| extent.offset);
    part.file.corrupt(offset, what, expected, found)
}

/// Keys in order from the first to the last one, none greater than the greatest of the bucket, as many pairs and bytes as are
/// noted, an index that leads to each block, and no living key that is alive elsewhere.
fn check_part(
    slot: &Slot,
    content: &Content,
    report: &mut CheckReport,
) -> varve_backend::Result<()> {
    let part = &slot.part;
    let (mut last, mut count, mut bytes) = (Vec::new(), 0u64, 0u64);
    let mut blocks: Vec<Block<'_>> = Vec::new();
    let mut buffer = Vec::new();
    for copy in part.file.dictionary_copies() {
        if !copy.is_empty()
            && let Err(error) = part.file.read_dictionary(copy)
        {
            report.add(error);
        }
    }
    for cell in 0..part.cell_count()? {
        part.blocks(cell, &mut blocks)?;
        for block in &blocks {
            let pairs = block.pairs().ok_or_else(|| part.malformed(block))?;
            let first = pairs.key(0).ok_or_else(|| part.malformed(block))?;
            let found = part.find(first, Access::Block)?.map(|hit| hit.ordinal);
            if found != Some(block.number(0)) || (count == 0 && *first != part.first[..]) {
                report.add(fault(
                    part,
                    "index",
                    "an index entry for every block",
                    "another",
                ));
            }
            for at in 0..pairs.len() {
                let pair = pairs.get(at).ok_or_else(|| part.malformed(block))?;
                if *pair.key <= last[..] {
                    report.add(fault(part, "keys", "ascending", "others"));
                }
                last.clear();
                last.extend_from_slice(pair.key);
                count += 1;
                bytes += (pair.key.len() + part.value(block, &pair, &mut buffer)?.len()) as u64;
                let is_alive = !slot.dead.has(block.number(at));
                if is_alive && is_elsewhere(content, pair.key, slot)? {
                    report.add(fault(part, "live key", "one copy", "two copies"));
                }
            }
        }
    }
    if part.last > content.greatest {
        report.add(fault(
            part,
            "last key",
            "a key within the recorded maximum",
            "greater",
        ));
    }
    if last != part.last || count != u64::from(part.entries) || bytes != part.raw_bytes {
        let expected = format!("{} entries totaling {} bytes", part.entries, part.raw_bytes);
        let found = format!("{count} entries totaling {bytes} bytes");
        report.add(fault(part, "part", &expected, &found));
    }
    Ok(())
}

fn is_elsewhere(content: &Content, key: &[u8], here: &Slot) -> varve_backend::Result<bool> {
    if content.memory.get(key).is_some() {
        return Ok(true);
    }
    for run in content.runs() {
        if let Some((place, _)) = run.find(key, Access::Row)?
            && let Some(slot) = run.slot(place)
            && !std::sync::Arc::ptr_eq(&slot.part, &here.part)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
