//! Thin pages are repacked by `reclaim` and by ordinary commits, and count as reclaimable.
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use varve_backend::{Batch, Bucket, Engine, Locator, ScrubPosition, Snapshot};
use varve_backend_btree::{BtreeEngine, BtreeOptions, PageKind};
use varve_vfs::SimFs;

use crate::common::{Content, KEY, LEASE, Numbers, content, open, real, revision, small_pages};
use crate::golden::bbolt_check;

const USERS: Bucket = Bucket::new("authUsers");
const MIB: u64 = 1 << 20;

/// Ranges of value lengths: tiny, typical, around fractions and multiples of a page, and mixed.
const VALUE_LENS: [Range<u64>; 14] = [
    8..9,
    500..501,
    1000..1001,
    1340..1341,
    1900..1901,
    2100..2101,
    4030..4031,
    4096..4097,
    6090..6091,
    14_200..14_201,
    16_400..16_401,
    70_000..70_001,
    0..3000,
    0..40_000,
];

/// Rows with ascending keys, of which random ones are deleted.
pub(crate) struct Rows {
    bucket: Bucket,
    value_lens: Range<u64>,
    live: Vec<u64>,
    next: u64,
    numbers: Numbers,
}

impl Rows {
    /// Commits about `bytes` of rows.
    pub(crate) fn new(db: &BtreeEngine, bucket: Bucket, lens: Range<u64>, bytes: u64) -> Self {
        let count = bytes / (33 + lens.start.midpoint(lens.end));
        let mut rows = Self {
            bucket,
            value_lens: lens,
            live: Vec::new(),
            next: 0,
            numbers: Numbers(0x9e37_79b9_7f4a_7c15),
        };
        (0..10).for_each(|_| rows.commit(db, count / 10, 0));
        rows
    }

    fn commit(&mut self, db: &BtreeEngine, puts: u64, deletes: u64) {
        let mut batch = Batch::new();
        for _ in 0..deletes {
            let at = usize::try_from(self.numbers.below(self.live.len() as u64)).unwrap();
            batch.delete(self.bucket, revision(self.live.swap_remove(at)));
        }
        for n in self.next..self.next + puts {
            let Range { start, end } = self.value_lens;
            let len = usize::try_from(start + self.numbers.below(end - start)).unwrap();
            let value = vec![n.to_le_bytes()[0]; len];
            batch.put(self.bucket, revision(n), value.into());
            self.live.push(n);
        }
        self.next += puts;
        db.commit(&batch).unwrap();
    }

    /// Deletes `percent` of the rows in commits so small that they rarely rewrite adjacent leaves.
    pub(crate) fn thin_out(&mut self, db: &BtreeEngine, percent: u64) {
        let count = self.live.len() as u64;
        let per_commit = (count / 100).clamp(1, 100);
        (0..count * percent / 100 / per_commit).for_each(|_| self.commit(db, 0, per_commit));
    }
}

/// Only `reclaim` moves and repacks pages.
pub(crate) fn manual(options: BtreeOptions) -> BtreeOptions {
    BtreeOptions {
        move_pages_per_commit: 0,
        ..options
    }
}

fn simulated(fs: &SimFs, options: BtreeOptions) -> BtreeEngine {
    BtreeEngine::open_standalone(fs.shared(), "/db", options).unwrap()
}

fn thinned(fs: &SimFs, options: BtreeOptions) -> BtreeEngine {
    let db = simulated(fs, manual(options));
    Rows::new(&db, KEY, 500..501, 2 * MIB).thin_out(&db, 40);
    db
}

/// A lower bound for the size after etcd's defragmentation, which fills nodes to 90% and with at least two elements.
pub(crate) fn etcd_bytes(content: &Content, page_size: usize) -> u64 {
    let mut pages = 3;
    for rows in content.values() {
        let mut level: Vec<_> = rows.iter().map(|(k, v)| (k.len(), v.len())).collect();
        while level.len() > 1 {
            let (mut parents, mut count, mut size) = (Vec::new(), 0, 0usize);
            for (key_len, value_len) in level {
                let len = 16 + key_len + value_len;
                if size == 0 || (count >= 2 && size + len > page_size * 9 / 10) {
                    pages += size.div_ceil(page_size);
                    parents.push((key_len, 0));
                    (count, size) = (0, 16);
                }
                (count, size) = (count + 1, size + len);
            }
            pages += size.div_ceil(page_size);
            level = parents;
        }
    }
    (pages * page_size) as u64
}

/// Reclaims, checks the result, and returns the file's size.
fn defragment(db: &BtreeEngine, what: &str) -> u64 {
    let (mut rows, before) = (content(&db.btree_snapshot()).unwrap(), db.sizes());
    // A large value from a mapped file pins its snapshot.
    for value in rows.values_mut().flat_map(|bucket| bucket.values_mut()) {
        *value = Bytes::copy_from_slice(value);
    }
    let after = db.reclaim().unwrap().bytes_after;
    let etcd = etcd_bytes(&rows, usize::try_from(db.page_size()).unwrap());
    let what = format!("{what}: {} to {after}, etcd {etcd}", before.total_bytes);
    println!("{what}");
    assert!(after * 10 <= etcd * 11, "{what}");
    assert!(
        db.space_estimates().reclaimable_bytes <= after / 20,
        "{what}"
    );
    assert!(db.check().is_sound(), "{what}");
    assert!(content(&db.btree_snapshot()).unwrap() == rows, "{what}");
    after
}

#[test]
fn reclaim_matches_etcd_for_every_row_size() {
    for (n, lens) in VALUE_LENS.into_iter().enumerate() {
        let db = simulated(&SimFs::new(), manual(BtreeOptions::default()));
        let bytes = if lens.end < 100 { MIB } else { 3 * MIB };
        let bucket = [KEY, LEASE, KEY, USERS][n % 4];
        Rows::new(&db, bucket, lens.clone(), bytes).thin_out(&db, 40);
        defragment(&db, &format!("{lens:?}"));
    }
}

#[test]
fn reclaim_repacks_branches_and_every_bucket() {
    let db = simulated(&SimFs::new(), manual(small_pages()));
    for bucket in [USERS, KEY, LEASE] {
        // One row per leaf, so deletions thin out only the branches.
        Rows::new(&db, bucket, 450..451, MIB / 2).thin_out(&db, 50);
    }
    defragment(&db, "three buckets");
    let (mut branches, mut children) = (0, 0);
    let walked = db.btree_snapshot().tree(&mut |page| {
        if page.kind == PageKind::Branch {
            (branches, children) = (branches + 1, children + page.count);
        }
        true
    });
    walked.unwrap();
    // At 90%, a branch has 13 children.
    assert!(children >= 11 * branches, "{children} in {branches}");
}

#[test]
fn reclaim_joins_holes_that_are_too_short_for_large_values() {
    for (hole, value) in [(4000, 100_000), (60_000, 100_000), (20_000, 2_000_000)] {
        let db = simulated(&SimFs::new(), manual(BtreeOptions::default()));
        let (mut puts, mut deletes) = (Batch::new(), Batch::new());
        let holes = 1_000_000 / hole;
        for n in 0..2 * holes {
            puts.put(KEY, revision(n as u64), vec![1; hole].into());
            if n % 2 == 0 {
                deletes.delete(KEY, revision(n as u64));
            }
        }
        for n in 0..2_000_000 / value {
            puts.put(KEY, revision(1000 + n as u64), vec![2; value].into());
        }
        db.commit(&puts).unwrap();
        db.commit(&deletes).unwrap();
        defragment(&db, &format!("holes of {hole} for values of {value}"));
    }
}

#[test]
fn a_commit_repacks_the_adjacent_leaves_that_it_rewrites() {
    let db = simulated(&SimFs::new(), manual(BtreeOptions::default()));
    let rows = Rows::new(&db, KEY, 300..301, MIB);
    let before = db.check().used_pages;
    let mut batch = Batch::new();
    for n in (0..rows.next).step_by(3) {
        batch.delete(KEY, revision(n));
    }
    db.commit(&batch).unwrap();
    let after = db.check().used_pages;
    assert!(after * 10 < before * 7, "{before} pages became {after}");
}

#[test]
fn an_aged_store_stays_dense_without_reclaim() {
    for lens in [200..201, 1000..1001, 2100..2101, 14_200..14_201, 0..3000] {
        let db = simulated(&SimFs::new(), BtreeOptions::default());
        let mut rows = Rows::new(&db, KEY, lens.clone(), 2 * MIB);
        let per_commit = (rows.next / 100).clamp(1, 30);
        let mut peak = 0;
        for _ in 0..rows.next / per_commit {
            rows.commit(&db, per_commit, 0);
            rows.commit(&db, 0, per_commit);
            peak = peak.max(db.sizes().total_bytes);
        }
        let dense = defragment(&db, &format!("{lens:?}, peak {peak}"));
        assert!(peak * 2 <= dense * 3, "{lens:?}: {peak} for {dense}");
    }
}

#[test]
fn puts_alone_repack_nothing() {
    // Appended rows of this size leave a quarter of their pages empty.
    let written_bytes = |options| {
        let fs = SimFs::new();
        let db = simulated(&fs, options);
        let mut rows = Rows::new(&db, KEY, 6097..6098, 0);
        (0..50).for_each(|_| rows.commit(&db, 5, 0));
        assert!(db.space_estimates().reclaimable_bytes > db.sizes().total_bytes / 5);
        fs.counts().written_bytes
    };
    let options = BtreeOptions::default();
    assert_eq!(
        written_bytes(options.clone()),
        written_bytes(manual(options))
    );
}

#[test]
fn reclaimable_bytes_predicts_the_gain_across_restarts() {
    for sidecars in [false, true] {
        let fs = SimFs::new();
        let options = BtreeOptions {
            sidecars,
            ..BtreeOptions::default()
        };
        let estimate = thinned(&fs, options.clone())
            .space_estimates()
            .reclaimable_bytes;
        let db = simulated(&fs, options);
        assert_eq!(db.space_estimates().reclaimable_bytes, estimate);
        let sizes = db.sizes();
        assert!(sizes.total_bytes - sizes.in_use_bytes < estimate / 2);
        let gain = sizes.total_bytes - db.reclaim().unwrap().bytes_after;
        assert!(gain.abs_diff(estimate) < gain / 10, "{gain}, {estimate}");
    }
}

#[test]
fn slack_that_cannot_be_removed_is_not_reclaimable() {
    let half_full = BtreeOptions {
        default_fill_percent: 50,
        sidecars: true,
        ..BtreeOptions::default()
    };
    for (bucket, lens) in [(KEY, 1000..1001), (KEY, 0..2000), (LEASE, 50..51)] {
        let fs = SimFs::new();
        let db = simulated(&fs, half_full.clone());
        Rows::new(&db, bucket, lens, MIB);
        let len = db.reclaim().unwrap().bytes_after;
        drop(db);
        let db = simulated(&fs, half_full.clone());
        assert!(
            db.space_estimates().reclaimable_bytes <= 8 * 4096,
            "{bucket:?}"
        );
        let before = fs.counts().written_bytes;
        assert!(db.reclaim().unwrap().bytes_after <= len);
        assert!(fs.counts().written_bytes - before < len / 10, "{bucket:?}");
    }
}

#[test]
fn a_long_reader_stops_repacking_before_the_file_grows() {
    let db = thinned(&SimFs::new(), BtreeOptions::default());
    let (reader, before) = (db.btree_snapshot(), db.sizes().total_bytes);
    let rows = content(&reader).unwrap();
    for _ in 0..3 {
        db.reclaim_with(Duration::ZERO, &mut || Ok(())).unwrap();
        assert!(db.sizes().total_bytes <= before);
    }
    assert!(db.space_estimates().reclaimable_bytes > before / 4);
    assert!(content(&reader).unwrap() == rows);
    drop(reader);
    defragment(&db, "after the reader");
}

#[test]
fn reclaim_works_between_short_readers_and_other_commits() {
    let db = simulated(&SimFs::new(), manual(BtreeOptions::default()));
    let mut rows = Rows::new(&db, KEY, 500..501, 2 * MIB);
    rows.thin_out(&db, 40);
    // The older snapshot is always outdated, until the engine has waited for it.
    let (mut snapshots, mut calls) = ([db.btree_snapshot(), db.btree_snapshot()], 0);
    let mut refresh = || {
        calls += 1;
        if calls % 5 == 0 {
            rows.commit(&db, 1, 1);
        }
        snapshots[calls % 2] = db.btree_snapshot();
        Ok(())
    };
    let done = db.reclaim_with(Duration::from_secs(1), &mut refresh);
    let found = content(&db.btree_snapshot()).unwrap();
    assert!(done.unwrap().bytes_after <= etcd_bytes(&found, 4096) * 11 / 10);
    rows.live.sort_unstable();
    let expected = rows.live.iter().map(|n| revision(*n));
    assert!(found[KEY.as_bytes()].keys().cloned().eq(expected));
}

#[test]
fn checksums_and_locators_follow_repacked_rows() {
    let fs = SimFs::new();
    let db = thinned(&fs, BtreeOptions::default());
    let rows = &content(&db.btree_snapshot()).unwrap()[KEY.as_bytes()];
    let locators: Vec<_> = rows.keys().map(|_| Locator::new()).collect();
    let keys: Vec<_> = rows.keys().map(|key| &key[..]).zip(&locators).collect();
    let read_all = |db: &BtreeEngine| {
        let mut values = vec![Bytes::new(); keys.len()];
        let mut keep = |at: usize, value: &[u8]| values[at] = Bytes::copy_from_slice(value);
        let snapshot = db.btree_snapshot();
        snapshot.visit_located(KEY, &keys, &mut keep).unwrap();
        assert!(values.iter().eq(rows.values()));
        db.scrub(ScrubPosition::default(), 8 * MIB).unwrap();
    };
    read_all(&db);
    defragment(&db, "with locators");
    read_all(&db);
    drop(db);
    let db = simulated(&fs, BtreeOptions::default());
    assert!(db.checksum_file_error().is_none());
    read_all(&db);
}

#[test]
#[ignore = "needs bbolt (VARVE_BBOLT) and etcd 3.5 (VARVE_ETCD_DIR)"]
fn bbolt_accepts_repacked_files_and_etcdutl_gains_little() {
    let dir = tempfile::tempdir().unwrap();
    for (n, lens) in [500..501, 2100..2101, 16_400..16_401, 0..9000]
        .into_iter()
        .enumerate()
    {
        let data_dir = dir.path().join(n.to_string());
        let path = data_dir.join("member/snap/db");
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let options = BtreeOptions {
            freelist_sync: n % 2 == 1,
            ..BtreeOptions::default()
        };
        let db = open(&real(), &path, manual(options));
        Rows::new(&db, LEASE, 20..21, MIB / 16).thin_out(&db, 20);
        Rows::new(&db, KEY, lens.clone(), 3 * MIB).thin_out(&db, 40);
        let ours = defragment(&db, &format!("{lens:?}"));
        drop(db);
        bbolt_check(&path);
        let mut etcdutl = std::process::Command::new(varve_testkit::etcd35("etcdutl"));
        let output = etcdutl
            .args(["defrag", "--data-dir"])
            .arg(data_dir)
            .output();
        assert!(output.unwrap().status.success());
        let theirs = open(&real(), &path, BtreeOptions::default()).sizes();
        println!("etcdutl: {}", theirs.total_bytes);
        assert!(ours * 10 <= theirs.total_bytes * 11, "{ours}, {theirs:?}");
    }
}
