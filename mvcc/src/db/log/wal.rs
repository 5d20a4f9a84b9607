//! The log of a B+tree database: a `varve-wal` directory with one etcd transaction request per revision.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Condvar, Mutex, MutexGuard};
use prost::Message as _;
use varve_backend::{Engine as _, Error, ErrorKind, Result};
use varve_backend_btree::BtreeEngine;
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{InternalRaftRequest, RequestHeader, RequestOp};
use varve_proto::raftpb::Entry;
use varve_vfs::{DynFs, parent_dir};
use varve_wal::{Appender, RecordKind, SegmentName, SegmentSalvage, Wal, WalOptions};

use super::{Contents, EncodedWrites, Log, Operation, Record};
use crate::db::lineage::{Lineage, random_id};
use crate::leftover_log::dir_of;

#[cfg(test)]
mod tests;

// The WAL's metadata record is etcd's message with extra fields, which the dump tools skip. Field 15 has the version.
const VERSION_1: &[u8] = b"\x7a\x0evarve-db-log 1";
/// Ends with the tag of field 14, a `fixed64` with the log's ID.
const VERSION_2: &[u8] = b"\x7a\x0evarve-db-log 2\x71";
/// Followed by fields 14 to 11, each a `fixed64`: the log's ID, and the session, parent and base revision of its [`Lineage`].
const VERSION_3: &[u8] = b"\x7a\x0evarve-db-log 3";
const VERSION_3_TAGS: [u8; 4] = [0x71, 0x69, 0x61, 0x59];

/// The first segment starts with the smaller size, and is extended as it fills.
const MIN_SEGMENT_BYTES: u64 = 32 << 10;
const SEGMENT_BYTES: u64 = 2 << 20;
/// An upper bound for an entry's framing and fields.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// The options for a segment that is about to hold `bytes`. Only one of the full size gets a spare, and a thread for it.
fn options_for(bytes: u64) -> WalOptions {
    let size = (bytes + 1)
        .next_power_of_two()
        .clamp(MIN_SEGMENT_BYTES, SEGMENT_BYTES);
    WalOptions {
        segment_size_bytes: size,
        prefill: size == SEGMENT_BYTES,
        unsafe_no_fsync: false,
        inline_pipeline: size < SEGMENT_BYTES,
    }
}

pub(in crate::db) struct WalLog {
    fs: DynFs,
    dir: PathBuf,
    /// Weak, because a closed database must not stay locked.
    engine: Weak<BtreeEngine>,
    is_enabled: bool,
    /// Cleared only under the `writer` lock.
    is_open: AtomicBool,
    lineage: OnceLock<Lineage>,
    /// In revision order.
    queue: Mutex<VecDeque<Queued>>,
    /// Held during a sync. The next thread to get it writes everything that was queued meanwhile.
    writer: Mutex<Writer>,
    /// Separate from `writer`, so that a thread whose revision is synced does not wait for the next sync too.
    progress: Mutex<Progress>,
    /// Signals the end of a sync.
    synced: Condvar,
}

struct Queued {
    revision: i64,
    writes: EncodedWrites,
    /// The revision that the engine must have before this one is written.
    unlogged: i64,
}

#[derive(Default)]
struct Progress {
    synced: i64,
    failure: Option<Error>,
}

/// Wakes the threads that wait for a sync, also after a panic.
struct SyncGuard<'a>(&'a Condvar);

impl Drop for SyncGuard<'_> {
    fn drop(&mut self) {
        self.0.notify_all();
    }
}

#[derive(Default)]
struct Writer {
    /// Created by the first sync.
    appender: Option<Appender>,
    segment_bytes: u64,
    /// Random, and repeated in each new entry. It distinguishes them from another log's entries inside a value.
    id: u64,
    synced: i64,
    /// The last revision and index of each closed segment.
    closed: VecDeque<(i64, u64)>,
}

impl WalLog {
    pub(in crate::db) fn new(fs: DynFs, engine: &Arc<BtreeEngine>, is_enabled: bool) -> Self {
        Self {
            engine: Arc::downgrade(engine),
            is_enabled,
            ..Self::for_reading(fs, engine.path())
        }
    }

    /// The log of the database file `file`, without an engine.
    pub(in crate::db) fn for_reading(fs: DynFs, file: &Path) -> Self {
        Self {
            fs,
            dir: dir_of(file),
            engine: Weak::new(),
            is_enabled: false,
            is_open: AtomicBool::new(false),
            lineage: OnceLock::new(),
            queue: Mutex::default(),
            writer: Mutex::default(),
            progress: Mutex::default(),
            synced: Condvar::new(),
        }
    }

    fn is_present(&self) -> Result<bool> {
        match self.fs.metadata(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io("stat", &self.dir, error)),
            Ok(found) => Ok(found.is_dir),
        }
    }

    fn append(&self, writer: &mut Writer, in_engine: i64) -> varve_wal::Result<()> {
        // After a purge, a record that follows a gap would look like a tree that has lost commits.
        let mut queue = self.queue.lock();
        let ready = queue.partition_point(|record| record.unlogged <= in_engine);
        let mut records: Vec<_> = queue.drain(..ready).collect();
        drop(queue);
        records.retain(|record| record.revision > in_engine);
        let Some(revision) = records.last().map(|record| record.revision) else {
            return Ok(());
        };
        let appender = match &mut writer.appender {
            Some(appender) => appender,
            none => {
                writer.id = random_id();
                let lineage = self.lineage.get().expect("opening binds the log");
                let metadata = encode_metadata(writer.id, lineage);
                writer.segment_bytes = MIN_SEGMENT_BYTES;
                none.insert(Wal::create(&self.fs, &self.dir, &metadata, options_for(0))?)
            }
        };
        let synced = appender.last_index();
        let entry = |(index, record)| encode(writer.id, index, synced, in_engine, record);
        let entries: Vec<_> = (synced + 1..).zip(records).map(entry).collect();
        if writer.segment_bytes < SEGMENT_BYTES {
            let len = |entry: &Entry| entry.data.as_ref().map_or(0, |data| data.len() as u64);
            let added: u64 = entries
                .iter()
                .map(|entry| len(entry) + ENTRY_OVERHEAD_BYTES)
                .sum();
            let options = options_for(appender.segment_bytes() + added);
            if options.segment_size_bytes > writer.segment_bytes {
                appender.set_options(options)?;
                writer.segment_bytes = options.segment_size_bytes;
            }
        }
        let saved = appender.save(None, &entries, true)?;
        debug_assert!(saved.synced && revision > writer.synced);
        writer.synced = revision;
        if saved.cut {
            writer.closed.push_back((revision, appender.last_index()));
        }
        while let Some((_, index)) = writer.closed.pop_front_if(|(last, _)| *last <= in_engine) {
            appender.release_to(index + 2)?;
            varve_wal::purge(&self.fs, &self.dir, 1)?;
        }
        Ok(())
    }

    /// Returns whether any files were open.
    fn close_locked(&self, writer: &mut Writer) -> bool {
        self.is_open.store(false, Ordering::Release);
        self.queue.lock().clear();
        writer.closed.clear();
        writer.appender.take().is_some()
    }

    /// Oldest first. Other programs may have put files beside them, such as macOS' `._NAME`.
    fn segments(&self) -> io::Result<Vec<SegmentName>> {
        let names = self.fs.read_dir(&self.dir)?;
        Ok(names.iter().filter_map(|n| SegmentName::parse(n)).collect())
    }

    /// The metadata record, which has the log's random ID. `None` if no segment has a readable one.
    pub(in crate::db) fn header(&self) -> Option<bytes::Bytes> {
        self.segments().ok()?.iter().rev().find_map(|name| {
            let segment = SegmentSalvage::open(&self.fs, &name.path_in(&self.dir)).ok()?;
            let mut records = segment.flatten();
            Some(records.find(|it| it.kind == RecordKind::Metadata)?.data)
        })
    }

    /// Deletes a log whose directory cannot be renamed, such as one in a container image. The newest segment goes
    /// first, so a crash leaves the log as it was at an earlier time.
    fn remove_in_place(&self) -> io::Result<()> {
        for name in self.segments()?.iter().rev() {
            self.fs.remove_file(&name.path_in(&self.dir))?;
            self.fs.sync_dir(&self.dir)?;
        }
        self.fs.remove_dir_all(&self.dir)?;
        self.fs.sync_dir(&parent_dir(&self.dir))
    }

    /// The last index that any readable entry reports as synced, by log ID.
    fn synced_indexes(&self, segments: &[SegmentName]) -> Result<BTreeMap<u64, u64>> {
        let mut synced = BTreeMap::new();
        for name in segments {
            let path = name.path_in(&self.dir);
            let segment = SegmentSalvage::open(&self.fs, &path).map_err(|e| self.convert(e))?;
            let has_read_errors = segment.has_read_errors();
            let mut has_header = false;
            for record in segment.flatten() {
                has_header |= record.kind == RecordKind::Metadata;
                if record.kind == RecordKind::Entry
                    && let Some(entry) = decode(record.data)
                {
                    let index = synced.entry(entry.log).or_default();
                    *index = entry.synced.max(*index);
                }
            }
            if !has_header && has_read_errors {
                let cause = io::Error::other("the disk returned an I/O error");
                return Err(Error::io("read", path, cause));
            }
            // A segment gets its name only after its header is synced.
            if !has_header {
                return Err(self.corrupt(format_args!("{name} has no header")));
            }
        }
        Ok(synced)
    }

    fn corrupt(&self, what: impl std::fmt::Display) -> Error {
        let what = format!(
            "{}: {what}; to open the database without its newest commits, move that directory aside",
            self.dir.display()
        );
        ErrorKind::Content { what }.into()
    }

    fn convert(&self, error: varve_wal::Error) -> Error {
        match error {
            varve_wal::Error::Io { op, path, source }
            | varve_wal::Error::IoAt {
                op, path, source, ..
            } => Error::io(op, path, source),
            error if error.is_corruption() => self.corrupt(error),
            error => ErrorKind::Engine(error.into()).into(),
        }
    }
}

impl Log for WalLog {
    fn read(&self) -> Result<Contents> {
        let (fs, dir, convert) = (&self.fs, &self.dir, |error| self.convert(error));
        // The directory is created before its first segment.
        if !self.is_present()? || !Wal::exists(fs, dir).map_err(convert)? {
            return Ok(Contents::default());
        }
        let segments = self.segments().map_err(|e| Error::io("list", dir, e))?;
        if segments.is_empty() {
            return Err(Error::invalid(format!(
                "{} has a .wal file, but no segment; if that file is a renamed segment, restore its name, and otherwise \
                 move it elsewhere",
                dir.display()
            )));
        }
        // This pass comes first, because a tool may read the log while it grows.
        let synced = self.synced_indexes(&segments)?;
        let wal = Wal::open_all_read_only(fs, dir).map_err(convert)?;
        let (mut contents, mut last_read, mut id) = (Contents::default(), 0, None);
        for record in wal.records().map_err(convert)? {
            let record = match record {
                Err(error) if error.is_repairable() => break,
                record => record.map_err(convert)?,
            };
            match record.kind {
                RecordKind::Metadata => {
                    let unknown = || {
                        let found = record.data.escape_ascii();
                        Error::invalid(format!("{}: unknown log format \"{found}\"", dir.display()))
                    };
                    let (log, lineage) = decode_metadata(&record.data).ok_or_else(unknown)?;
                    (id, contents.lineage) = (Some(log), lineage);
                }
                RecordKind::Entry => {
                    let malformed = || {
                        self.corrupt(format_args!(
                            "the entry at offset {} is not a transaction",
                            record.offset
                        ))
                    };
                    let entry = decode(record.data.clone()).ok_or_else(malformed)?;
                    if last_read > 0 && entry.index != last_read + 1 {
                        return Err(self.corrupt(format_args!(
                            "the entry after index {last_read} is missing"
                        )));
                    }
                    contents.in_engine = contents.in_engine.max(entry.in_engine);
                    contents.records.push(entry.record);
                    last_read = entry.index;
                }
                // The WAL's checksum does not cover a record's type, so an entry can turn into another record.
                _ if decode(record.data).is_some() => {
                    return Err(self.corrupt(format_args!(
                        "the entry after index {last_read} has the wrong record type"
                    )));
                }
                _ => {}
            }
        }
        let id = id.ok_or_else(|| self.corrupt("its header is unreadable"))?;
        // A corrupt record can look like a torn one. It is not if a later entry says that it was synced.
        if synced.get(&id).is_some_and(|index| *index > last_read) {
            return Err(self.corrupt(format_args!(
                "the entry after index {last_read} was synced, but is unreadable"
            )));
        }
        Ok(contents)
    }

    fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    fn accepts_records(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    fn bind(&self, lineage: Lineage) {
        self.lineage.get_or_init(|| lineage);
    }

    fn push(&self, revision: i64, writes: EncodedWrites, unlogged: i64, in_engine: i64) {
        let mut queue = self.queue.lock();
        debug_assert!(queue.back().is_none_or(|last| last.revision < revision));
        // A record that became durable through the engine was never taken by a sync.
        while queue
            .pop_front_if(|old| old.revision <= in_engine)
            .is_some()
        {}
        queue.push_back(Queued {
            revision,
            writes,
            unlogged,
        });
    }

    fn queued(&self) -> usize {
        self.queue.lock().len()
    }

    fn sync(&self, revision: i64, in_engine: i64) -> Result<bool> {
        let mut progress = self.progress.lock();
        while revision > progress.synced.max(in_engine) {
            if let Some(error) = &progress.failure {
                return Err(error.clone());
            }
            let Some(mut writer) = self.writer.try_lock() else {
                self.synced.wait(&mut progress);
                continue;
            };
            let _wake = SyncGuard(&self.synced);
            if !self.accepts_records() {
                return Ok(false);
            }
            let appended =
                MutexGuard::unlocked(&mut progress, || self.append(&mut writer, in_engine));
            progress.synced = writer.synced;
            match appended.map_err(|error| self.convert(error)) {
                // A revision that is not queued changed nothing, or was dropped because the engine has it.
                Ok(()) => break,
                Err(error) if error.is_shortage() => drop(self.close_locked(&mut writer)),
                Err(error) => progress.failure = Some(error),
            }
        }
        Ok(true)
    }

    fn remove(&self) -> Result<()> {
        self.close();
        let engine = self.engine.upgrade().ok_or(ErrorKind::Closed)?;
        match engine.mirror_meta() {
            // The checksum file has a copy of the meta page too, and deleting the log frees space.
            Err(error) if error.is_shortage() => engine.make_durable()?,
            mirrored => mirrored?,
        }
        // A partly deleted log would look corrupt.
        let (fs, old) = (&self.fs, self.dir.with_added_extension("old"));
        let remove_old = || {
            if fs.exists(&old)? {
                fs.sync_dir(&parent_dir(&old))?;
                fs.remove_dir_all(&old)?;
            }
            Ok(())
        };
        let failed = |error| Error::io("remove", &self.dir, error);
        remove_old().map_err(failed)?;
        if self.is_present()? {
            use io::ErrorKind::{CrossesDevices, Unsupported};
            let removed = match fs.rename(&self.dir, &old) {
                Err(e) if matches!(e.kind(), CrossesDevices | Unsupported) => {
                    self.remove_in_place()
                }
                renamed => renamed.and_then(|()| remove_old()),
            };
            removed.map_err(failed)?;
        }
        self.is_open.store(self.is_enabled, Ordering::Release);
        Ok(())
    }

    fn close(&self) -> bool {
        let had_files = self.close_locked(&mut self.writer.lock());
        // A sync may have found the writer locked.
        let _progress = self.progress.lock();
        self.synced.notify_all();
        had_files
    }
}

fn encode_metadata(id: u64, lineage: &Lineage) -> Vec<u8> {
    let base = lineage.base_revision.cast_unsigned();
    let mut metadata = VERSION_3.to_vec();
    let values = [id, lineage.session, lineage.parent, base];
    for (tag, value) in VERSION_3_TAGS.into_iter().zip(values) {
        metadata.push(tag);
        metadata.extend(value.to_le_bytes());
    }
    metadata
}

/// The log's ID, which is 0 in version 1, and its lineage. `None` for an unknown format.
fn decode_metadata(metadata: &[u8]) -> Option<(u64, Option<Lineage>)> {
    if let Some(id) = metadata.strip_prefix(VERSION_2) {
        return Some((u64::from_le_bytes(id.try_into().ok()?), None));
    }
    let Some(fields) = metadata.strip_prefix(VERSION_3) else {
        return (metadata == VERSION_1).then_some((0, None));
    };
    let (fields, []) = fields.as_chunks::<9>() else {
        return None;
    };
    let fields: [[u8; 9]; 4] = fields.try_into().ok()?;
    let [id, session, parent, base] = fields.map(|[_, value @ ..]| u64::from_le_bytes(value));
    let lineage = Lineage {
        session,
        parent,
        base_revision: base.cast_signed(),
    };
    (fields.map(|[tag, ..]| tag) == VERSION_3_TAGS).then_some((id, Some(lineage)))
}

fn encode(log: u64, index: u64, synced: u64, in_engine: i64, record: Queued) -> Entry {
    let request = InternalRaftRequest {
        id: synced,
        header: Some(RequestHeader {
            id: in_engine.cast_unsigned(),
            auth_revision: log,
            ..RequestHeader::default()
        }),
        ..InternalRaftRequest::default()
    };
    Entry {
        index,
        term: record.revision.cast_unsigned(),
        data: Some(record.writes.finish(|out| request.encode_raw(out))),
        ..Entry::default()
    }
}

struct Decoded {
    /// The ID of its log.
    log: u64,
    index: u64,
    /// The last index that was durable when this entry was written.
    synced: u64,
    /// The revision that the engine had committed by then.
    in_engine: i64,
    record: Record,
}

fn decode(entry: bytes::Bytes) -> Option<Decoded> {
    let entry = Entry::decode(entry).ok()?;
    let operation = |operation: RequestOp| match operation.request? {
        Request::RequestPut(put) => Some(Operation {
            key: put.key,
            value: Some(put.value),
            lease: put.lease,
        }),
        Request::RequestDeleteRange(delete) => Some(Operation {
            key: delete.key,
            value: None,
            lease: 0,
        }),
        _ => None,
    };
    let request = InternalRaftRequest::decode(entry.data?).ok()?;
    let operations = request.txn?.success.into_iter().map(operation);
    let header = request.header.unwrap_or_default();
    Some(Decoded {
        log: header.auth_revision,
        index: entry.index,
        synced: request.id,
        in_engine: i64::try_from(header.id).ok()?,
        record: Record {
            revision: i64::try_from(entry.term).ok()?,
            operations: operations.collect::<Option<_>>()?,
        },
    })
}
