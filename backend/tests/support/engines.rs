//! Test data, conformance beds and crash loops that the tests of `backend-btree` and `backend-lsm` share.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use varve_backend::conformance::{GUARANTEES, TestBed, run_all};
use varve_backend::{
    Batch, Bucket, Direction, Engine, Erasure, Export, KeyRange, MemoryEngine, Reclaimed, Sizes,
    Snapshot, Stamp,
};
use varve_vfs::{CrashRule, DynFs, Fault, RealFs, SimFs};

pub(crate) const KEY: Bucket = Bucket::new("key");
pub(crate) const META: Bucket = Bucket::new("meta");
pub(crate) const LEASE: Bucket = Bucket::new("lease");

pub(crate) fn real() -> DynFs {
    Arc::new(RealFs)
}

/// A small reproducible source of numbers (xorshift), for workloads that need no shrinking.
pub(crate) struct Numbers(pub(crate) u64);

impl Numbers {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

pub(crate) type Content = BTreeMap<Bytes, BTreeMap<Bytes, Bytes>>;

/// Everything a snapshot shows, by scanning forward.
pub(crate) fn content(snapshot: &dyn Snapshot) -> varve_backend::Result<Content> {
    let mut all = Content::new();
    for name in snapshot.buckets()? {
        let mut pairs = BTreeMap::new();
        let mut scan = snapshot.scan_bucket_name(&name, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = scan.next()? {
            pairs.insert(key, value);
        }
        drop(scan);
        all.insert(name, pairs);
    }
    Ok(all)
}

/// A revision key as etcd writes them.
pub(crate) fn revision(main: u64) -> Bytes {
    let mut key = main.to_be_bytes().to_vec();
    key.push(b'_');
    key.extend_from_slice(&0u64.to_be_bytes());
    Bytes::from(key)
}

/// A batch that puts the revisions `from..to` with values that tell where they belong.
pub(crate) fn revisions(from: u64, to: u64, value_len: usize) -> Batch {
    let mut batch = Batch::new();
    for main in from..to {
        let mut value = vec![0x5a; value_len];
        let head = main.to_be_bytes();
        let n = head.len().min(value_len);
        value[..n].copy_from_slice(&head[..n]);
        batch.put(KEY, revision(main), Bytes::from(value));
    }
    batch
}

/// Returns the content of a store before the first of `batches` and after each.
pub(crate) fn states(batches: impl IntoIterator<Item = Batch>) -> Vec<Content> {
    let model = MemoryEngine::new();
    let mut states = vec![content(&*model.snapshot().unwrap()).unwrap()];
    for batch in batches {
        model.commit(&batch).unwrap();
        states.push(content(&*model.snapshot().unwrap()).unwrap());
    }
    states
}

/// Returns what a power loss can leave of `fs`, with a description. Randomized rules contribute `seeds` images each.
pub(crate) fn crash_images(fs: &SimFs, seeds: u64) -> impl Iterator<Item = (SimFs, String)> {
    CrashRule::ALL.into_iter().flat_map(move |rule| {
        let seeds = match rule {
            CrashRule::Subset | CrashRule::Torn => seeds,
            _ => 1,
        };
        (0..seeds).map(move |seed| (fs.crash_image(rule, seed), format!("{rule:?}, seed {seed}")))
    })
}

/// One configuration of an engine, for the conformance suite.
pub(crate) trait Subject: Clone + 'static {
    fn open(&self, fs: &DynFs, path: &Path) -> Arc<dyn Engine>;

    /// Opens the checkpoint in the directory `dir`.
    fn open_checkpoint(&self, fs: &DynFs, dir: &Path) -> Arc<dyn Engine> {
        self.open(fs, dir)
    }

    /// Opens an exported bbolt image, if the engine can.
    fn import(&self, _image: &[u8]) -> Option<Arc<dyn Engine>> {
        None
    }
}

#[derive(Debug)]
struct Wrapper(Arc<dyn Engine>);

impl Engine for Wrapper {
    fn snapshot(&self) -> varve_backend::Result<Arc<dyn Snapshot>> {
        self.0.snapshot()
    }

    fn commit(&self, batch: &Batch) -> varve_backend::Result<()> {
        self.0.commit(batch)
    }

    fn sizes(&self) -> Sizes {
        self.0.sizes()
    }

    fn export(&self) -> varve_backend::Result<Box<dyn Export>> {
        self.0.export()
    }

    fn reclaim(&self) -> varve_backend::Result<Reclaimed> {
        self.0.reclaim()
    }

    fn inner(&self) -> Option<&dyn Engine> {
        Some(&*self.0)
    }
}

struct Bed<S> {
    subject: S,
    /// `None` selects the real file system.
    simulated: Option<SimFs>,
    root: PathBuf,
    is_wrapped: bool,
}

impl<S> Bed<S> {
    fn fs(&self) -> DynFs {
        self.simulated.as_ref().map_or_else(real, SimFs::shared)
    }
}

fn bytes_below(fs: &DynFs, path: &Path) -> Vec<u8> {
    match fs.read_dir(path) {
        Ok(names) => (names.iter())
            .flat_map(|name| bytes_below(fs, &path.join(name)))
            .collect(),
        Err(_) => fs.read(path).unwrap(),
    }
}

impl<S: Subject> TestBed for Bed<S> {
    fn open(&mut self) -> Arc<dyn Engine> {
        let engine = self.subject.open(&self.fs(), &self.root.join("db"));
        if self.is_wrapped {
            Arc::new(Wrapper(engine))
        } else {
            engine
        }
    }

    fn is_persistent(&self) -> bool {
        true
    }

    fn lose_power(&mut self) {
        if let Some(fs) = &mut self.simulated {
            *fs = fs.crash_image(CrashRule::Subset, 1);
        }
    }

    fn break_next_commit(&mut self, _engine: &Arc<dyn Engine>) {
        let fs = self.simulated.as_ref().unwrap();
        fs.fail_at(fs.op_count(), Fault::Eio);
    }

    fn break_operation(&mut self, skipped: u64) {
        if let Some(fs) = &self.simulated {
            fs.fail_at(fs.op_count() + skipped, Fault::Eio);
        }
    }

    fn stored_bytes(&mut self) -> Option<Vec<u8>> {
        Some(bytes_below(&self.fs(), &self.root))
    }

    fn import(&mut self, image: Vec<u8>) -> Option<Arc<dyn Engine>> {
        self.subject.import(&image)
    }

    fn copy(&mut self, engine: &Arc<dyn Engine>) -> Option<Arc<dyn Engine>> {
        let fs = self.fs();
        let mut dirs = (0..u32::MAX).map(|n| self.root.join(format!("copy{n}")));
        let dir = dirs.find(|dir| !fs.exists(dir).unwrap()).unwrap();
        assert!(engine.checkpoint(&dir).unwrap().total_bytes > 0);
        Some(self.subject.open_checkpoint(&fs, &dir))
    }
}

/// Checks every guarantee on a simulated disk, and the optional ones also through a wrapper.
pub(crate) fn conforms_on_a_simulated_disk(subject: &impl Subject) {
    let bed = |is_wrapped| Bed {
        subject: subject.clone(),
        simulated: Some(SimFs::new()),
        root: "/".into(),
        is_wrapped,
    };
    run_all(|| Box::new(bed(false)));
    let optional = GUARANTEES
        .iter()
        .skip_while(|(name, _)| !name.contains("reclaim"));
    optional.for_each(|(_, test)| test(&mut bed(true)));
    let erasure = bed(true).open().erase(Duration::ZERO, &mut || Ok(()));
    assert_eq!(erasure.unwrap(), Erasure::Complete);
}

/// Checks the guarantees on real files, except the one that needs an injected I/O error.
pub(crate) fn conforms_on_real_files(subject: &impl Subject) {
    for (name, test) in GUARANTEES {
        if !name.contains("sticky failure") {
            let dir = tempfile::tempdir().unwrap();
            test(&mut Bed {
                subject: subject.clone(),
                simulated: None,
                root: dir.path().to_owned(),
                is_wrapped: false,
            });
        }
    }
}

pub(crate) fn stamp(n: u64) -> Stamp {
    Stamp::from_array(n.to_be_bytes())
}

pub(crate) fn stamp_of(engine: &dyn Engine) -> Option<Stamp> {
    engine.snapshot().unwrap().stamp()
}

/// Commit number `n` of a series: it replaces most of the previous commit's rows, and has the stamp `n`.
pub(crate) fn stamped(n: u64) -> Batch {
    let mut batch = revisions(n * 10, n * 10 + 10, 200);
    (n * 10 - 8..n * 10).for_each(|main| batch.delete(KEY, revision(main)));
    batch.put(META, "n".into(), n.to_be_bytes().to_vec().into());
    batch.set_stamp(stamp(n));
    batch
}

/// Crashes at every operation of commits with and without stamps, and of a `reclaim`.
pub(crate) fn stamps_survive_any_crash(subject: &impl Subject) {
    let open = |fs: &SimFs| subject.open(&fs.shared(), "/db".as_ref());
    for op in 0.. {
        let fs = SimFs::new();
        let engine = open(&fs);
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let outcome = (1..=6).try_for_each(|n| {
            engine.commit(&stamped(n))?;
            match n {
                2 => engine.commit(&revisions(0, 1, 3000)),
                5 => engine.reclaim().map(drop),
                _ => Ok(()),
            }
        });
        for (image, how) in crash_images(&fs, 1) {
            let snapshot = open(&image).snapshot().unwrap();
            let expected = snapshot
                .get(META, b"n")
                .unwrap()
                .and_then(|n| Stamp::new(&n));
            assert_eq!(snapshot.stamp(), expected, "operation {op}, {how}");
        }
        if outcome.is_ok() {
            assert_eq!(stamp_of(&*engine), Some(stamp(6)));
            return;
        }
    }
}
