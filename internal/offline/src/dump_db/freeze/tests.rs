use std::collections::HashMap;
use std::path::PathBuf;

use parking_lot::Mutex;
use varve_backend::{Batch, Engine as _};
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
        let hash = varve_mvcc::hash_snapshot(&tree).ok();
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
        let hash = varve_mvcc::hash_snapshot(&tree).unwrap();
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

#[test]
fn the_log_of_an_embedded_database_is_applied_to_the_copy() {
    let dir = tempfile::tempdir().unwrap();
    let open = || varve_mvcc::Db::open(dir.path()).unwrap();
    open().put("k", "first").unwrap();
    std::fs::create_dir(dir.path().join("db.wal")).unwrap();
    // It is not pinned, because its writer starts later.
    let db = DbFile::locate_with_log(dir.path(), Duration::ZERO, false).unwrap();
    let embedded = open();
    let mut revisions = Vec::new();
    let found = db.steady(|| {
        // These commits reuse the pages that the previous pass has read.
        for _ in 0..3 {
            embedded.put("k", "in the tree")?;
            embedded.verify()?;
        }
        embedded.put("k", "in the log")?;
        revisions.push(embedded.revision());
        crate::dump_db::hash_kv(&db, 0)
    });
    // The copy was made before the last pass.
    assert_eq!(found.unwrap().current, revisions[revisions.len() - 2]);
    db.check_log_was_applied().unwrap();
}
