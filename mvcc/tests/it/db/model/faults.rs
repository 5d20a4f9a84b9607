//! Steps of the model test whose writes complete later.

use bytes::Bytes;
use fastrand::Rng;
use varve_mvcc::Db;

use super::{Model, key, value};
use crate::db::support::{Fixture, PATH, batch_of};

/// The most batches in one step.
pub(super) const MAX_BATCHES: usize = 6;

impl Model {
    fn put(&mut self, key: Bytes, value: Bytes) {
        let mut draft = self.draft();
        draft.put(key, value, None);
        self.commit(draft);
    }
}

pub(super) fn write_blocking(db: &Db, rng: &mut Rng, model: &mut Model) {
    let (key, value) = (key(rng), value(rng));
    let revision = db.put(&key, &value).unwrap();
    model.put(key, value);
    assert_eq!(revision, model.revision());
}

/// Drops the futures, and continues with a call that must wait for their batches.
pub(super) fn write_async(db: &Db, rng: &mut Rng, fixture: &Fixture, model: &mut Model) {
    for _ in 0..rng.usize(1..=MAX_BATCHES) {
        let (key, value) = (key(rng), value(rng));
        drop(db.write_async(batch_of(&key, &value)));
        model.put(key, value);
    }
    match rng.u8(..4) {
        0 => write_blocking(db, rng, model),
        1 => assert_eq!(db.begin().unwrap().commit().unwrap(), model.revision()),
        2 => assert_eq!(db.snapshot().unwrap().revision(), model.revision()),
        _ => {
            db.flush().unwrap();
            assert_eq!(revision_after_crash(fixture), model.revision());
        }
    }
}

fn revision_after_crash(fixture: &Fixture) -> i64 {
    let options = fixture.crashed().options().read_only(true);
    options.open(PATH).unwrap().revision()
}
