//! fjall with `PersistMode::SyncData` for durable writes and no persist for buffered ones.
//!
//! Writes that read nothing are atomic batches, which is its fastest form. A read-modify-write holds a lock, as its
//! single-writer transactions do.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use crate::contender::{Contender, Key, Result, Value, checksum, incremented};

struct Fjall {
    db: Database,
    data: Keyspace,
    writer: Mutex<()>,
}

pub fn open(dir: &Path) -> Result<Box<dyn Contender>> {
    // The same as redb's default. fjall's own, 32 MiB, would make most reads miss.
    let db = Database::builder(dir).cache_size(1 << 30).open()?;
    let data = db.keyspace("data", KeyspaceCreateOptions::default)?;
    let writer = Mutex::default();
    Ok(Box::new(Fjall { db, data, writer }))
}

impl Contender for Fjall {
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()> {
        let mode = durable.then_some(PersistMode::SyncData);
        let mut batch = self.db.batch().durability(mode);
        for (key, value) in pairs {
            batch.insert(&self.data, &key[..], &value[..]);
        }
        Ok(batch.commit()?)
    }

    fn increment(&self, key: &Key) -> Result<()> {
        let _writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        self.put(
            &[(*key, incremented(self.data.get(key)?.as_deref())?)],
            true,
        )
    }

    fn flush(&self) -> Result<()> {
        Ok(self.db.persist(PersistMode::SyncData)?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        Ok(self.data.get(key)?.map_or(0, |value| checksum(&value)))
    }

    fn scan(&self, start: &Key, limit: usize) -> Result<u64> {
        let mut pairs = self.data.range(*start..).take(limit);
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(&pair.value()?)))
    }
}
