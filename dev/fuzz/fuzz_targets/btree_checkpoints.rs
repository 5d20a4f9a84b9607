//! Changes to a standalone file's `db.sums`, with valid CRCs: the engine reads correctly or reports corruption, and
//! neither that nor a commit panics.
#![no_main]
use libfuzzer_sys::fuzz_target;
use varve_backend::{Batch, Bucket, Engine, ScrubPosition};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
// Provides the allocator.
use varve_fuzz as _;
use varve_vfs::{OpenOptions, SimFs};

const KEY: Bucket = Bucket::new("key");

fn rows(keys: std::ops::Range<u8>) -> Batch {
    let mut batch = Batch::new();
    for key in keys {
        batch.put(KEY, vec![key].into(), vec![key; 700].into());
    }
    batch
}

/// Recomputes each record's CRC, and the copies of its first 8 bytes in later directories.
fn reseal(log: &mut [u8]) {
    let mut at = 0;
    while let Some(&old) = log.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        let len = u32::from_le_bytes([old[0], old[1], old[2], old[3]]) as usize;
        let Some(body) = log.get(at + 8..).and_then(|rest| rest.get(..len)) else {
            return;
        };
        let crc = crc32fast::hash(body).to_le_bytes();
        for word in log[at..].as_chunks_mut::<8>().0 {
            if *word == old {
                word[4..].copy_from_slice(&crc);
            }
        }
        at += 8 + len;
    }
}

fuzz_target!(|data: &[u8]| {
    let fs = SimFs::new().shared();
    let open = || {
        let options = BtreeOptions {
            page_size: 512,
            initial_map_bytes: 0,
            ..BtreeOptions::default()
        };
        BtreeEngine::open_standalone(fs.clone(), "/db", options)
    };
    open()
        .and_then(|engine| engine.commit(&rows(0..8)))
        .expect("a fresh disk");
    // The new log then starts with a checkpoint of those rows.
    fs.remove_file("/db.sums".as_ref()).expect("a fresh disk");
    open()
        .and_then(|engine| engine.commit(&rows(2..4)).and(engine.commit(&rows(6..9))))
        .expect("a fresh disk");

    let mut log = fs.read("/db.sums".as_ref()).expect("a fresh disk");
    for &[low, high, byte] in data.as_chunks().0 {
        let at = usize::from(u16::from_le_bytes([low, high])) % log.len();
        log[at] ^= byte;
    }
    reseal(&mut log);
    let file = fs.open("/db.sums".as_ref(), OpenOptions::create_truncate());
    file.and_then(|file| file.write_all_at(&log, 0))
        .expect("a fresh disk");

    let result = open().and_then(|engine| {
        let value = engine.snapshot()?.get(KEY, &[1])?;
        assert_eq!(value.as_deref(), Some(&[1; 700][..]));
        assert!(engine.sizes().in_use_bytes <= engine.sizes().total_bytes);
        std::hint::black_box(engine.space_estimates().reclaimable_bytes);
        engine.scrub(ScrubPosition::default(), 1 << 20)?;
        engine.commit(&rows(5..12))?;
        engine.reclaim()?;
        engine.close()
    });
    if let Err(error) = result {
        assert!(error.is_corruption(), "{error}");
    }
});
