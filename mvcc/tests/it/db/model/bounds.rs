//! Checks that disk and memory use follow the live data, and not the number of writes.

use bytes::Bytes;
use fastrand::Rng;
use varve_mvcc::{Db, Durability, EngineKind};

use super::{Model, key};
use crate::db::support::{Fixture, batch_of, queued_log_records};

/// Writes more history than the bounds allow, in durable, buffered and asynchronous commits.
pub(super) fn overwrite(db: &Db, rng: &mut Rng, model: &mut Model) {
    let key = key(rng);
    for _ in 0..300 {
        let mut value = vec![0; 600];
        rng.fill(&mut value);
        if rng.u8(..10) == 0 {
            drop(db.write_async(batch_of(&key, &value)));
        } else {
            let mut tx = db.begin().unwrap();
            let is_durable = rng.u8(..10) == 0;
            tx.set_durability([Durability::Batch, Durability::Immediate][usize::from(is_durable)]);
            tx.put(&key, &value).unwrap();
            tx.commit().unwrap();
        }
        model.put(key.clone(), Bytes::from(value));
    }
    db.flush().unwrap();
}

/// Discards all history first. No snapshot may be open.
pub(super) fn check(db: &Db, fixture: &Fixture, model: &mut Model) {
    model.oldest = model.revision();
    db.compact(model.oldest).unwrap();
    db.reclaim().unwrap();

    let state = model.at(model.revision());
    let rows = state
        .iter()
        .map(|(key, (value, _))| key.len() + value.len() + 100);
    let live = rows.sum::<usize>() as u64;
    let size = db.size_on_disk().unwrap();
    let (used, index) = (fixture.disk.used_bytes(), db.index_memory_bytes().unwrap());
    assert!(
        size <= live + live / 2 + (32 << 10),
        "{size} bytes for {live}"
    );
    // The log has a current, a closed and a spare segment.
    let log = if fixture.engine == EngineKind::Btree {
        6 << 20
    } else {
        0
    };
    assert!(
        used <= 2 * size + log + (512 << 10),
        "{used} bytes for {size}"
    );
    assert!(
        index <= 200 * state.len() + 4096,
        "{index} bytes for {} keys",
        state.len()
    );
    assert!(queued_log_records(db) <= 2 * super::faults::MAX_BATCHES);
}
