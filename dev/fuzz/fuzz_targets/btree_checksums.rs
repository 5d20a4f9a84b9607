//! Any bytes as the checksum file of an intact database: it reads correctly or reports corruption, and never panics.
#![no_main]
use libfuzzer_sys::fuzz_target;
use varve_backend::{Batch, Bucket, Engine, ScrubPosition, Stamp};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
// Provides the allocator.
use varve_fuzz as _;
use varve_vfs::{OpenOptions, SimFs};

const KEY: Bucket = Bucket::new("key");

fuzz_target!(|data: &[u8]| {
    let fs = SimFs::new().shared();
    let open = || {
        let options = BtreeOptions {
            page_size: 512,
            initial_map_bytes: 0,
            ..BtreeOptions::default()
        };
        BtreeEngine::open_with_checksums(fs.clone(), "/db", options)
    };
    let mut batch = Batch::new();
    batch.put(KEY, "k".into(), vec![7; 700].into());
    // A second row in the node gives it prefix checksums.
    batch.put(KEY, "l".into(), vec![8; 700].into());
    let stamp = Stamp::from_array([9; 24]);
    batch.set_stamp(stamp);
    open()
        .and_then(|engine| engine.commit(&batch))
        .expect("a fresh disk");

    // An input of odd length is the body of a record with a valid CRC, which the fuzzer could not guess.
    let valid = fs
        .read("/db.sums".as_ref())
        .expect("a commit writes checksums");
    let bytes = if data.len() % 2 == 1 {
        let header = [data.len() as u32, crc32fast::hash(data)].map(u32::to_le_bytes);
        [header.as_flattened(), data, &valid].concat()
    } else {
        data.to_vec()
    };
    let file = fs.open("/db.sums".as_ref(), OpenOptions::create_truncate());
    file.and_then(|file| file.write_all_at(&bytes, 0))
        .expect("a fresh disk");

    let value = open().and_then(|engine| {
        engine.scrub(ScrubPosition::default(), 1 << 20)?;
        let snapshot = engine.snapshot()?;
        // A record with a valid CRC can forge any stamp.
        assert!(data.len() % 2 == 1 || snapshot.stamp().is_none_or(|found| found == stamp));
        snapshot.get(KEY, b"k")
    });
    match value {
        Ok(value) => assert_eq!(value.as_deref(), Some(&[7; 700][..])),
        Err(error) => assert!(error.is_corruption(), "{error}"),
    }
});
