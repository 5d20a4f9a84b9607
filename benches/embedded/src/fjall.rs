//! fjall with default settings: `PersistMode::SyncData` for durable writes and no persist for buffered ones.
//!
//! Transactions are atomic batches without isolation, which is its fastest form and sufficient for one thread.

use std::path::Path;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, OwnedWriteBatch, PersistMode};

use crate::contender::{Contender, Key, MISSING, Result, checksum};

struct Fjall {
    db: Database,
    data: Keyspace,
}

pub fn open(dir: &Path) -> Result<Box<dyn Contender>> {
    let db = Database::builder(dir).open()?;
    let data = db.keyspace("data", KeyspaceCreateOptions::default)?;
    Ok(Box::new(Fjall { db, data }))
}

impl Fjall {
    fn batch(&self, durable: bool) -> OwnedWriteBatch {
        let mode = durable.then_some(PersistMode::SyncData);
        self.db.batch().durability(mode)
    }
}

impl Contender for Fjall {
    fn put(&self, key: &Key, value: &[u8], durable: bool) -> Result<()> {
        let mut batch = self.batch(durable);
        batch.insert(&self.data, &key[..], value);
        Ok(batch.commit()?)
    }

    fn put_many(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        let mut batch = self.batch(true);
        for key in keys {
            batch.insert(&self.data, &key[..], value);
        }
        Ok(batch.commit()?)
    }

    fn swap(&self, a: &Key, b: &Key) -> Result<()> {
        let first = self.data.get(a)?.ok_or(MISSING)?;
        let second = self.data.get(b)?.ok_or(MISSING)?;
        let mut batch = self.batch(false);
        batch.insert(&self.data, &a[..], second);
        batch.insert(&self.data, &b[..], first);
        Ok(batch.commit()?)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.db.persist(PersistMode::SyncData)?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        Ok(checksum(&self.data.get(key)?.ok_or(MISSING)?))
    }

    fn scan(&self, start: &Key, end: &Key) -> Result<u64> {
        let mut pairs = self.data.range(*start..*end);
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(&pair.value()?)))
    }
}
