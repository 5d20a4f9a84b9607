//! `Db` with default settings, which include checksums and keep every revision.

use std::path::Path;

use varve_mvcc::{Db, Durability, EngineKind};

use crate::contender::{Contender, Key, Result, Value, checksum, incremented};

pub fn open(dir: &Path, engine: EngineKind) -> Result<Box<dyn Contender>> {
    Ok(Box::new(Db::options().engine(engine).open(dir)?))
}

impl Contender for Db {
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()> {
        Ok(self.transaction(|tx| {
            if !durable {
                tx.set_durability(Durability::Batch);
            }
            pairs.iter().try_for_each(|(key, value)| tx.put(key, value))
        })?)
    }

    fn increment(&self, key: &Key) -> Result<()> {
        self.try_transaction(|tx| {
            let value = incremented(tx.get(key)?.as_deref())?;
            Ok(tx.put(key, value)?)
        })
    }

    fn flush(&self) -> Result<()> {
        Ok(Db::flush(self)?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        Ok(Db::get(self, key)?.map_or(0, |value| checksum(&value)))
    }

    fn scan(&self, start: &Key, limit: usize) -> Result<u64> {
        let mut pairs = self.range(start..)?.take(limit);
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(&pair?.1)))
    }
}
