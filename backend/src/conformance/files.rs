//! The guarantees about what the files hold.
use std::time::Duration;

use bytes::Bytes;

use super::{Numbers, TestBed, agree_with_model, listing};
use crate::{Batch, Bucket, Engine, Erasure};

const BUCKET: Bucket = Bucket::new("a");
const MARK: &[u8] = b"a value to erase";
const ROWS: u32 = 300;
/// A commit of one small row makes fewer writes and syncs.
const OPERATIONS: u64 = 16;

fn key(n: u32) -> Bytes {
    n.to_be_bytes().to_vec().into()
}

fn has_mark(bed: &mut dyn TestBed) -> bool {
    let bytes = bed.stored_bytes().unwrap_or_default();
    bytes.windows(MARK.len()).any(|window| window == MARK)
}

fn erase(engine: &dyn Engine) -> Erasure {
    engine.erase(Duration::ZERO, &mut || Ok(())).unwrap()
}

pub(super) fn erasure(bed: &mut dyn TestBed) {
    let (engine, mut batch) = (bed.open(), Batch::new());
    for n in 0..ROWS {
        let part = if n % 3 == 0 { b"it stays" } else { MARK };
        let repeats = if n % 50 == 1 { 1000 } else { 1 };
        batch.put(BUCKET, key(n), part.repeat(repeats).into());
    }
    engine.commit(&batch).unwrap();
    let (held, mut batch) = (engine.snapshot().unwrap(), Batch::new());
    for n in (0..ROWS).step_by(3) {
        batch.delete(BUCKET, key(n + 1));
        batch.put(BUCKET, key(n + 2), Bytes::new());
    }
    engine.commit(&batch).unwrap();
    let (old, new) = (listing(&*held), listing(&*engine.snapshot().unwrap()));

    let is_complete = erase(&*engine) == Erasure::Complete;
    assert!(
        !is_complete || !has_mark(bed),
        "it overlooks a snapshot's values"
    );
    assert_eq!(listing(&*held), old, "a snapshot must not be affected");
    drop(held);
    let erasure = erase(&*engine);
    assert_ne!(erasure, Erasure::Pinned, "no snapshot is open");
    assert_eq!(listing(&*engine.snapshot().unwrap()), new);
    let is_complete = erasure == Erasure::Complete;
    assert!(!is_complete || !has_mark(bed), "a deleted value remains");
    drop(engine);
    if bed.is_persistent() {
        bed.lose_power();
        assert!(!is_complete || !has_mark(bed), "a deleted value returns");
        assert_eq!(listing(&*bed.open().snapshot().unwrap()), new);
    }
}

pub(super) fn durable_opening(bed: &mut dyn TestBed) {
    if !bed.is_persistent() {
        return;
    }
    let mut engine = bed.open();
    agree_with_model(&engine, 0x0b5e, 5);
    let mut numbers = Numbers(0x0b5f);
    for skipped in 0..OPERATIONS {
        let mut batch = Batch::new();
        batch.put(BUCKET, key(0), numbers.bytes(100));
        bed.break_operation(skipped);
        let is_committed = engine.commit(&batch).is_ok();
        drop(engine);
        if is_committed {
            // The fault may still be waiting.
            bed.lose_power();
        }
        engine = bed.open();
        let opened = listing(&*engine.snapshot().unwrap());
        engine.sync_names().unwrap();
        engine.make_durable().unwrap();
        drop(engine);
        bed.lose_power();
        engine = bed.open();
        assert_eq!(listing(&*engine.snapshot().unwrap()), opened);
    }
}
