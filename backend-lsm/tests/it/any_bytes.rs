//! A store with any bytes in its files: opening, reading, checking, writing and copying end, without a panic.
//!
//! An input changes the files of a sound store. `tests/it/mutations.rs` feeds some of them in every run of the tests, and the fuzz target
//! `lsm_open` as many as one likes.
//!
//! The checksums of what was changed are made right again, unless the input says otherwise: else nearly every input would end
//! there.
use std::path::Path;
use std::sync::OnceLock;

use crc32fast::Hasher;
use varve_backend::{Batch, Bucket, Direction, Engine, KeyRange};
use varve_backend_lsm::{LsmEngine, LsmOptions, LsmSalvage};
use varve_vfs::{Fs, OpenOptions, SimFs};

const DB: &str = "/db";
const KEY: Bucket = Bucket::new("key");
const LEASE: Bucket = Bucket::new("lease");

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 4096,
        memory_bytes: 5000,
        cache_bytes: 10_000,
        background: false,
        rewrite_bytes_per_second: None,
        ..LsmOptions::default()
    }
}

fn revision(main: u64) -> [u8; 17] {
    let mut key = [0; 17];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[8] = b'_';
    key
}

fn batch(from: u64, to: u64, len: usize) -> Batch {
    let mut batch = Batch::new();
    for n in from..to {
        batch.put(KEY, revision(n).to_vec().into(), vec![b'a'; len].into());
    }
    batch
}

/// Files of a store that has every structure: closed and open logs, a sorted file with compressed blocks, marks of dead
/// pairs, pairs in memory, stamps.
fn sample() -> &'static Vec<(String, Vec<u8>)> {
    static FILES: OnceLock<Vec<(String, Vec<u8>)>> = OnceLock::new();
    FILES.get_or_init(|| {
        let fs = SimFs::new();
        let db = LsmEngine::open(fs.shared(), DB, options()).expect("a fresh disk");
        for n in 0..8 {
            let mut batch = batch(n * 4, n * 4 + 4, 200);
            for lease in 0..8u64 {
                let key = format!("{:02}", (lease * 7 + n * 3) % 40);
                batch.put(LEASE, key.into(), vec![3; 60].into());
            }
            if n == 4 {
                batch.set_stamp(varve_backend::Stamp::from_array([9; 24]));
            }
            db.commit(&batch).expect("a healthy disk");
        }
        let mut thin = batch(32, 34, 9);
        (0..24)
            .filter(|n| n % 5 != 0)
            .for_each(|n| thin.delete(KEY, revision(n).to_vec().into()));
        db.commit(&thin).expect("a healthy disk");
        drop(db);
        files(&fs)
    })
}

/// Files of a store with a dictionary, compressed and plain values, and marks of dead pairs.
fn sample_with_dictionary() -> &'static Vec<(String, Vec<u8>)> {
    static FILES: OnceLock<Vec<(String, Vec<u8>)>> = OnceLock::new();
    FILES.get_or_init(|| {
        let fs = SimFs::new();
        let db = LsmEngine::open_with_dictionaries(fs.shared(), DB, options());
        let (db, mut rows) = (db.expect("a fresh disk"), Batch::new());
        for n in 0..40_u64 {
            let words = (0..n % 8 * 9).map(|at| format!("field {} is {}, ", at % 7, n * at % 11));
            rows.put(
                KEY,
                revision(n).to_vec().into(),
                words.collect::<String>().into(),
            );
        }
        db.commit(&rows).expect("a healthy disk");
        db.commit(&batch(40, 41, 6000)).expect("a healthy disk");
        db.maintain().expect("a healthy disk");
        let mut thin = Batch::new();
        // Too little is left for another dictionary, whose training would take most of the time.
        (16..28).for_each(|n| thin.delete(KEY, revision(n).to_vec().into()));
        db.commit(&thin).expect("a healthy disk");
        drop(db);
        let files = files(&fs);
        assert!(
            files.iter().any(|(_, bytes)| bytes[12] == 2),
            "no dictionary"
        );
        files
    })
}

fn files(fs: &SimFs) -> Vec<(String, Vec<u8>)> {
    let names = fs.read_dir(DB.as_ref()).expect("it is there");
    let files = names.into_iter().filter(|name| name != "lock").map(|name| {
        let bytes = fs.read(&Path::new(DB).join(&name)).expect("it is there");
        (name, bytes)
    });
    files.collect()
}

/// The number in the name of a file; the manifest has 0.
fn number(name: &str) -> u64 {
    let digits = name.split('.').next().unwrap_or_default();
    u64::from_str_radix(digits, 16).unwrap_or(0)
}

/// Makes the checksums right of all blocks that follow each other from the beginning (`docs/formats/lsm.md`).
pub(crate) fn seal(file: u64, bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(head) = bytes.get(at..at + 24) {
        let len = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
        let end = at.saturating_add(24).saturating_add(len as usize);
        let Some(block) = bytes.get_mut(at..end) else {
            return;
        };
        let mut hasher = Hasher::new();
        hasher.update(&file.to_le_bytes());
        hasher.update(&(at as u64).to_le_bytes());
        hasher.update(&block[6..24]);
        let check = hasher.clone().finalize().to_le_bytes();
        block[4..6].copy_from_slice(&check[..2]);
        hasher.update(&block[24..]);
        block[..4].copy_from_slice(&hasher.finalize().to_le_bytes());
        at = end.next_multiple_of(8);
    }
}

/// Files as the input has them. It is a row of {file and what to do, place u16, byte}.
fn changed(mut files: Vec<(String, Vec<u8>)>, input: &[u8]) -> Vec<(String, Vec<u8>)> {
    let count = files.len();
    for edit in input.as_chunks::<4>().0 {
        let (what, at) = (edit[0], usize::from(u16::from_le_bytes([edit[1], edit[2]])));
        let (name, bytes) = &mut files[usize::from(what & 15) % count];
        let at = at % bytes.len().max(1);
        match what >> 4 {
            0..10 => bytes[at..]
                .iter_mut()
                .take(1)
                .for_each(|byte| *byte = edit[3]),
            // A number of four bytes becomes a small or a very large one.
            10 => bytes[at..].iter_mut().take(4).for_each(|byte| *byte = 0),
            11 => bytes[at..].iter_mut().take(4).for_each(|byte| *byte = 255),
            12 => {
                let from = usize::from(edit[3]) * 8 % bytes.len().max(1);
                let len = 24.min(bytes.len() - from).min(bytes.len() - at);
                bytes.copy_within(from..from + len, at);
            }
            13 => bytes.truncate(at),
            14 => bytes.resize(bytes.len() + usize::from(edit[3]), 0),
            _ => continue, // as it is, checksums included
        }
        if edit[3] != 0xee {
            seal(number(name), bytes);
        }
    }
    files
}

fn read_all(db: &LsmEngine) {
    let Ok(view) = db.snapshot() else { return };
    for name in view.buckets().unwrap_or_default() {
        for direction in [Direction::Forward, Direction::Backward] {
            if let Ok(mut scan) = view.scan_bucket_name(&name, &KeyRange::all(), direction) {
                while let Ok(Some(_)) = scan.next() {}
            }
        }
    }
    for n in [0, 5, 13, 32, 39] {
        drop(view.get(KEY, &revision(n)));
    }
}

fn salvage(fs: &SimFs) {
    let Ok(db) = LsmSalvage::open(&fs.shared(), DB.as_ref()) else {
        return;
    };
    std::hint::black_box(db.stamp());
    let proceed = Ok::<(), std::convert::Infallible>(());
    for (id, _) in db.buckets() {
        let Ok(()) = db.read_bucket(id, &mut |_| proceed);
    }
    let Ok(()) = db.read_unreferenced(&mut |_, _| proceed);
    let Ok(()) = db.scan(&mut |_| proceed);
}

/// Everything one can do with a store; with one to three bytes behind the last edit only a part of it, so that more
/// inputs get their turn. Returns whether it opened.
pub(crate) fn try_store(has_dictionary: bool, input: &[u8]) -> bool {
    let sample = if has_dictionary {
        sample_with_dictionary()
    } else {
        sample()
    };
    let fs = SimFs::new();
    fs.create_dir_all(DB.as_ref(), 0o700).expect("a fresh disk");
    for (name, bytes) in changed(sample.clone(), input) {
        let file = fs.open(&Path::new(DB).join(name), OpenOptions::create_new());
        let file = file.expect("a fresh disk");
        file.write_all_at(&bytes, 0).expect("a fresh disk");
    }
    salvage(&fs);
    let Ok(db) = LsmEngine::open(fs.shared(), DB, options()) else {
        return false;
    };
    let part = input.len() % 4;
    if part == 0 || part == 1 {
        read_all(&db);
        drop(db.segments());
    }
    if part == 0 || part == 2 {
        drop(db.checkpoint("/copy".as_ref()));
    }
    if part == 0 || part == 3 {
        write(&fs, db);
    }
    true
}

/// Writing to a store that is not sound may be refused, and must not make a sound one unsound.
fn write(fs: &SimFs, db: LsmEngine) {
    let was_sound = db.check().is_sound();
    let mut more = batch(28, 44, 125);
    more.delete(KEY, revision(5).to_vec().into());
    more.put(LEASE, "05".into(), vec![7; 700].into());
    let written = db.commit(&more).is_ok() && db.reclaim().is_ok();
    if was_sound && written {
        let report = db.check();
        assert!(report.is_sound(), "it became unsound: {:?}", report.errors);
        drop(db);
        let db = LsmEngine::open(fs.shared(), DB, options()).expect("a sound store opens again");
        let report = db.check();
        assert!(report.is_sound(), "unsound on disk: {:?}", report.errors);
    }
}
