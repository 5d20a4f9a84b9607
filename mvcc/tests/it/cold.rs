//! What a store reads from the disk, on both engines.
#![cfg(unix)]
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Engine, cached};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_mvcc::store::{RangeOptions, Store};
use varve_testkit::DiskReads;
use varve_vfs::{Fs as _, OpenOptions, RealFs, drop_cached_pages};

use crate::support::{manual_options, open_on};

const KEYS: u64 = 10_000;
const DATA_BYTES: u64 = KEYS * 3500;

fn open(dir: &Path, is_lsm: bool) -> Store {
    let engine: Arc<dyn Engine> = if is_lsm {
        let options = LsmOptions {
            segment_bytes: 1 << 20,
            background: false,
            ..LsmOptions::default()
        };
        Arc::new(LsmEngine::open(RealFs::shared(), dir, options).unwrap())
    } else {
        let options = BtreeOptions {
            sidecars: true,
            ..BtreeOptions::default()
        };
        Arc::new(
            BtreeEngine::open_with_checksums(RealFs::shared(), dir.join("db"), options).unwrap(),
        )
    };
    open_on(engine, manual_options())
}

/// The files of a running store, as a crash and a reboot leave them.
fn crashed(is_lsm: bool) -> tempfile::TempDir {
    let [live, copy] = [(); 2].map(|()| tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
    let (store, mut random) = (open(live.path(), is_lsm), fastrand::Rng::with_seed(1));
    for first in (0..KEYS).step_by(200) {
        let mut txn = store.write();
        for n in first..first + 200 {
            let mut value = vec![0; random.usize(1000..6000)];
            random.fill(&mut value);
            txn.put(format!("{:04}", n * 7919 % KEYS).into(), value.into(), 0)
                .unwrap();
        }
        txn.end_durable().unwrap();
    }
    // This stands for the background thread, which writes the index checkpoint.
    store.step_compaction().unwrap();
    for name in RealFs.read_dir(live.path()).unwrap() {
        let path = copy.path().join(&name);
        std::fs::copy(live.path().join(name), &path).unwrap();
        let file = RealFs.open(&path, OpenOptions::read_write()).unwrap();
        file.sync_data().unwrap();
        drop_cached_pages(&*file);
    }
    copy
}

fn disk_bytes<T>(work: impl FnOnce() -> T) -> (T, u64) {
    let (output, reads) = DiskReads::measure(work);
    (output, reads.bytes)
}

#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn a_cold_store_reads_only_what_it_needs_and_only_where_it_may_block() {
    varve_vfs::allow_mincore();
    for is_lsm in [false, true] {
        let dir = crashed(is_lsm);
        let (store, bytes) = disk_bytes(|| open(dir.path(), is_lsm));
        assert!(
            bytes < DATA_BYTES / 4,
            "opening read {bytes} bytes (lsm: {is_lsm})"
        );

        let (view, list) = (store.read(), RangeOptions::prefix("50"));
        assert!(cached::attempt(|| view.range(&list)).is_none());
        let (found, bytes) = disk_bytes(|| view.range(&list).unwrap());
        let listed = found.kvs.iter().map(|kv| kv.len() as u64).sum::<u64>();
        assert!(
            (listed / 2..5 * listed).contains(&bytes),
            "read {bytes} for {listed} bytes (lsm: {is_lsm})"
        );

        // Many nodes are now cached in part.
        let attempt = |n| cached::attempt(|| view.get(format!("{n:04}")).unwrap_or(None));
        let (hits, bytes) =
            disk_bytes(|| (0..KEYS).filter_map(attempt).map(Option::unwrap).count());
        assert!(
            bytes == 0 && hits >= found.kvs.len(),
            "{bytes} bytes, {hits} hits (lsm: {is_lsm})"
        );
        assert!(store.failure().is_none());
    }
}
