//! Files that are not what they should be: an error that names the place, or right answers.
use std::path::Path;

use varve_backend::{Batch, Engine, Error, ErrorKind};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{Fs, OpenOptions, SimFs};

use crate::common::{Content, KEY, LEASE, META, content, revision, revisions, tiny};

const DB: &str = "/db";

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 4096,
        memory_bytes: 5000,
        ..tiny()
    }
}

/// A store with every structure: closed and open logs, sorted files, compressed blocks, marks of dead pairs, pairs in
/// memory. What it holds, and held before its last commit.
fn sample() -> (SimFs, Content, Content) {
    let fs = SimFs::new();
    let db = LsmEngine::open(fs.shared(), DB, options()).unwrap();
    for n in 0..8 {
        let mut batch = revisions(n * 10, n * 10 + 10, 80);
        batch.put(META, "consistent_index".into(), format!("{n}").into());
        for lease in 0..8u64 {
            let key = format!("{:02}", (lease * 7 + n * 3) % 40);
            batch.put(LEASE, key.into(), vec![3; 60].into());
        }
        db.commit(&batch).unwrap();
    }
    let mut thin = Batch::new();
    (0..60)
        .filter(|n| n % 5 != 0)
        .for_each(|n| thin.delete(KEY, revision(n)));
    db.commit(&thin).unwrap();
    db.maintain().unwrap();
    // It fills the memory, so that the last commit is alone in its log: a cut costs no other.
    let mut filling = revisions(80, 85, 30);
    filling.put(LEASE, "05".into(), vec![4; 5000].into());
    db.commit(&filling).unwrap();
    let before = content(&*db.snapshot().unwrap()).unwrap();
    let mut last = revisions(85, 87, 30);
    last.delete(KEY, revision(81));
    last.put(META, "consistent_index".into(), "8".into());
    db.commit(&last).unwrap();
    let now = content(&*db.snapshot().unwrap()).unwrap();
    assert!(db.check().is_sound());
    drop(db);
    (fs, now, before)
}

/// The store opens and shows one of the two contents, or says what is wrong; it never panics. Returns which.
fn look(fs: &SimFs, now: &Content, before: &Content, what: &str) -> bool {
    let db = match LsmEngine::open(fs.shared(), DB, options()) {
        Ok(db) => db,
        Err(error) => {
            assert!(
                matches!(
                    error.kind(),
                    ErrorKind::Corrupt { .. } | ErrorKind::Io { .. }
                ),
                "{what}: {error}"
            );
            return false;
        }
    };
    match content(&*db.snapshot().unwrap()) {
        Ok(found) => {
            assert!(found == *now || found == *before, "{what}: another content");
            let report = db.check();
            assert!(report.is_sound(), "{what}: {:?}", report.errors);
            true
        }
        Err(error) => {
            assert!(
                matches!(error.kind(), ErrorKind::Corrupt { .. }),
                "{what}: {error}"
            );
            assert!(!db.check().is_sound(), "{what}: check finds it too");
            false
        }
    }
}

fn copy_with(fs: &SimFs, name: &str, bytes: &[u8]) -> SimFs {
    let copy = fs.crash_image(varve_vfs::CrashRule::KeepAll, 0);
    let file = copy
        .open(&Path::new(DB).join(name), OpenOptions::create_truncate())
        .unwrap();
    file.write_all_at(bytes, 0).unwrap();
    copy
}

#[test]
fn a_wrong_byte_anywhere_is_named_or_costs_the_last_commit() {
    let (fs, now, before) = sample();
    let names = fs.read_dir(DB.as_ref()).unwrap();
    assert!(names.iter().any(|name| name.contains(".run")), "{names:?}");
    let (mut found, mut all) = (0, 0);
    for name in names.iter().filter(|name| *name != "lock") {
        let good = fs.read(&Path::new(DB).join(name)).unwrap();
        for at in (0..good.len()).step_by(3) {
            let mut bad = good.clone();
            bad[at] ^= 1 << (at % 8);
            let copy = copy_with(&fs, name, &bad);
            all += 1;
            found += usize::from(!look(&copy, &now, &before, &format!("{name}, byte {at}")));
        }
    }
    assert!(found * 2 > all, "{found} of {all} were found");
}

#[test]
fn a_cut_file_is_named_or_costs_the_last_commit() {
    let (fs, now, before) = sample();
    let names = fs.read_dir(DB.as_ref()).unwrap();
    for name in names.into_iter().filter(|name| name != "lock") {
        let good = fs.read(&Path::new(DB).join(&name)).unwrap();
        for len in (0..good.len()).step_by(13) {
            let copy = copy_with(&fs, &name, &good[..len]);
            look(&copy, &now, &before, &format!("{name}, {len} bytes"));
        }
    }
}

#[test]
fn a_file_that_is_missing_is_named() {
    let (fs, now, before) = sample();
    // This removes the output of an unfinished rewrite.
    drop(LsmEngine::open(fs.shared(), DB, options()).unwrap());
    for name in fs.read_dir(DB.as_ref()).unwrap() {
        let copy = fs.crash_image(varve_vfs::CrashRule::KeepAll, 0);
        copy.remove_file(&Path::new(DB).join(&name)).unwrap();
        let opened = look(&copy, &now, &before, &name);
        assert_eq!(opened, name == "lock", "{name}");
        // A member repairs corruption, but not an I/O error.
        for read_only in [false, true].into_iter().filter(|_| !opened) {
            let options = LsmOptions {
                read_only,
                ..options()
            };
            let error = LsmEngine::open(copy.shared(), DB, options).unwrap_err();
            assert!(error.is_corruption(), "{name}: {error}");
        }
    }
}

/// Without a clean end the last commit may be the remains of one; with it every byte of the log counts.
#[test]
fn after_a_clean_end_no_commit_is_taken_for_remains() {
    let (fs, now, _) = sample();
    let db = LsmEngine::open(fs.shared(), DB, options()).unwrap();
    db.close().unwrap();
    drop(db);
    let names = fs.read_dir(DB.as_ref()).unwrap();
    let log = names.iter().rfind(|name| name.contains(".log")).unwrap();
    let good = fs.read(&Path::new(DB).join(log)).unwrap();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 4;
        let copy = copy_with(&fs, log, &bad);
        look(&copy, &now, &now, &format!("{log}, byte {at}"));
    }
}

#[test]
fn a_bit_that_flips_after_the_first_read_is_not_served_and_the_scrub_finds_it() {
    let (fs, now, _) = sample();
    let db = LsmEngine::open(
        fs.shared(),
        DB,
        LsmOptions {
            cache_bytes: 0,
            ..options()
        },
    )
    .unwrap();
    let scrub = || {
        let mut position = Some(varve_backend::ScrubPosition::default());
        while let Some(from) = position {
            position = db.scrub(from, 512)?;
        }
        varve_backend::Result::Ok(())
    };
    assert_eq!(content(&*db.snapshot().unwrap()).unwrap(), now);
    scrub().unwrap();
    let mut detected = 0;
    for name in fs.read_dir(DB.as_ref()).unwrap() {
        let path = Path::new(DB).join(name);
        for offset in (0..fs.read(&path).unwrap_or_default().len() as u64).step_by(17) {
            fs.spoil(&path, offset).unwrap();
            match content(&*db.snapshot().unwrap()) {
                Ok(found) => assert_eq!(found, now, "{} at {offset}", path.display()),
                Err(error) => {
                    assert!(
                        error.is_corruption() && scrub().unwrap_err().is_corruption(),
                        "{error}"
                    );
                    detected += 1;
                }
            }
            fs.repair();
        }
    }
    assert!(detected > 50, "{detected}");
}

/// Lookups cache row checksums, and the file changes afterwards.
#[test]
fn a_flip_after_the_first_lookup_never_gives_a_wrong_result() {
    let fs = SimFs::new();
    let db = LsmEngine::open(
        fs.shared(),
        DB,
        LsmOptions {
            segment_bytes: 1 << 20,
            ..tiny()
        },
    )
    .unwrap();
    let mut batch = Batch::new();
    (0..200).for_each(|n| batch.put(KEY, revision(2 * n), format!("{n:0100}").into()));
    db.commit(&batch).unwrap();
    let snapshot = db.snapshot().unwrap();
    let keys: Vec<_> = (0..100).map(revision).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    let expected = snapshot.get_many(KEY, &keys).unwrap();
    assert_eq!(expected.iter().flatten().count(), 50);

    let log = Path::new(DB).join("0000000000000001.log");
    let (bytes, file) = (
        fs.read(&log).unwrap(),
        fs.open(&log, OpenOptions::read_write()).unwrap(),
    );
    let mut errors = 0;
    for at in (0..7000).step_by(7) {
        file.write_all_at(&[bytes[at] ^ 4], at as u64).unwrap();
        let failed = keys.iter().zip(&expected).filter(|(key, expected)| {
            let found = snapshot.get(KEY, key);
            assert!(
                found
                    .as_ref()
                    .map_or_else(Error::is_corruption, |found| found == *expected)
            );
            found.is_err()
        });
        // Only the damaged row is read, and no row for a missing key.
        let failed = failed.count();
        assert!(failed <= 1, "{failed} at {at}");
        errors += failed;
        assert!(
            snapshot
                .get_many(KEY, &keys)
                .map_or(failed == 1, |found| found == expected)
        );
        file.write_all_at(&bytes[at..=at], at as u64).unwrap();
    }
    assert!(errors > 800, "{errors}");
}
