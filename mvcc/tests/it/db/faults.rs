//! Any sequence of commits, disk errors, full disks, killed processes and power losses.
//!
//! The database must always open on a healthy disk, and have every transaction that was reported durable. Background
//! threads also use the disk, so a seed does not always fail the same operation.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use parking_lot::Mutex;
use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_mvcc::{Db, Durability, EngineKind, Result};
use varve_vfs::{CrashRule, Fault, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs};

use super::support::{ENGINES, Fixture, PATH};

/// Holds the number of the last transaction.
const HEAD: [u8; 1] = [u8::MAX];
const SESSIONS: usize = 8;

/// Fails syncs of one file, which random operation numbers would seldom do in two sessions in a row.
#[derive(Clone, Debug)]
struct FailingSyncs {
    disk: SimFs,
    /// The ends of the file's name on each engine.
    names: [&'static str; 2],
    fault: Fault,
    failing: Range<u32>,
    next: Arc<Mutex<u32>>,
}

impl FsHooks for FailingSyncs {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let (file, name) = (fs.open(path, options)?, path.to_string_lossy());
        if self.names.iter().any(|end| name.ends_with(end)) {
            return Ok(Box::new(Hooked::new(file, self.clone())));
        }
        Ok(file)
    }
}

impl FileHooks for FailingSyncs {
    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        let mut next = self.next.lock();
        if self.failing.contains(&next) {
            self.disk.fail_at(self.disk.op_count(), self.fault);
        }
        *next += 1;
        file.sync_data()
    }

    fn sync_all(&self, file: &dyn File) -> io::Result<()> {
        self.sync_data(file)
    }
}

/// The result of a transaction, which may have failed.
#[derive(Clone, Default)]
struct State {
    /// The transaction that it read.
    parent: usize,
    /// The transaction that wrote each key's value, and its length.
    values: BTreeMap<u8, (usize, usize)>,
}

struct Run {
    rng: Rng,
    fixture: Fixture,
    /// By transaction number.
    states: Vec<State>,
    /// The newest transaction that the open database has shown or acknowledged.
    visible: usize,
    durable: usize,
    trace: Vec<String>,
}

fn value((number, len): (usize, usize)) -> Vec<u8> {
    let mut value = vec![0; len];
    Rng::with_seed(number as u64).fill(&mut value);
    value
}

fn number(head: Option<bytes::Bytes>) -> usize {
    head.map_or(0, |head| usize::from_be_bytes(head[..].try_into().unwrap()))
}

impl Run {
    /// Returns whether the step succeeded.
    fn record<T>(&mut self, step: &str, result: &Result<T>) -> bool {
        let (op, error) = (self.fixture.disk.op_count(), result.as_ref().err());
        let outcome = error.map_or_else(|| "ok".to_owned(), ToString::to_string);
        self.trace.push(format!("{op}: {step}: {outcome}"));
        assert!(!error.is_some_and(varve_mvcc::Error::is_corruption));
        result.is_ok()
    }

    fn plan_faults(&mut self) {
        let (rng, disk) = (&mut self.rng, &self.fixture.disk);
        for _ in 0..rng.usize(..3) {
            let distance = [4, 12, 40][rng.usize(..3)];
            let first = disk.op_count() + rng.u64(..distance);
            let (fault, count) = match rng.u8(..8) {
                0 => (Fault::Crash, 1),
                1 => (Fault::ShortWrite, 1),
                2 | 3 => (Fault::Eio, 1),
                4 | 5 => (Fault::Enospc, 1),
                _ => (Fault::Enospc, rng.u64(2..12)),
            };
            (first..first + count).for_each(|op| disk.fail_at(op, fault));
            self.trace.push(format!("{count} x {fault:?} from {first}"));
        }
        let spare = (rng.u8(..8) == 0).then(|| rng.u64(..3) * 30_000);
        disk.limit_space(spare.map(|spare| disk.used_bytes() + spare));
        self.trace.extend(spare.map(|n| format!("{n} bytes free")));
    }

    fn failing_syncs(&mut self) -> FailingSyncs {
        let rng = &mut self.rng;
        let names = match rng.u8(..8) {
            0 => ["sums", "manifest"],
            1 => ["wal", "manifest"],
            2 => ["index"; 2],
            _ => ["db", "log"],
        };
        let fault = [Fault::Eio, Fault::Enospc, Fault::Enospc, Fault::Crash][rng.usize(..4)];
        let first = rng.u32(..8) * rng.u32(..2);
        let failing = first..first + [0, 1, 1000][rng.usize(..3)];
        let step = format!("{fault:?} in syncs {failing:?} of {names:?}");
        self.trace.push(step);
        FailingSyncs {
            disk: self.fixture.disk.clone(),
            names,
            fault,
            failing,
            next: Arc::default(),
        }
    }

    fn commit(&mut self, db: &Db) {
        let (rng, states) = (&mut self.rng, &mut self.states);
        let (id, is_durable) = (states.len(), rng.u8(..3) > 0);
        let result = db.transaction(|tx| {
            if !is_durable {
                tx.set_durability(Durability::Batch);
            }
            let parent = number(tx.get(HEAD)?);
            let mut values = states[parent].values.clone();
            for _ in 0..rng.usize(1..6) {
                let key = rng.u8(..24);
                if rng.u8(..5) == 0 {
                    tx.delete([key])?;
                    values.remove(&key);
                } else {
                    // A large value bypasses the log, and gives the index a file.
                    let small = [10, 300, 3000, 12_000][rng.usize(..4)];
                    let len = if rng.u8(..100) == 0 { 1 << 20 } else { small };
                    tx.put([key], value((id, len)))?;
                    values.insert(key, (id, len));
                }
            }
            states.push(State { parent, values });
            tx.put(HEAD, id.to_be_bytes())
        });
        if self.record(&format!("commit {id}, durable: {is_durable}"), &result) {
            assert!(self.includes(id, self.visible));
            self.visible = id;
            if is_durable {
                self.durable = id;
            }
        }
    }

    fn flushed(&mut self, step: &str, result: &Result<()>) {
        if self.record(step, result) {
            self.durable = self.visible;
        }
    }

    fn includes(&self, mut state: usize, earlier: usize) -> bool {
        while state > earlier {
            state = self.states[state].parent;
        }
        state == earlier
    }

    /// Returns the last transaction.
    fn check(&self, db: &Db) -> Result<usize> {
        let (head, durable) = (number(db.get(HEAD)?), self.durable);
        assert!(self.includes(head, durable), "{head} lacks {durable}");
        let found: Vec<_> = db.range(..HEAD)?.collect::<Result<_>>()?;
        let found = found.iter().map(|(key, value)| (key[0], value.to_vec()));
        let expected = self.states[head].values.iter();
        assert!(found.eq(expected.map(|(key, of)| (*key, value(*of)))));
        Ok(head)
    }

    fn use_database(&mut self, db: &Db) {
        let checked = self.check(db);
        if !self.record("read", &checked) {
            return;
        }
        self.visible = checked.unwrap();
        for _ in 0..self.rng.usize(..8) {
            match self.rng.u8(..12) {
                0 => self.plan_faults(),
                1..=3 => self.flushed("flush", &db.flush()),
                4 => _ = self.record("compact", &db.compact(db.revision())),
                5 => _ = self.record("reclaim", &db.reclaim()),
                _ => self.commit(db),
            }
        }
        if self.rng.bool() {
            self.plan_faults();
            self.flushed("close", &db.close());
        }
    }

    /// One process. Its unsynced writes stay in the cache.
    fn session(&mut self) {
        let disk = self.fixture.disk.clone();
        if self.rng.u8(..3) == 0 {
            self.plan_faults();
        }
        let fs = Arc::new(Hooked::new(disk.shared(), self.failing_syncs()));
        let opened = self.fixture.options().file_system(fs).open(PATH);
        self.record("open", &opened);
        if let Ok(db) = &opened {
            self.use_database(db);
        }
        disk.fail_at(disk.op_count() + self.rng.u64(..4), Fault::Crash);
        drop(opened);
        disk.heal();
        disk.limit_space(None);
    }

    fn image(&mut self, rule: CrashRule) -> SimFs {
        self.trace.push(format!("image: {rule:?}"));
        self.fixture.disk.crash_image(rule, self.rng.u64(..))
    }

    fn run(&mut self) {
        for _ in 0..SESSIONS {
            self.session();
            let rule = CrashRule::ALL[self.rng.usize(..CrashRule::ALL.len())];
            let image = self.image(rule);
            if self.rng.u8(..4) == 0 {
                self.trace.push("power loss".to_owned());
                self.fixture.disk = image.crash_image(CrashRule::KeepAll, 0);
            }
            let options = self.fixture.options().file_system(image.shared());
            let db = options.open(PATH).unwrap();
            self.check(&db).unwrap();
            db.verify().unwrap();
        }
    }
}

impl Drop for Run {
    #[expect(clippy::print_stderr, reason = "a failure needs its steps")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.trace.join("\n"));
        }
    }
}

fn run(engine: EngineKind, seed: u64) {
    let mut run = Run {
        rng: Rng::with_seed(seed),
        fixture: Fixture::for_seed(engine, seed).paging(seed % 4 > 1),
        states: vec![State::default()],
        visible: 0,
        durable: 0,
        trace: vec![format!("{engine}, seed {seed}")],
    };
    run.run();
}

#[test]
fn any_sequence_of_faults_keeps_every_durable_transaction() {
    let seeds = std::env::var("VARVE_DB_SEEDS").map_or(40, |text| text.parse().unwrap());
    for engine in ENGINES {
        (0..seeds).for_each(|seed| run(engine, seed));
    }
}

#[test]
fn a_tree_that_cannot_be_synced_after_reopening_loses_no_durable_write() {
    for (first, durability) in
        (0..12).flat_map(|n| [(n, Durability::Immediate), (n, Durability::Batch)])
    {
        let fixture = Fixture::new(EngineKind::Btree);
        let open = |failing| {
            let syncs = FailingSyncs {
                disk: fixture.disk.clone(),
                names: ["db"; 2],
                fault: Fault::Enospc,
                failing,
                next: Arc::default(),
            };
            let fs = Arc::new(Hooked::new(fixture.disk.shared(), syncs));
            let options = fixture.options().durability(durability);
            options.file_system(fs).open(PATH)
        };
        let mut durable = 1;
        for failing in [first..first + 1, 0..u32::MAX] {
            let Ok(db) = open(failing) else { continue };
            if db.flush().is_ok() {
                durable = db.revision();
            }
            if let (Ok(revision), Durability::Immediate) = (db.put("key", ""), durability) {
                durable = revision;
            }
            drop(db.flush());
        }
        assert!(fixture.crashed().open().revision() >= durable, "{first}");
        fixture.open().put("key", "").unwrap();
    }
}

#[test]
fn a_database_that_was_moved_into_place_keeps_its_durable_writes() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let old = Path::new("/data/old");
        fixture.options().open(old).unwrap().put("a", "").unwrap();
        fixture.disk.rename(old, PATH.as_ref()).unwrap();
        let db = fixture.open();
        let revision = db.put("b", "").unwrap();
        assert_eq!(fixture.crashed().open().revision(), revision, "{engine}");
    }
}

fn open_on_engine(fixture: &Fixture) -> Result<Db> {
    let fs = fixture.disk.shared();
    let engine: Arc<dyn Engine> = if fixture.engine == EngineKind::Btree {
        let file = Path::new(PATH).join("db");
        Arc::new(BtreeEngine::open_unverified(
            fs,
            file,
            BtreeOptions::default(),
        )?)
    } else {
        Arc::new(LsmEngine::open(fs, PATH, LsmOptions::default())?)
    };
    fixture.options().open_engine(engine)
}

#[test]
fn a_backup_whose_name_was_not_synced_keeps_its_writes_however_it_is_opened() {
    let by_file: fn(&Fixture) -> Result<Db> =
        |fixture| fixture.options().open(Path::new(PATH).join("db"));
    for (engine, open) in [
        (EngineKind::Btree, by_file),
        (EngineKind::Btree, open_on_engine),
        (EngineKind::Lsm, open_on_engine),
    ] {
        let source = Fixture::new(engine);
        let old = Path::new("/data/old");
        source.options().open(old).unwrap().put("a", "").unwrap();
        let interrupt = |failure| {
            let fixture = source.crashed();
            let db = fixture.options().read_only(true).open(old).unwrap();
            let disk = &fixture.disk;
            disk.fail_at(disk.op_count() + failure, Fault::Eio);
            let has_failed = db.backup(PATH).is_err();
            disk.heal();
            (has_failed && disk.exists(PATH.as_ref()).unwrap()).then_some(fixture)
        };
        let fixture = (0..100).find_map(interrupt).unwrap();
        let db = open(&fixture).unwrap();
        let revision = db.put("b", "").unwrap();
        assert_eq!(fixture.crashed().open().revision(), revision, "{engine}");
    }
}

#[test]
fn a_removed_log_does_not_return_after_writes_through_the_engine() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("a", "").unwrap();
    db.put("b", "").unwrap();
    db.flush().unwrap();
    // The state of a process that was killed while it removed the log.
    let fixture = fixture.crashed();
    let dir = Path::new(PATH);
    let renamed = fixture.disk.rename(&dir.join("db.wal"), &dir.join("old"));
    renamed.unwrap();
    let db = open_on_engine(&fixture).unwrap();
    let revision = db.put("c", "").unwrap();
    let fixture = fixture.crashed();
    assert_eq!(open_on_engine(&fixture).unwrap().revision(), revision);
}

#[test]
fn flushing_a_reopened_engine_makes_its_last_commit_durable() {
    for failure in 0..12 {
        let fixture = Fixture::new(EngineKind::Btree);
        fixture.open().put("a", "").unwrap();
        let db = open_on_engine(&fixture).unwrap();
        let disk = &fixture.disk;
        disk.fail_at(disk.op_count() + failure, Fault::Crash);
        drop(db.put("b", ""));
        drop(db);
        disk.heal();
        let db = open_on_engine(&fixture).unwrap();
        db.flush().unwrap();
        let found = fixture.crashed().open().revision();
        assert_eq!(found, db.revision(), "{failure}");
    }
}

#[test]
fn a_deletion_that_is_repeated_on_a_reopened_engine_is_durable() {
    for failure in 0..12 {
        let fixture = Fixture::new(EngineKind::Btree);
        fixture.open().put("a", "").unwrap();
        let db = open_on_engine(&fixture).unwrap();
        let disk = &fixture.disk;
        disk.fail_at(disk.op_count() + failure, Fault::Crash);
        drop(db.delete("a"));
        drop(db);
        disk.heal();
        let db = open_on_engine(&fixture).unwrap();
        db.delete("a").unwrap();
        let found = fixture.crashed().open().get("a").unwrap();
        assert_eq!(found, None, "{failure}");
    }
}

/// A file system that needs space to sync a directory, or else to overwrite a file.
#[derive(Clone, Debug)]
struct NeedsSpace {
    is_full: Arc<AtomicBool>,
    for_dirs: bool,
}

impl NeedsSpace {
    fn check(&self, is_dir: bool) -> io::Result<()> {
        if is_dir == self.for_dirs && self.is_full.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl FsHooks for NeedsSpace {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Hooked::new(fs.open(path, options)?, self.clone())))
    }

    fn sync_dir(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        self.check(true).and_then(|()| fs.sync_dir(path))
    }
}

impl FileHooks for NeedsSpace {
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.check(false).and_then(|()| file.write_at(buf, offset))
    }
}

#[test]
fn a_database_that_lacks_space_to_sync_what_it_found_opens_and_resumes() {
    for (how, for_dirs) in [
        ("directory", true),
        ("file", true),
        ("engine", true),
        ("engine", false),
    ] {
        let fixture = Fixture::new(EngineKind::Btree);
        fixture.open().put("a", "").unwrap();
        let is_full = Arc::new(AtomicBool::new(true));
        let hooks = NeedsSpace {
            is_full: Arc::clone(&is_full),
            for_dirs,
        };
        let fs: Arc<dyn Fs> = Arc::new(Hooked::new(fixture.disk.shared(), hooks));
        let options = fixture.options().file_system(Arc::clone(&fs));
        let file = Path::new(PATH).join("db");
        let db = match how {
            "directory" => options.open(PATH),
            "file" => options.open(file),
            _ => {
                let engine = BtreeEngine::open_unverified(fs, file, BtreeOptions::default());
                options.open_engine(Arc::new(engine.unwrap()))
            }
        };
        let db = db.unwrap();
        assert!(db.get("a").unwrap().is_some(), "{how}");
        assert!(db.put("b", "").unwrap_err().is_shortage(), "{how}");
        assert!(db.delete("b").unwrap_err().is_shortage(), "{how}");
        assert!(db.flush().unwrap_err().is_shortage(), "{how}");
        is_full.store(false, Ordering::SeqCst);
        let revision = db.put("b", "").unwrap();
        assert_eq!(fixture.crashed().open().revision(), revision, "{how}");
    }
}
