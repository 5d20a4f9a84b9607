use bytes::Bytes;
use varve_backend::Batch;
use varve_mvcc::schema;
use varve_vfs::RealFs;

use super::*;

/// A page of the kind that is neither a branch nor a leaf.
const NO_PAGE: [u8; 2] = [0x40, 0];
const PAGE_BYTES: usize = 4096;

#[test]
fn a_received_database_is_walked_to_its_last_page() {
    let dir = tempfile::tempdir().unwrap();
    let (fs, path) = (RealFs::shared(), dir.path().join("received"));
    let engine = BtreeEngine::open_file(&path).unwrap();
    let mut batch = Batch::new();
    batch.create_bucket(schema::KEY);
    for n in 0..1000_u32 {
        let key = Bytes::copy_from_slice(&n.to_be_bytes());
        batch.put(schema::KEY, key, Bytes::from(vec![b'v'; 100]));
    }
    engine.commit(&batch).unwrap();
    drop(engine);
    assert_eq!(check_received(&fs, &path), Ok(()));

    let whole = std::fs::read(&path).unwrap();
    let holds = |page: &&[u8]| page.windows(100).any(|bytes| bytes == [b'v'; 100]);
    let last = whole
        .chunks(PAGE_BYTES)
        .rposition(|page| holds(&page))
        .unwrap();
    let mut damaged = whole.clone();
    damaged[last * PAGE_BYTES + 8..][..2].copy_from_slice(&NO_PAGE);
    std::fs::write(&path, damaged).unwrap();
    let error = check_received(&fs, &path).unwrap_err();
    assert!(error.contains("page type at offset"), "{error}");

    // Half of it, and nothing.
    for len in [whole.len() / 2, 0] {
        std::fs::write(&path, &whole[..len]).unwrap();
        let error = check_received(&fs, &path).unwrap_err();
        assert!(
            error.contains("the received database is corrupt"),
            "{error}"
        );
    }
}

#[test]
fn a_rebuilt_database_keeps_its_checksums() {
    let (dir, fs) = (tempfile::tempdir().unwrap(), RealFs::shared());
    let scratch = dir.path().join("scratch");
    std::fs::create_dir(&scratch).unwrap();
    let find = |dir: &Path| {
        Database::find(&fs, dir, Some(EngineKind::Btree), EngineOptions::default()).unwrap()
    };
    let (rebuilt, database) = (find(&scratch), find(dir.path()));
    let mut batch = Batch::new();
    let value = Bytes::from_static(b"value");
    batch.put(schema::KEY, Bytes::from_static(b"key"), value);
    rebuilt.open().unwrap().commit(&batch).unwrap();

    drop(database.receive(&rebuilt.path()).unwrap());
    assert!(dir.path().join("db.sums").exists());
    let engine = database.open_read_only(&database.path()).unwrap();
    let error = engine.checksum_file_error();
    assert!(error.is_none(), "{error:?}");
}
