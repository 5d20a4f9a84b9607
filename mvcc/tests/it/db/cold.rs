//! What a get reads when no file is in the page cache.
#![cfg(all(unix, feature = "btree", feature = "lsm"))]
use varve_mvcc::{Db, EngineKind};
use varve_testkit::DiskReads;
use varve_vfs::{Fs as _, OpenOptions, RealFs};

const KEYS: u32 = 200_000;

/// The values are in the index, so a get reads nothing else.
#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn cold_gets_read_only_their_own_index_nodes() {
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let db = Db::options().engine(engine).open(dir.path()).unwrap();
        db.transaction(|tx| (0..KEYS).try_for_each(|n| tx.put(n.to_be_bytes(), "v")))
            .unwrap();
        db.close().unwrap();
        for name in RealFs.read_dir(dir.path()).unwrap() {
            let file = RealFs.open(&dir.path().join(name), OpenOptions::read_only());
            varve_vfs::drop_cached_pages(&*file.unwrap());
        }
        let db = Db::options().read_only(true).open(dir.path()).unwrap();
        let ((), reads) = DiskReads::measure(|| {
            for n in (1..=100).map(|n| n * 123_607 % KEYS) {
                assert_eq!(db.get(n.to_be_bytes()).unwrap().unwrap(), "v");
            }
        });
        let each = reads.bytes / 100;
        assert!((1..12 << 10).contains(&each), "{engine:?}: {each} bytes");
    }
}
