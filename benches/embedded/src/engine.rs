//! `varve-backend-lsm` as a general engine: user keys, no revisions, and a `Backend` in front for buffered writes.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Backend, BackendOptions, Bucket, Direction, KeyRange};
use varve_backend_lsm::LsmEngine;

use crate::contender::{Contender, Key, Result, Value, checksum, incremented};

const DATA: Bucket = Bucket::new("data");

pub fn open(dir: &Path) -> Result<Box<dyn Contender>> {
    let engine = Arc::new(LsmEngine::open_dir(dir)?);
    Ok(Box::new(Backend::open(engine, BackendOptions::default())?))
}

impl Contender for Backend {
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()> {
        let mut guard = self.begin();
        for (key, value) in pairs {
            guard.put(
                DATA,
                Bytes::copy_from_slice(key),
                Bytes::copy_from_slice(value),
            );
        }
        guard.end();
        if durable { self.flush() } else { Ok(()) }
    }

    fn increment(&self, key: &Key) -> Result<()> {
        let mut guard = self.begin();
        let value = incremented(guard.get(DATA, key)?.as_deref())?;
        guard.put(
            DATA,
            Bytes::copy_from_slice(key),
            Bytes::copy_from_slice(&value),
        );
        guard.end();
        self.flush()
    }

    fn flush(&self) -> Result<()> {
        Ok(self.force_commit()?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        let mut sum = 0;
        self.view()
            .get_with(DATA, key, &mut |value| sum = checksum(value))?;
        Ok(sum)
    }

    fn scan(&self, start: &Key, limit: usize) -> Result<u64> {
        let range = KeyRange {
            start: Bytes::copy_from_slice(start),
            end: None,
        };
        let (mut sum, mut left) = (0, limit);
        self.view()
            .visit(DATA, &range, Direction::Forward, &mut |_, value| {
                (sum, left) = (sum + checksum(value), left - 1);
                left > 0
            })?;
        Ok(sum)
    }
}
