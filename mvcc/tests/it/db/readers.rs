//! Readers beside a writer, on a simulated disk. `reader_processes` has real processes.

use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, ReentrantMutex};
use varve_mvcc::{Db, DbOptions, Durability, EngineKind, Error, ManualClock};
use varve_vfs::{
    CrashRule, DynFs, File, FileHooks, Fs, FsHooks, Hooked, Latency, LockKind, OpenOptions,
    RangeLock, SimFs,
};

use super::bank::{Bank, audit, transfers_in};
use super::support::PATH;

const TREE: &str = "/data/app/db";

fn options(fs: DynFs) -> DbOptions {
    let options = Db::options().file_system(fs).concurrent_readers(true);
    options.index_memory(0).retain_revisions(0)
}

fn open_writer(disk: &SimFs) -> Db {
    options(disk.shared()).open(PATH).unwrap()
}

fn open_reader(fs: DynFs) -> varve_mvcc::Result<Db> {
    options(fs).read_only(true).open(PATH)
}

/// A writer whose index has a checkpoint, and whose last transfer is in the log.
fn start(disk: &SimFs, fs: DynFs) -> (Db, Bank) {
    Bank::of(&open_writer(disk));
    let db = options(fs).open(PATH).unwrap();
    let mut bank = Bank::of(&db);
    bank.transfer(&db);
    (db, bank)
}

fn len(disk: &SimFs, path: &str) -> u64 {
    disk.metadata(path.as_ref()).unwrap().len_bytes
}

/// The file in which a writer ignores its readers.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    Tree,
    Index,
    Checksums,
    Log,
}

fn truncate(fs: &dyn Fs, path: &Path, len: u64) -> io::Result<()> {
    fs.open(path, OpenOptions::read_write())?.set_len(len)
}

impl FsHooks for Bug {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if *self == Self::Checksums && path.ends_with("db.sums") && options.write {
            // To a reader, this looks like a rewrite in place.
            let bytes = fs.read(path)?;
            truncate(fs, path, 0).and_then(|()| fs.remove_file(path))?;
            (fs.open(path, OpenOptions::create())?).write_all_at(&bytes, 0)?;
        }
        Ok(Box::new(Hooked::new(fs.open(path, options)?, *self)))
    }

    /// Recycles the segments of a log that is being deleted.
    fn sync_dir(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        let old = path.join("db.wal.old");
        if let (Self::Log, Ok(names)) = (self, fs.read_dir(&old)) {
            (names.iter()).try_for_each(|name| truncate(fs, &old.join(name), 512))?;
        }
        fs.sync_dir(path)
    }
}

impl FileHooks for Bug {
    fn find_lock(
        &self,
        file: &dyn File,
        bytes: Range<u64>,
        lock: RangeLock,
    ) -> io::Result<Option<Range<u64>>> {
        // The tree lists all pins, and the index asks for the commits of one checkpoint.
        let is_listing = bytes.end == i64::MAX.cast_unsigned();
        match (self, is_listing) {
            (Self::Tree, true) | (Self::Index, false) if bytes.start >= 1 << 62 => Ok(None),
            _ => file.find_lock(bytes, lock),
        }
    }
}

/// Calls a function after each open, and before each sync.
#[derive(Clone)]
struct Steps(Arc<dyn Fn() + Send + Sync>);

impl std::fmt::Debug for Steps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Steps")
    }
}

impl FsHooks for Steps {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options);
        self.0();
        Ok(Box::new(Hooked::new(file?, self.clone())))
    }
}

impl FileHooks for Steps {
    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        self.0();
        file.sync_data()
    }
}

/// Blocks the writes to the tree while the lock is held.
#[derive(Clone, Debug, Default)]
struct Gate(Arc<Mutex<()>>);

impl FsHooks for Gate {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let gate = if path == TREE { self } else { &Self::default() };
        Ok(Box::new(Hooked::new(fs.open(path, options)?, gate.clone())))
    }
}

impl FileHooks for Gate {
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        let _is_open = self.0.lock();
        file.write_at(buf, offset)
    }
}

/// A crashed database that has its last transfer only in the log.
fn crashed() -> (SimFs, u64) {
    let (disk, gate) = (SimFs::new(), Gate::default());
    let (writer, mut bank) = start(&disk, disk.shared());
    for key in 0..12 {
        writer.put(key.to_string(), vec![1; 200 << 10]).unwrap();
    }
    drop(writer);
    // New checksums have a checkpoint, of which opening reads only a part.
    disk.remove_file("/data/app/db.sums".as_ref()).unwrap();
    let writer = open_writer(&disk);
    bank.churn(&writer);
    drop(writer);
    let writer = options(Arc::new(Hooked::new(disk.shared(), gate.clone())));
    let writer = writer.retain_revisions(1000).open(PATH).unwrap();
    let _closed = gate.0.lock();
    bank.transfer(&writer);
    (disk.crash_image(CrashRule::LoseUnsynced, 0), bank.transfers)
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Writer {
    StartsLate,
    Runs,
    Restarts,
}

/// More than the opens and syncs of a reader.
const STEPS: usize = 8;

/// The writer replaces everything before the reader's `nth` step of opening, and again afterwards.
fn outlive(disk: &SimFs, bug: Option<Bug>, kind: Writer, nth: usize) -> Result<u64, String> {
    let hooked = |bug| -> DynFs { Arc::new(Hooked::new(disk.shared(), bug)) };
    let fs = bug.map_or(disk.shared(), hooked);
    let open = move || options(fs.clone()).open(PATH).unwrap();
    let writer = Mutex::new((kind != Writer::StartsLate).then(&open));
    let churn = Arc::new(move || {
        let mut writer = writer.lock();
        writer.take_if(|_| kind == Writer::Restarts);
        let writer = writer.get_or_insert_with(&open);
        let mut bank = Bank::of(writer);
        bank.churn(writer);
        bank.transfer(writer);
    });
    let (steps, same) = (AtomicUsize::new(0), Arc::clone(&churn));
    let hook = Steps(Arc::new(move || {
        if steps.fetch_add(1, Ordering::Relaxed) == nth {
            same();
        }
    }));
    let reader = open_reader(Arc::new(Hooked::new(disk.shared(), hook)));
    let reader = reader.map_err(|error| error.to_string())?;
    let at_open = reader.index_memory_bytes().unwrap();
    churn();
    let found = audit(&reader)?;
    // After a failed read, it would have built an index in memory.
    if reader.index_memory_bytes().unwrap() > at_open + 30_000 {
        return Err("the index was rebuilt".to_owned());
    }
    Ok(found)
}

/// The schedules in which the reader fails or misses a commit. They mostly wait for `reclaim`, so they run together.
fn failures(bug: Option<Bug>, kinds: &[Writer]) -> Vec<String> {
    let (image, transfers) = crashed();
    let run = |kind, nth| {
        let disk = image.crash_image(CrashRule::LoseUnsynced, 0);
        let result = outlive(&disk, bug, kind, nth);
        let is_right = result.as_ref().is_ok_and(|found| *found >= transfers);
        (!is_right).then(|| format!("{kind:?} at step {nth}: {result:?}"))
    };
    std::thread::scope(|scope| {
        let start = |kind| (0..STEPS).map(move |nth| scope.spawn(move || run(kind, nth)));
        let threads: Vec<_> = kinds.iter().copied().flat_map(start).collect();
        let results = threads.into_iter().map(|thread| thread.join().unwrap());
        results.flatten().collect()
    })
}

#[test]
fn a_reader_keeps_every_durable_commit_whatever_the_writer_does() {
    let kinds = [Writer::StartsLate, Writer::Runs, Writer::Restarts];
    assert_eq!(failures(None, &kinds), [""; 0]);
}

#[test]
fn a_writer_that_ignores_the_reader_in_any_file_is_caught() {
    std::thread::scope(|scope| {
        for (bug, symptom) in [
            (Bug::Tree, "/db:"),
            (Bug::Index, "the index was rebuilt"),
            (Bug::Checksums, "db.sums"),
            (Bug::Log, ": Ok("),
        ] {
            scope.spawn(move || {
                let failures = failures(Some(bug), &[Writer::StartsLate]);
                let is_caught = failures.iter().any(|failure| failure.contains(symptom));
                assert!(is_caught, "{bug:?}: {failures:?}");
            });
        }
    });
}

#[test]
fn a_power_cut_undoes_nothing_that_a_reader_has_shown() {
    for durability in [Durability::Immediate, Durability::Batch] {
        let disk = SimFs::new();
        drop(start(&disk, disk.shared()));
        let options = options(disk.shared()).durability(durability);
        let writer = options.open(PATH).unwrap();
        let mut bank = Bank::of(&writer);
        let (same_disk, is_busy) = (disk.clone(), ReentrantMutex::new(Cell::new(false)));
        let (sender, results) = std::sync::mpsc::channel();
        // This runs before each of the writer's writes and syncs.
        disk.slow_down(Latency::default(), move |_| {
            let is_busy = is_busy.lock();
            // The reader's own syncs pass.
            if !is_busy.replace(true) {
                let shown = open_reader(same_disk.shared()).and_then(|db| transfers_in(&db));
                let image = same_disk.crash_image(CrashRule::LoseUnsynced, 0);
                let kept = open_reader(image.shared()).and_then(|db| transfers_in(&db));
                drop(sender.send((shown, kept)));
                is_busy.set(false);
            }
        });
        for _ in 0..3 {
            bank.transfer(&writer);
            writer.flush().unwrap();
        }
        disk.speed_up();
        let mut newest = None;
        for (shown, kept) in results.try_iter() {
            let (shown, kept) = (shown.unwrap(), kept.unwrap());
            assert!(shown <= kept, "{durability:?}: {shown:?}, but {kept:?}");
            newest = newest.max(shown);
        }
        assert_eq!(newest, Some(bank.transfers));
    }
}

#[test]
fn the_writer_reports_a_reader_and_regains_its_space() {
    let disk = SimFs::new();
    let (writer, mut bank) = start(&disk, disk.shared());
    let sizes = || [TREE, "/data/app/db.index"].map(|path| len(&disk, path));
    bank.churn(&writer);
    let (before, reader) = (sizes(), open_reader(disk.shared()).unwrap());
    bank.churn(&writer);
    assert!(matches!(writer.erase(), Err(Error::ErasureBlocked)));
    let pinned = writer.bytes_pinned_by_readers().unwrap();
    assert!((before[0] / 2..=before[0]).contains(&pinned), "{pinned}");

    reader.close().unwrap();
    assert_eq!(writer.bytes_pinned_by_readers().unwrap(), 0);
    writer.erase_history().unwrap();
    assert!(sizes()[0] < before[0] * 5 / 4, "{before:?}, {:?}", sizes());
}

#[test]
fn overlapping_readers_do_not_make_the_files_grow_forever() {
    let disk = SimFs::new();
    let (mut writer, mut bank) = start(&disk, disk.shared());
    let (mut readers, mut sizes) = (Vec::new(), Vec::new());
    for round in 0..40 {
        readers.push((open_reader(disk.shared()).unwrap(), bank.transfers));
        (0..20).for_each(|_| bank.transfer(&writer));
        writer.compact(writer.revision()).unwrap();
        if round % 7 == 6 {
            writer.close().unwrap();
            writer = open_writer(&disk);
        }
        if readers.len() > 1 {
            let (reader, transfers) = readers.remove(0);
            assert_eq!(audit(&reader), Ok(transfers));
        }
        sizes.push(len(&disk, TREE) + len(&disk, "/data/app/db.index"));
    }
    let (early, late) = sizes.split_at(20);
    let limit = early.iter().max().unwrap() * 3 / 2;
    assert!(late.iter().all(|size| *size < limit), "{sizes:?}");
}

#[test]
fn a_tool_never_pairs_a_log_with_the_tree_of_a_later_session() {
    for nth in 0..STEPS {
        let disk = SimFs::new();
        let (writer, _) = start(&disk, disk.shared());
        let (writer, steps, same) = (Mutex::new(Some(writer)), AtomicUsize::new(0), disk.clone());
        let hook = Steps(Arc::new(move || {
            if steps.fetch_add(1, Ordering::Relaxed) == nth {
                writer.lock().take();
                let next = open_writer(&same);
                Bank::of(&next).transfer(&next);
                next.flush().unwrap();
                *writer.lock() = Some(next);
            }
        }));
        let fs: DynFs = Arc::new(Hooked::new(disk.shared(), hook));
        let files = Db::pin_if_running(&fs, TREE.as_ref()).unwrap().unwrap();
        let reader = Db::options().file_system(files).read_only(true).open(TREE);
        audit(&reader.unwrap()).unwrap();
    }
}

#[test]
fn no_key_expires_in_a_reader() {
    let (disk, clock) = (SimFs::new(), Arc::new(ManualClock::new()));
    let options = options(disk.shared()).clock(clock.clone());
    let (writer, ttl) = (options.clone().open(PATH).unwrap(), Duration::from_secs(10));
    writer.put_with_ttl("owner", "a", ttl).unwrap();
    let reader = options.clone().read_only(true).open(PATH).unwrap();
    drop(writer);
    clock.advance_ms(20_000);
    assert_eq!(reader.ttl("owner").unwrap(), Some(ttl));
    assert_eq!(reader.get("owner").unwrap(), Some("a".into()));
    let later = options.read_only(true).open(PATH).unwrap();
    assert_eq!(later.get("owner").unwrap(), None);
}

#[test]
fn another_process_takes_a_backup() {
    let disk = SimFs::new();
    let (writer, mut bank) = start(&disk, disk.shared());
    let (transfers, reader) = (bank.transfers, open_reader(disk.shared()).unwrap());
    (0..50).for_each(|_| bank.transfer(&writer));
    writer.compact(writer.revision()).unwrap();
    reader.backup("/copy").unwrap();
    let copy = Db::options().file_system(disk.shared()).open("/copy");
    assert_eq!(audit(&copy.unwrap()), Ok(transfers));
}

#[test]
fn programs_without_the_option_stay_locked_out() {
    let disk = SimFs::new();
    let plain = || Db::options().file_system(disk.shared());
    let is_locked = |options: DbOptions| matches!(options.open(PATH), Err(Error::Locked { .. }));
    // What every earlier release's writer does first.
    let lock_as_older_writer = || {
        let file = disk.open(TREE.as_ref(), OpenOptions::read_write())?;
        file.try_lock(LockKind::Flock).map(|()| file)
    };
    let reason = || open_reader(disk.shared()).unwrap_err().to_string();

    let (writer, reader) = (open_writer(&disk), open_reader(disk.shared()).unwrap());
    assert!(is_locked(options(disk.shared())), "a second writer");
    assert!(is_locked(plain()) && is_locked(plain().read_only(true)));
    drop(writer);
    assert!(is_locked(plain()) && lock_as_older_writer().is_err());
    let plain_reader = plain().read_only(true).open(PATH).unwrap();
    assert!(is_locked(options(disk.shared())), "beside an unpinned one");
    drop((reader, plain_reader));

    let older_writer = lock_as_older_writer().unwrap();
    assert!(reason().contains("Varve 0.4"), "{}", reason());
    drop(older_writer);
    let _plain_writer = plain().open(PATH).unwrap();
    assert!(reason().contains("does not allow readers"), "{}", reason());
}

#[test]
fn unsupported_uses_name_their_cause() {
    fn fails_with<T>(result: varve_mvcc::Result<T>, cause: &str) {
        let error = result.err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
    let disk = SimFs::new();
    let lsm = Db::options().engine(EngineKind::Lsm);
    drop(lsm.file_system(disk.shared()).open(PATH).unwrap());
    // Odd seeds lack the locks, as Windows does.
    let without_locks = SimFs::for_seed(1).shared();
    let plain = Db::options().file_system(without_locks.clone());
    plain.open(PATH).unwrap().put("k", "v").unwrap();
    for read_only in [false, true] {
        let open = |fs| options(fs).read_only(read_only).open(PATH);
        fails_with(open(disk.shared()), "lsm engine does not support");
        fails_with(open(without_locks.clone()), "locks on byte ranges");
    }
    fails_with(options(disk.shared()).in_memory(), "by its path");

    let disk = SimFs::new();
    let (_writer, reader) = (open_writer(&disk), open_reader(disk.shared()).unwrap());
    fails_with(reader.watch("k"), "cannot watch");
    assert!(matches!(reader.put("k", "v"), Err(Error::ReadOnly)));
}
