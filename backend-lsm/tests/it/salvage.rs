//! The salvage reader returns a bucket's exact contents, or reports a gap.
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::Path;

use bytes::Bytes;
use varve_backend::Engine as _;
use varve_backend_lsm::LsmSalvage;
use varve_vfs::{Fs as _, OpenOptions, SimFs};

use crate::common::{Content, KEY, LEASE, META, Numbers, content, open, revision, revisions, tiny};

const DB: &str = "/db";

type Files = BTreeMap<String, Vec<u8>>;

struct Sample {
    files: Files,
    /// The contents after each commit.
    commits: Vec<Content>,
}

/// A cleanly closed store with sealed logs, sorted files, deletion bitmaps and memtable records.
fn sample(seed: u64) -> Sample {
    let sim = SimFs::new();
    let db = open(&sim.shared(), Path::new(DB), tiny());
    let mut numbers = Numbers(seed);
    let mut commits = Vec::new();
    for n in 0..45 {
        let mut batch = revisions(n * 6, n * 6 + 6, 120);
        batch.put(META, "index".into(), n.to_string().into());
        for _ in 0..3 {
            batch.put(
                LEASE,
                numbers.below(60).to_string().into(),
                vec![3; 90].into(),
            );
            batch.delete(LEASE, numbers.below(60).to_string().into());
            batch.delete(KEY, revision(numbers.below(n * 6 + 1)));
        }
        db.commit(&batch).unwrap();
        commits.push(content(&*db.snapshot().unwrap()).unwrap());
    }
    db.close().unwrap();
    let names = sim.read_dir(Path::new(DB)).unwrap().into_iter();
    let read = |name: String| (name.clone(), sim.read(&Path::new(DB).join(name)).unwrap());
    let files = names.filter(|name| name != "lock").map(read).collect();
    Sample { files, commits }
}

fn disk(files: &Files) -> SimFs {
    let sim = SimFs::new();
    sim.create_dir_all(Path::new(DB), 0o700).unwrap();
    for (name, bytes) in files {
        let file = sim.open(&Path::new(DB).join(name), OpenOptions::create_new());
        file.unwrap().write_all_at(bytes, 0).unwrap();
    }
    sim
}

/// The contents, and the buckets that had a gap. A bucket without a name is called by its number.
fn salvage(sim: &SimFs) -> (Content, BTreeSet<Bytes>) {
    let db = LsmSalvage::open(&sim.shared(), Path::new(DB)).unwrap();
    let (mut all, mut gaps) = (Content::new(), BTreeSet::new());
    for (id, name) in db.buckets() {
        let name = name.unwrap_or_else(|| id.to_string().into());
        let pairs = all.entry(name.clone()).or_default();
        let Ok(()) = db.read_bucket(id, &mut |pair| {
            gaps.extend(pair.is_err().then(|| name.clone()));
            pairs.extend(pair);
            Ok::<(), Infallible>(())
        });
    }
    (all, gaps)
}

impl Sample {
    /// Checks the salvaged contents, and returns how many live pairs of `key` they have.
    fn check(&self, sim: &SimFs, context: &str) -> usize {
        let (found, gaps) = salvage(sim);
        let newest = self.commits.last().unwrap();
        assert!(!gaps.is_empty() || found == *newest, "{context}");
        for (name, pairs) in found.iter().filter(|(name, _)| newest.contains_key(*name)) {
            assert!(
                gaps.contains(name) || *pairs == newest[name],
                "{context}: {name:?}"
            );
            for (key, value) in pairs {
                let was_written = |commit: &Content| commit[name].get(key) == Some(value);
                assert!(
                    self.commits.iter().rev().any(was_written),
                    "{context}: {key:?}"
                );
            }
        }
        let is_found = |key: &&Bytes| found.values().any(|pairs| pairs.contains_key(*key));
        newest[KEY.as_bytes()].keys().filter(is_found).count()
    }

    fn live(&self) -> usize {
        self.commits.last().unwrap()[KEY.as_bytes()].len()
    }
}

#[test]
fn an_intact_store_has_no_gap() {
    for seed in 1..=10 {
        let mut sample = sample(seed);
        assert!(sample.files.keys().any(|name| name.contains(".run")));
        let expected = (sample.commits.pop().unwrap(), BTreeSet::new());
        assert_eq!(salvage(&disk(&sample.files)), expected);
    }
}

#[test]
fn a_bit_flip_loses_one_block_at_most() {
    let sample = sample(7);
    let mut numbers = Numbers(0x5eed);
    let mut below = |limit: usize| usize::try_from(numbers.below(limit as u64)).unwrap();
    for _ in 0..800 {
        let mut files = sample.files.clone();
        let (name, bytes) = files.iter_mut().nth(below(sample.files.len())).unwrap();
        let at = below(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1);
        bytes[at] ^= 1 << below(8);
        let context = format!("{name} at {at}");
        // A block of a sorted file holds far more pairs than a block of a log.
        let allowed = if name.contains(".run") {
            sample.live()
        } else {
            6
        };
        let found = sample.check(&disk(&files), &context);
        assert!(found + allowed >= sample.live(), "{context}: {found}");
    }
}

#[test]
fn truncated_and_missing_files_are_gaps() {
    let sample = sample(7);
    for (name, bytes) in &sample.files {
        let mut files = sample.files.clone();
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for len in (0..end).step_by(end / 40 + 1) {
            files.insert(name.clone(), bytes[..len].to_vec());
            sample.check(&disk(&files), &format!("{name} cut to {len}"));
        }
        files.remove(name);
        let found = sample.check(&disk(&files), &format!("{name} removed"));
        assert!(name != "manifest" || found == sample.live());
    }
}
