//! The LSM engine's compression, and the downgrade to the format of release 0.2.

use varve_mvcc::{Db, EngineKind};
use varve_vfs::{Fs as _, SimFs};

#[test]
fn a_compressed_database_returns_to_format_1_without_compression() {
    let disk = SimFs::new();
    let options = Db::options()
        .engine(EngineKind::Lsm)
        .file_system(disk.shared());
    let value = |n: u32| format!(r#"{{"order":{n},"state":"shipped"}},"#).repeat(10);
    // The size and the manifest's format version after reclaiming at a level.
    let reclaim = |level| {
        let db = options.clone().compression(level).open("/db").unwrap();
        db.reclaim().unwrap();
        for n in 0..500_u32 {
            assert_eq!(db.get(n.to_be_bytes()).unwrap().unwrap(), value(n));
        }
        (
            db.size_on_disk().unwrap(),
            disk.read("/db/manifest".as_ref()).unwrap()[12],
        )
    };
    let db = options.clone().compression(0).open("/db").unwrap();
    db.transaction(|tx| (0..500_u32).try_for_each(|n| tx.put(n.to_be_bytes(), value(n))))
        .unwrap();
    db.close().unwrap();
    drop(db);
    let (compressed, plain) = (reclaim(1), reclaim(0));
    assert_eq!((compressed.1, plain.1), (2, 1));
    assert!(compressed.0 < plain.0 / 2, "{compressed:?}, {plain:?}");

    let error = options.compression(23).open("/db").unwrap_err();
    assert!(error.to_string().contains("between 0 and 22"), "{error}");
}
