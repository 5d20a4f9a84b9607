//! One version of the store, for reading.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use varve_backend::{Bucket, BucketSize, Direction, KeyRange, Result, Scan, Snapshot, Stamp};

use crate::content::Found;
use crate::content::run::Run;
use crate::content::scan::{LsmScan, NoScan};
use crate::version::Version;

#[derive(Debug)]
pub(crate) struct LsmSnapshot {
    version: Arc<Version>,
    readers: Arc<AtomicU64>,
}

impl LsmSnapshot {
    pub(crate) fn new(version: Arc<Version>, readers: &Arc<AtomicU64>) -> Self {
        readers.fetch_add(1, Ordering::Relaxed);
        Self {
            version,
            readers: Arc::clone(readers),
        }
    }
}

impl Drop for LsmSnapshot {
    fn drop(&mut self) {
        self.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Snapshot for LsmSnapshot {
    fn checks_cache(&self) -> bool {
        true
    }

    fn buckets(&self) -> Result<Vec<Bytes>> {
        let names = self.version.buckets.iter().map(|(name, _)| name.clone());
        Ok(names.collect())
    }

    fn stamp(&self) -> Option<Stamp> {
        self.version.buckets.stamp
    }

    fn bucket_size(&self, name: &[u8]) -> Option<BucketSize> {
        let content = self.version.buckets.get(name)?;
        let (mut rows, mut bytes) = content.memory.size_bound();
        for slot in content.runs().flat_map(Run::slots) {
            rows += u64::from(slot.live_entries());
            bytes += slot.live_bytes();
        }
        Some(BucketSize::new(rows, bytes))
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        Ok(self.version.buckets.get(bucket.as_bytes()).is_some())
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        let Some(content) = self.version.buckets.get(bucket.as_bytes()) else {
            return Ok(None);
        };
        Ok(content.get(key)?.map(Found::keep))
    }

    fn get_with(&self, bucket: Bucket, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let Some(content) = self.version.buckets.get(bucket.as_bytes()) else {
            return Ok(false);
        };
        let found = content.get(key)?;
        if let Some(found) = &found {
            look(found.value());
        }
        Ok(found.is_some())
    }

    fn get_many(&self, bucket: Bucket, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let mut values = vec![None; keys.len()];
        if let Some(content) = self.version.buckets.get(bucket.as_bytes()) {
            content.get_each(keys, |at, found| values[at] = Some(found.keep()))?;
        }
        Ok(values)
    }

    fn visit_many(
        &self,
        bucket: Bucket,
        keys: &[&[u8]],
        look: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<()> {
        match self.version.buckets.get(bucket.as_bytes()) {
            Some(content) => content.get_each(keys, |at, found| look(at, found.value())),
            None => Ok(()),
        }
    }

    fn visit(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        match self.version.buckets.get(bucket.as_bytes()) {
            Some(content) => LsmScan::new(content, range, direction)?.visit(visitor),
            None => Ok(()),
        }
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        match self.version.buckets.get(name) {
            Some(content) => Ok(Box::new(LsmScan::new(content, range, direction)?)),
            None => Ok(Box::new(NoScan)),
        }
    }
}
