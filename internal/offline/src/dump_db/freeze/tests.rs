use std::collections::HashMap;
use std::path::PathBuf;

use parking_lot::Mutex;
use varve_backend::{Batch, Engine as _};
use varve_mvcc::Db;
use varve_vfs::RealFs;

use super::*;
use crate::dump_db::{DbFile, Verdict};

const ROWS: i64 = 1500;

/// A member whose file has three levels of small pages.
struct Member {
    engine: BtreeEngine,
    random: fastrand::Rng,
    revision: i64,
    /// The last row that a compaction has looked at, and the revision at which it ends.
    compaction: (i64, i64),
    /// The hash of each commit, unless the test has corrupted it.
    hashes: HashMap<u64, Option<u32>>,
}

fn row(revision: i64) -> Bytes {
    RowKey::put(Revision::new(revision, 0)).encode()
}

impl Member {
    fn start(dir: &Path, seed: u64) -> (Self, PathBuf) {
        let options = BtreeOptions {
            page_size: 512,
            ..BtreeOptions::default()
        };
        let path = dir.join("db");
        let mut member = Self {
            engine: BtreeEngine::open_with_checksums(RealFs::shared(), &path, options).unwrap(),
            random: fastrand::Rng::with_seed(seed),
            revision: 1,
            compaction: (0, 0),
            hashes: HashMap::new(),
        };
        member.commit(ROWS);
        (member, path)
    }

    /// Appends rows, changes a lease, and continues a compaction.
    fn commit(&mut self, rows: i64) {
        let mut batch = Batch::new();
        for bucket in schema::ALL_BUCKETS {
            batch.create_bucket(bucket);
        }
        for _ in 0..rows {
            self.revision += 1;
            let pair = varve_proto::mvccpb::KeyValue {
                key: "k".into(),
                value: vec![b'v'; self.random.usize(..300)].into(),
                create_revision: 2,
                mod_revision: self.revision,
                version: self.revision - 1,
                lease: 0,
            };
            let value = prost::Message::encode_to_vec(&pair);
            batch.put(schema::KEY, row(self.revision), value.into());
        }
        let index = self.random.u64(..).to_be_bytes().to_vec();
        batch.put(schema::META, "consistent_index".into(), index.into());
        let (done, end) = self.compaction;
        if done < end {
            batch.put(schema::META, "scheduledCompactRev".into(), row(end));
            self.compaction.0 = end.min(done + self.random.i64(1..8));
            for revision in (done + 1..=self.compaction.0).filter(|it| it % 4 != 0) {
                batch.delete(schema::KEY, row(revision));
            }
            if self.compaction.0 == end {
                batch.put(schema::META, "finishedCompactRev".into(), row(end));
            }
        }
        self.engine.commit(&batch).unwrap();
        let tree = self.engine.btree_snapshot();
        let hash = varve_mvcc::store::hash_snapshot(&tree).ok();
        self.hashes.insert(tree.txid(), hash);
    }
}

#[test]
fn the_copy_is_one_commit_although_no_pass_fits_between_two() {
    for seed in 0..4 {
        let dir = tempfile::tempdir().unwrap();
        let (member, path) = Member::start(dir.path(), seed);
        let state = Arc::new(Mutex::new((member, 0_u64)));
        let shared = Arc::clone(&state);
        // A pass takes about 2,000 reads. Several commits in a row reuse the pages that the attempt has read.
        let fs = ReadOnlyFs::new(RealFs::shared()).on_read(move |_| {
            let (member, reads) = &mut *shared.lock();
            *reads += 1;
            if !reads.is_multiple_of(500) {
                return;
            }
            match (*reads, seed) {
                (1000, 1 | 3) => member.compaction.1 = 30,
                (1500, 2 | 3) => drop(member.engine.reclaim().unwrap()),
                _ => {}
            }
            for _ in 0..member.random.u8(1..5) {
                let rows = member.random.i64(0..4);
                member.commit(rows);
            }
        });
        let copy = freeze(&fs.shared(), &path, None, varve_testkit::TIMEOUT, false).unwrap();
        let options = BtreeOptions {
            read_only: true,
            ..BtreeOptions::default()
        };
        let engine = BtreeEngine::open_with_checksums(copy, &path, options).unwrap();
        assert!(engine.checksum_file_error().is_none());
        let (report, tree) = (engine.check(), engine.btree_snapshot());
        assert!(report.is_sound(), "seed {seed}: {report:?}");
        let hashes = &state.lock().0.hashes;
        assert!(hashes.len() > 3, "the member committed during the copy");
        let hash = varve_mvcc::store::hash_snapshot(&tree).unwrap();
        assert_eq!(hashes.get(&tree.txid()), Some(&Some(hash)), "seed {seed}");
    }
}

#[test]
fn a_read_that_always_overlaps_a_commit_sees_one_commit_and_its_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let (mut member, path) = Member::start(dir.path(), 0);
    let mut check = || {
        let db = DbFile::locate(&path, Duration::from_nanos(1), false).unwrap();
        let verdict = db.steady(|| {
            member.commit(1);
            Verdict::of(&db)
        });
        verdict.unwrap().error().map(str::to_owned)
    };
    assert_eq!(check(), None);
    let at = std::fs::read(&path)
        .unwrap()
        .windows(17)
        .position(|it| *it == row(700));
    let file = varve_vfs::Fs::open(&RealFs, &path, OpenOptions::read_write()).unwrap();
    file.write_all_at(b"x", at.unwrap() as u64 + 8).unwrap();
    assert!(check().unwrap().contains("checksum"));
}

#[test]
fn a_failure_is_not_reported_as_a_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let (mut member, path) = Member::start(dir.path(), 0);
    let missing = dir.path().join("missing");
    let db = DbFile::locate_in(&path, Duration::ZERO, false, Some(&missing)).unwrap();
    let error = db.steady(|| {
        member.commit(1);
        Ok(())
    });
    assert!(error.unwrap_err().to_string().contains("set --temp-dir"));
}

/// Locates a database that has a log and no writer, so that it is not pinned.
fn crashed_db(dir: &Path) -> DbFile {
    Db::open(dir).unwrap().put("k", "first").unwrap();
    std::fs::create_dir(dir.join("db.wal")).unwrap();
    DbFile::locate_with_log(dir, Duration::ZERO, false).unwrap()
}

/// Reuses all pages of the current commit, and ends with a write to the log. Returns its revision.
fn overwrite(writer: &Db) -> i64 {
    for _ in 0..3 {
        writer.put("k", "in the tree").unwrap();
        writer.verify().unwrap();
    }
    writer.put("k", "in the log").unwrap()
}

fn copy_of(db: &DbFile) -> Result<DynFs> {
    freeze(&RealFs::shared(), &db.path, None, Duration::ZERO, false)
}

fn revision_of(db: &DbFile) -> i64 {
    let revision = crate::dump_db::hash_kv(db, 0).unwrap().current;
    db.check_log_was_applied().unwrap();
    revision
}

/// Restarts the writer, whose new log does not fit an earlier commit.
fn purge(dir: &Path, writer: &mut Option<Db>) -> i64 {
    *writer = None;
    overwrite(&Db::open(dir).unwrap());
    writer.insert(Db::open(dir).unwrap()).put("k", "v").unwrap()
}

#[test]
fn a_writer_that_starts_late_is_read_at_one_revision() {
    let dir = tempfile::tempdir().unwrap();
    let db = crashed_db(dir.path());
    let writer = Db::open(dir.path()).unwrap();
    let mut revisions = Vec::new();
    let found = db.steady(|| {
        revisions.push(overwrite(&writer));
        crate::dump_db::hash_kv(&db, 0)
    });
    // The commit was captured before the last pass.
    assert_eq!(found.unwrap().current, revisions[revisions.len() - 2]);
    db.check_log_was_applied().unwrap();
}

#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[test]
fn a_writer_that_starts_late_is_pinned_and_not_copied() {
    let dir = tempfile::tempdir().unwrap();
    drop(Db::open(dir.path()).unwrap());
    let missing = dir.path().join("missing");
    let db = DbFile::locate_in(dir.path(), Duration::ZERO, false, Some(&missing)).unwrap();
    let writer = Db::open(dir.path()).unwrap();
    let verdict = db.steady(|| {
        overwrite(&writer);
        Verdict::of(&db)
    });
    assert_eq!(verdict.unwrap().error(), None);
}

#[test]
fn the_log_is_applied_once_to_the_copy_and_not_to_the_live_file() {
    let dir = tempfile::tempdir().unwrap();
    let db = crashed_db(dir.path());
    let writer = Db::open(dir.path()).unwrap();
    let revision = overwrite(&writer);
    assert_eq!(revision_of(&db), revision);
    db.switch_to(|| copy_of(&db)).unwrap();
    let mut writer = Some(writer);
    purge(dir.path(), &mut writer);
    // The outer one of two nested reads makes this call.
    db.switch_to(|| copy_of(&db)).unwrap();
    assert_eq!(revision_of(&db), revision);
}

#[test]
fn a_copy_whose_log_was_purged_is_made_again() {
    let dir = tempfile::tempdir().unwrap();
    let db = crashed_db(dir.path());
    let (mut writer, mut revision) = (None, None);
    let capture = || {
        let copy = copy_of(&db);
        revision.get_or_insert_with(|| purge(dir.path(), &mut writer));
        copy
    };
    db.switch_to(capture).unwrap();
    assert_eq!(Some(revision_of(&db)), revision);
}

#[test]
fn a_copy_whose_writer_has_closed_is_made_again() {
    let dir = tempfile::tempdir().unwrap();
    let db = crashed_db(dir.path());
    let (mut writer, mut revision) = (Some(Db::open(dir.path()).unwrap()), 0);
    let capture = || {
        let copy = copy_of(&db);
        if let Some(writer) = writer.take() {
            revision = overwrite(&writer);
        }
        copy
    };
    db.switch_to(capture).unwrap();
    assert_eq!(revision_of(&db), revision);
}

#[test]
fn a_log_that_is_always_purged_is_not_to_be_moved_aside() {
    let dir = tempfile::tempdir().unwrap();
    let db = crashed_db(dir.path());
    let mut writer = None;
    let error = db.switch_to(|| {
        let copy = copy_of(&db);
        purge(dir.path(), &mut writer);
        copy
    });
    let error = error.unwrap_err().to_string();
    assert!(error.ends_with("close the database first"), "{error}");
}
