//! Lookups verify only the elements that they use, and still never return corrupt or stale data.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::Bytes;
use varve_backend::bbolt::{BRANCH, BranchElement, ELEMENT_LEN, HEADER_LEN, LEAF, PageHeader};
use varve_backend::{Batch, Engine, Result, Snapshot};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{File, OpenOptions};

use crate::common::{KEY, Numbers, content, real, revision, small_pages};

const PAGE: usize = 512;

type Rows = BTreeMap<Bytes, Bytes>;

/// An open, memory-mapped database, and a second handle for corrupting it.
struct Fixture {
    db: BtreeEngine,
    file: Box<dyn File>,
    _dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let options = BtreeOptions {
            move_pages_per_commit: 0,
            ..small_pages()
        };
        let db = BtreeEngine::open_with_checksums(real(), &path, options).unwrap();
        let file = real().open(&path, OpenOptions::read_write()).unwrap();
        Self {
            db,
            file,
            _dir: dir,
        }
    }

    fn commit(&self, rows: &Rows) {
        let mut batch = Batch::new();
        for (key, value) in rows {
            batch.put(KEY, key.clone(), value.clone());
        }
        self.db.commit(&batch).unwrap();
    }

    fn image(&self) -> Vec<u8> {
        let mut image = vec![0; usize::try_from(self.db.sizes().total_bytes).unwrap()];
        self.file.read_exact_at(&mut image, 0).unwrap();
        image
    }

    fn write(&self, offset: usize, bytes: &[u8]) {
        self.file.write_all_at(bytes, offset as u64).unwrap();
    }
}

fn rows(keys: Range<u64>, version: u64, len: usize) -> Rows {
    keys.map(|n| {
        (
            revision(n),
            format!("{:.>len$}", format!("{n}v{version}")).into(),
        )
    })
    .collect()
}

/// The byte ranges of the nodes of one type, whether live or free.
fn nodes(image: &[u8], flags: u16) -> Vec<Range<usize>> {
    let node = |(id, page): (usize, &[u8])| {
        let header = PageHeader::decode(page)?;
        let end = id + 1 + header.overflow as usize;
        (header.id == id as u64 && header.flags == flags).then_some(id * PAGE..end * PAGE)
    };
    image.chunks(PAGE).enumerate().filter_map(node).collect()
}

/// Asserts that a read returned `expected` or reported corruption, and returns the number of errors.
#[track_caller]
fn check<T: PartialEq + std::fmt::Debug>(result: Result<T>, expected: &T) -> usize {
    match &result {
        Ok(found) => assert_eq!(found, expected),
        Err(error) => assert!(error.is_corruption(), "{error}"),
    }
    usize::from(result.is_err())
}

/// Reads every row and a missing key in every way. Returns the number of rows for which `get` failed.
fn read_all(snapshot: &dyn Snapshot, rows: &Rows) -> usize {
    let mut failures = 0;
    for (key, value) in rows {
        let expected = Some(value.clone());
        failures += check(snapshot.get(KEY, key), &expected);
        let look = &mut |seen: &[u8]| assert_eq!(seen, value);
        check(snapshot.get_with(KEY, key, look), &true);
    }
    let missing = revision(u64::MAX);
    check(snapshot.get(KEY, &missing), &None);
    let keys: Vec<&[u8]> = rows.keys().chain([&missing]).map(|key| &key[..]).collect();
    for keys in keys.chunks(5).chain([&keys[..]]) {
        let expected: Vec<_> = keys.iter().map(|key| rows.get(*key).cloned()).collect();
        check(snapshot.get_many(KEY, keys), &expected);
    }
    check(
        content(snapshot).map(|mut all| all.remove(KEY.as_bytes()).as_ref() == Some(rows)),
        &true,
    );
    failures
}

/// Flips a bit in each byte of `node`, each time after a successful read. Returns the failed gets per byte.
fn flip_each_byte(fixture: &Fixture, rows: &Rows, node: Range<usize>) -> Vec<usize> {
    let (image, snapshot) = (fixture.image(), fixture.db.snapshot().unwrap());
    assert_eq!(read_all(&*snapshot, rows), 0);
    let flip = |at: usize| {
        // The low bits turn lengths, offsets, flags and page numbers into other plausible ones.
        let failures = [1, 2 << (at % 7)].map(|bit| {
            fixture.write(at, &[image[at] ^ bit]);
            read_all(&*snapshot, rows)
        });
        fixture.write(at, &image[at..=at]);
        failures[0]
    };
    let failures = node.map(flip).collect();
    assert_eq!(read_all(&*snapshot, rows), 0);
    failures
}

/// The first leaf that contains `value`, and the offset of `value` in that leaf.
fn leaf_with(image: &[u8], value: &[u8]) -> (Range<usize>, usize) {
    let found = nodes(image, LEAF).into_iter().find_map(|node| {
        let at = image[node.clone()]
            .windows(value.len())
            .position(|window| window == value)?;
        Some((node, at))
    });
    found.unwrap()
}

#[test]
fn a_flip_in_any_byte_of_a_leaf_is_never_served() {
    // One row per leaf, several rows, and several rows in a run with overflow pages.
    for len in [400, 60, 600] {
        let (fixture, rows) = (Fixture::new(), rows(0..12, 0, len));
        fixture.commit(&rows);
        let (leaf, value_at) = leaf_with(&fixture.image(), &rows[&revision(1)]);
        assert_eq!(leaf.len() > PAGE, len > PAGE);
        let failures = flip_each_byte(&fixture, &rows, leaf);
        // The other rows of the leaf remain readable, so their lookups did not verify all of it.
        assert_eq!(failures[value_at..value_at + len], vec![1; len]);
    }
}

#[test]
#[cfg_attr(windows, ignore = "needs a memory map")]
fn a_first_lookup_verifies_only_the_pages_of_its_row() {
    // The checksums come from a commit's record, or are computed from the tree and stored by a rewrite of the log.
    for is_computed in [false, true] {
        let (
            Fixture {
                db,
                file,
                _dir: dir,
            },
            rows,
        ) = (Fixture::new(), rows(0..60, 0, 540));
        let path = dir.path().join("db");
        let mut batch = Batch::new();
        for (key, value) in &rows {
            batch.put(KEY, key.clone(), value.clone());
        }
        db.commit(&batch).unwrap();
        drop(db);
        if is_computed {
            std::fs::remove_file(dir.path().join("db.sums")).unwrap();
            let db = BtreeEngine::open_with_checksums(real(), &path, small_pages()).unwrap();
            db.mirror_meta().unwrap();
        }
        let image = std::fs::read(&path).unwrap();
        let (leaf, _) = leaf_with(&image, &rows[&revision(1)]);
        assert!(leaf.len() >= 5 * PAGE);
        for (at, n) in leaf.clone().step_by(5).zip((0..4).cycle()) {
            let (key, value) = (revision(n), &rows[&revision(n)]);
            let start = leaf.start + leaf_with(&image[..leaf.end], value).1 - key.len();
            let pages = start / PAGE..=(start + key.len() + value.len() - 1) / PAGE;
            let is_needed = at < leaf.start + PAGE || pages.contains(&(at / PAGE));
            file.write_all_at(&[image[at] ^ 1], at as u64).unwrap();
            let options = BtreeOptions {
                read_only: true,
                ..small_pages()
            };
            let db = BtreeEngine::open_with_checksums(real(), &path, options).unwrap();
            let failures = if at % 2 == 0 {
                check(db.btree_snapshot().get(KEY, &key), &Some(value.clone()))
            } else {
                check(
                    db.btree_snapshot().get_many(KEY, &[&key]),
                    &vec![Some(value.clone())],
                )
            };
            assert_eq!(failures, usize::from(is_needed), "byte {at}, row {n}");
            file.write_all_at(&image[at..=at], at as u64).unwrap();
        }
    }
}

#[test]
fn a_flip_in_a_leaf_with_several_rows_per_checksum_is_never_served() {
    let fixture = Fixture::new();
    let rows: Rows = (0..60)
        .map(|n| (vec![n].into(), vec![n, 0xaa, 0xbb].into()))
        .collect();
    fixture.commit(&rows);
    let (leaf, value_at) = leaf_with(&fixture.image(), &[4, 0xaa, 0xbb]);
    assert_eq!(flip_each_byte(&fixture, &rows, leaf)[value_at], 2);
}

#[test]
fn a_flip_in_any_byte_of_a_branch_is_never_served() {
    let fixture = Fixture::new();
    // The free pages keep older values of the same keys.
    fixture.commit(&rows(0..40, 0, 200));
    let old_branches = nodes(&fixture.image(), BRANCH);
    let rows = rows(0..40, 1, 200);
    fixture.commit(&rows);
    let mut branches = nodes(&fixture.image(), BRANCH);
    branches.retain(|branch| !old_branches.contains(branch));
    assert!(branches.len() >= 3, "three levels");
    for branch in branches {
        let first_pointer = HEADER_LEN + 8;
        assert!(flip_each_byte(&fixture, &rows, branch)[first_pointer] > 0);
    }
}

#[test]
fn a_pointer_to_an_intact_older_leaf_is_not_followed() {
    let fixture = Fixture::new();
    let (old_rows, new_rows) = (rows(0..20, 0, 60), rows(0..20, 1, 60));
    fixture.commit(&old_rows);
    let old = fixture.db.snapshot().unwrap();
    fixture.commit(&new_rows);
    let new = fixture.db.snapshot().unwrap();
    assert_eq!(read_all(&*old, &old_rows) + read_all(&*new, &new_rows), 0);

    let image = fixture.image();
    let [old_root, new_root] = &nodes(&image, BRANCH)[..] else {
        panic!("expected one branch per commit");
    };
    let element = |root: &Range<usize>| root.start + HEADER_LEN;
    let old_leaf = BranchElement::decode(&image[element(old_root)..][..ELEMENT_LEN])
        .unwrap()
        .child;
    fixture.write(element(new_root) + 8, &old_leaf.to_le_bytes());
    assert!(read_all(&*new, &new_rows) > 0);
    assert_eq!(read_all(&*old, &old_rows), 0);
}

#[test]
fn a_reused_page_that_reverts_to_its_earlier_contents_is_not_served() {
    let fixture = Fixture::new();
    let (mut images, mut detected) = (Vec::<Vec<u8>>::new(), 0);
    for version in 0..6 {
        let rows = rows(0..20, version, 60);
        fixture.commit(&rows);
        let (image, snapshot) = (fixture.image(), fixture.db.snapshot().unwrap());
        // Lost writes, while the cache still describes the earlier contents.
        for earlier in images.iter().rev() {
            let leaves = nodes(earlier, LEAF)
                .into_iter()
                .filter(|leaf| leaf.end <= image.len());
            let leaves: Vec<_> = leaves
                .filter(|leaf| earlier[leaf.clone()].windows(8).any(|w| w == b"........"))
                .collect();
            assert!(snapshot.has_bucket(KEY).unwrap());
            for leaf in &leaves {
                fixture.write(leaf.start, &earlier[leaf.clone()]);
            }
            detected += read_all(&*snapshot, &rows);
            fixture.write(0, &image);
        }
        assert_eq!(read_all(&*snapshot, &rows), 0);
        images.push(image);
    }
    assert!(detected >= 20, "{detected}");
}

#[test]
fn concurrent_readers_get_no_false_alarm_while_pages_are_reused() {
    let fixture = Fixture::new();
    fixture.commit(&rows(0..40, 0, 60));
    let (stop, passes) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let read = || {
            while !stop.load(Relaxed) {
                let snapshot = fixture.db.snapshot().unwrap();
                let rows = content(&*snapshot).unwrap().remove(KEY.as_bytes()).unwrap();
                assert_eq!(read_all(&*snapshot, &rows), 0);
                passes.fetch_add(1, Relaxed);
            }
        };
        let readers = [scope.spawn(read), scope.spawn(read)];
        let _stop = StopOnDrop(&stop);
        let (mut numbers, mut version) = (Numbers(7), 0);
        while (version < 60 || passes.load(Relaxed) < 60)
            && readers.iter().all(|reader| !reader.is_finished())
        {
            version += 1;
            let (first, len) = (
                numbers.below(30),
                [20, 60, 600][usize::try_from(version % 3).unwrap()],
            );
            fixture.commit(&rows(first..first + 10, version, len));
        }
    });
}

/// A lookup verifies mapped bytes and then copies them, so a read that overlaps the write may see the flip. It must not
/// leave a checksum of the flipped bytes behind for later reads.
#[test]
fn a_bit_that_flips_under_concurrent_readers_is_found_by_every_later_read() {
    let (fixture, rows) = (Fixture::new(), rows(0..100, 0, 60));
    fixture.commit(&rows);
    let (image, snapshot) = (fixture.image(), fixture.db.snapshot().unwrap());
    let stop = AtomicBool::new(false);
    // Odd during a write.
    let sequence = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for _ in 0..2 {
            scope.spawn(|| {
                while !stop.load(Relaxed) {
                    for (key, value) in &rows {
                        let before = sequence.load(SeqCst);
                        let (one, many) = (snapshot.get(KEY, key), snapshot.get_many(KEY, &[key]));
                        if before.is_multiple_of(2) && sequence.fetch_add(0, SeqCst) == before {
                            check(one, &Some(value.clone()));
                            check(many, &vec![Some(value.clone())]);
                        }
                    }
                }
            });
        }
        for (key, value) in rows.iter().step_by(7) {
            read_all(&*snapshot, &rows);
            let (leaf, at) = leaf_with(&image, value);
            sequence.fetch_add(1, SeqCst);
            fixture.write(leaf.start + at, &[value[0] ^ 1]);
            sequence.fetch_add(1, SeqCst);
            assert!(snapshot.get(KEY, key).unwrap_err().is_corruption());
        }
    });
}

/// Ends the readers' loops, also if the test panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
