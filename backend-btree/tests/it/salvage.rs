//! The salvage reader continues past corrupt pages and reports what it skips.
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Batch, Engine as _};
use varve_backend_btree::{BtreeSalvage, PageKind};
use varve_vfs::{Fs as _, OpenOptions, SimFs};

use crate::common::{KEY, META, Numbers, open, small_pages};

const DB: &str = "/db";
const PAGE: usize = 512;

type Pairs = BTreeMap<Bytes, Bytes>;

struct Sample {
    bytes: Vec<u8>,
    pairs: Pairs,
    /// The pages of the `key` bucket, starting with its root.
    pages: Vec<(usize, PageKind)>,
}

fn sample() -> Sample {
    let sim = SimFs::new();
    let db = open(&sim.shared(), Path::new(DB), small_pages());
    let (mut batch, mut pairs) = (Batch::new(), Pairs::new());
    for n in 0..300 {
        let len = if n == 150 { 1500 } else { 20 + n % 30 };
        let (key, value) = (
            Bytes::from(format!("key{n:04}")),
            Bytes::from(vec![b'v'; len]),
        );
        batch.put(KEY, key.clone(), value.clone());
        pairs.insert(key, value);
    }
    batch.put(META, "inline".into(), "value".into());
    db.commit(&batch).unwrap();
    let mut pages = Vec::new();
    let mut note = |page: varve_backend_btree::TreePage| {
        if page.bucket == ["key"] {
            pages.push((usize::try_from(page.id.unwrap()).unwrap(), page.kind));
        }
        true
    };
    db.btree_snapshot().tree(&mut note).unwrap();
    let mut bytes = sim.read(Path::new(DB)).unwrap();
    bytes.truncate(usize::try_from(db.sizes().total_bytes).unwrap());
    Sample {
        bytes,
        pairs,
        pages,
    }
}

fn disk(bytes: &[u8]) -> SimFs {
    let sim = SimFs::new();
    let file = sim.open(Path::new(DB), OpenOptions::create_new()).unwrap();
    file.write_all_at(bytes, 0).unwrap();
    sim
}

fn salvage(sim: &SimFs) -> BtreeSalvage {
    BtreeSalvage::open(&sim.shared(), Path::new(DB)).unwrap()
}

/// The pairs of the `key` bucket and the number of gaps.
fn read(db: &mut BtreeSalvage, root: u64) -> (Pairs, usize) {
    let (mut pairs, mut gaps) = (Pairs::new(), 0);
    let Ok(()) = db.read_bucket(root, b"key", &mut |pair| {
        gaps += usize::from(pair.is_err());
        pairs.extend(pair);
        Ok::<(), Infallible>(())
    });
    (pairs, gaps)
}

fn read_newest(db: &mut BtreeSalvage) -> (Pairs, usize) {
    let root = db.metas()[0].root;
    read(db, root)
}

#[test]
fn an_intact_file_has_no_gap() {
    let sample = sample();
    let mut db = salvage(&disk(&sample.bytes));
    assert!(db.errors().is_empty());
    assert_eq!(read_newest(&mut db), (sample.pairs, 0));
}

#[test]
fn the_children_of_a_destroyed_branch_are_unreferenced() {
    let Sample {
        mut bytes,
        pairs,
        pages,
    } = sample();
    assert_eq!(pages[0].1, PageKind::Branch);
    bytes[pages[0].0 * PAGE..][..PAGE].fill(0);
    let mut db = salvage(&disk(&bytes));
    assert_eq!(read_newest(&mut db), (Pairs::new(), 1));
    let mut found = Pairs::new();
    let Ok(()) = db.read_unreferenced(&mut |key, value| {
        found.insert(key, value);
        Ok::<(), Infallible>(())
    });
    found.remove(&b"inline"[..]);
    assert_eq!(found, pairs);
}

#[test]
fn the_page_size_and_root_are_found_without_meta_pages() {
    let Sample {
        mut bytes, pairs, ..
    } = sample();
    bytes[..2 * PAGE].fill(0);
    let mut db = salvage(&disk(&bytes));
    assert_eq!((db.metas().len(), db.errors().len()), (0, 2));
    let roots = db.scan_roots();
    assert_eq!(roots.len(), 1);
    assert_eq!(read(&mut db, roots[0]), (pairs, 0));
    assert!(BtreeSalvage::open(&disk(&[7; 9000]).shared(), Path::new(DB)).is_err());
}

#[test]
fn a_bit_flip_never_hides_a_pair_without_a_gap() {
    let sample = sample();
    let mut numbers = Numbers(0x5eed);
    let mut below = |limit: usize| usize::try_from(numbers.below(limit as u64)).unwrap();
    for round in 0..1500 {
        let mut bytes = sample.bytes.clone();
        let page = sample.pages[below(sample.pages.len())].0;
        // Every other flip hits the header or the first elements.
        let at = page * PAGE + below(if round % 2 == 0 { 64 } else { PAGE });
        bytes[at] ^= 1 << below(8);
        let (pairs, gaps) = read_newest(&mut salvage(&disk(&bytes)));
        let altered = pairs
            .iter()
            .filter(|(key, value)| sample.pairs.get(*key) != Some(value));
        assert!(altered.count() <= 1, "offset {at}");
        assert!(gaps > 0 || pairs.len() == sample.pairs.len(), "offset {at}");
    }
}

#[test]
fn a_truncated_file_returns_only_stored_pairs() {
    let sample = sample();
    for len in (2 * PAGE..sample.bytes.len()).step_by(211) {
        let mut db = salvage(&disk(&sample.bytes[..len]));
        assert!(!db.errors().is_empty());
        let (pairs, gaps) = read_newest(&mut db);
        assert!(gaps > 0 || pairs == sample.pairs, "length {len}");
        let Ok(()) = db.read_unreferenced(&mut |key, value| {
            assert!(
                key == "inline" || sample.pairs[&key] == value,
                "length {len}"
            );
            Ok::<(), Infallible>(())
        });
    }
}
