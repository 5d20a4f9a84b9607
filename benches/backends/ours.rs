//! The adapter that all registered engines share.
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use varve_backend::{Batch, Bucket, Direction, Engine, KeyRange, Snapshot};

use crate::setting::Setting;
use crate::shared::engines::{ALL, Registered};
use crate::store::Revisions;
use crate::workload::{Values, consume, revision};

/// The bucket of revisions.
pub(crate) const KEY: Bucket = Bucket::new("key");

/// The engines for a trial: those that are asked for and have files.
pub(crate) fn persistent(setting: &Setting) -> impl Iterator<Item = &'static Registered> {
    let wanted = |ours: &&Registered| ours.is_persistent && setting.wants(ours.name);
    ALL.iter().filter(wanted)
}

/// Commits revisions from `first` on, one per value. Returns the next revision.
pub(crate) fn append(
    engine: &dyn Engine,
    first: u64,
    values: impl ExactSizeIterator<Item = Bytes>,
) -> varve_backend::Result<u64> {
    let end = first + values.len() as u64;
    let mut batch = Batch::new();
    batch.reserve(KEY, values.len());
    // Who puts many keys makes them in one piece of memory.
    let mut keys = BytesMut::with_capacity(17 * values.len());
    (first..end).for_each(|main| keys.extend_from_slice(&revision(main)));
    let mut keys = keys.freeze();
    for value in values {
        batch.put(KEY, keys.split_to(17), value);
    }
    engine.commit(&batch)?;
    Ok(end)
}

/// Any of our engines in the comparison.
pub(crate) struct Adapter {
    engine: Arc<dyn Engine>,
    /// Values that were brought, each in memory of its own: an engine may keep what it is given.
    brought: std::vec::IntoIter<Bytes>,
}

impl Adapter {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            brought: Vec::new().into_iter(),
        }
    }
}

/// Looks at a value where it lies, as the peers do.
fn read(snapshot: &dyn Snapshot, key: u64) -> Result<u64> {
    let mut sum = None;
    snapshot.get_with(KEY, &revision(key), &mut |value| sum = Some(consume(value)))?;
    sum.with_context(|| format!("no revision {key}"))
}

impl Revisions for Adapter {
    fn bring(&mut self, values: &mut dyn Iterator<Item = Bytes>) {
        let copies: Vec<Bytes> = values.map(|v| Bytes::copy_from_slice(&v)).collect();
        self.brought = copies.into_iter();
    }

    fn append(&mut self, range: Range<u64>, _: &Values, _: usize) -> Result<()> {
        let count = usize::try_from(range.end - range.start)?;
        let values = self.brought.by_ref().take(count);
        append(&*self.engine, range.start, values)?;
        Ok(())
    }

    fn delete(&mut self, keys: &mut dyn Iterator<Item = u64>) -> Result<()> {
        let mut batch = Batch::new();
        for main in keys {
            batch.delete(KEY, Bytes::copy_from_slice(&revision(main)));
        }
        Ok(self.engine.commit(&batch)?)
    }

    fn get(&mut self, keys: &mut dyn Iterator<Item = u64>, own_snapshot: bool) -> Result<u64> {
        if own_snapshot {
            return keys.map(|key| read(&*self.engine.snapshot()?, key)).sum();
        }
        let snapshot = self.engine.snapshot()?;
        keys.map(|key| read(&*snapshot, key)).sum()
    }

    fn scan(&mut self, starts: &mut dyn Iterator<Item = u64>, len: u64) -> Result<u64> {
        let snapshot = self.engine.snapshot()?;
        let mut total = 0;
        for start in starts {
            let from = KeyRange::from(Bytes::copy_from_slice(&revision(start)));
            let mut left = len;
            snapshot.visit(KEY, &from, Direction::Forward, &mut |_, value| {
                total += consume(value);
                left -= 1;
                left > 0
            })?;
        }
        Ok(total)
    }

    fn prepare_closing(&mut self) {
        self.engine.prepare_reopening();
    }
}
