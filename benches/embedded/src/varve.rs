//! Varve through `Db` and through the low-level `Store`. Both start from borrowed keys and values.

use std::path::Path;
use std::sync::Arc;

use varve_backend_btree::BtreeEngine;
use varve_backend_lsm::LsmEngine;
use varve_mvcc::{Bytes, Db, Durability, EngineKind, RangeOptions, Store};

use crate::contender::{Contender, Key, MISSING, Result, checksum};

pub fn open_db(dir: &Path, engine: EngineKind) -> Result<Box<dyn Contender>> {
    let options = Db::options().engine(engine).durability(Durability::Batch);
    Ok(Box::new(options.open(dir)?))
}

pub fn open_store(dir: &Path, engine: EngineKind) -> Result<Box<dyn Contender>> {
    Ok(Box::new(if engine == EngineKind::Lsm {
        Store::open_engine(Arc::new(LsmEngine::open_dir(dir)?))?
    } else {
        Store::open_engine(Arc::new(BtreeEngine::open_file(dir.join("db"))?))?
    }))
}

impl Contender for Db {
    fn put(&self, key: &Key, value: &[u8], durable: bool) -> Result<()> {
        if durable {
            return self.put_many(&[*key], value);
        }
        Db::put(self, key, value)?;
        Ok(())
    }

    fn put_many(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        Ok(self.transaction(|tx| {
            tx.set_durability(Durability::Immediate);
            keys.iter().try_for_each(|key| tx.put(key, value))
        })?)
    }

    fn swap(&self, a: &Key, b: &Key) -> Result<()> {
        self.try_transaction(|tx| {
            let (first, second) = (tx.get(a)?.ok_or(MISSING)?, tx.get(b)?.ok_or(MISSING)?);
            tx.put(a, second)?;
            Ok(tx.put(b, first)?)
        })
    }

    fn flush(&self) -> Result<()> {
        Ok(Db::flush(self)?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        Ok(checksum(&Db::get(self, key)?.ok_or(MISSING)?))
    }

    fn scan(&self, start: &Key, end: &Key) -> Result<u64> {
        let mut pairs = self.range(start..end)?;
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(&pair?.1)))
    }
}

fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

impl Contender for Store {
    fn put(&self, key: &Key, value: &[u8], durable: bool) -> Result<()> {
        if durable {
            return self.put_many(&[*key], value);
        }
        let mut txn = self.write();
        txn.put(copy(key), copy(value), 0)?;
        txn.end();
        Ok(())
    }

    fn put_many(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        let mut txn = self.write();
        for key in keys {
            txn.put(copy(key), copy(value), 0)?;
        }
        txn.end_durable()?;
        Ok(())
    }

    fn swap(&self, a: &Key, b: &Key) -> Result<()> {
        let mut txn = self.write();
        let (first, second) = (txn.get(a)?.ok_or(MISSING)?, txn.get(b)?.ok_or(MISSING)?);
        txn.put(copy(a), second.value, 0)?;
        txn.put(copy(b), first.value, 0)?;
        txn.end();
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        Ok(self.backend().force_commit()?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        Ok(checksum(&self.read().get(key)?.ok_or(MISSING)?.value))
    }

    fn scan(&self, start: &Key, end: &Key) -> Result<u64> {
        let options = RangeOptions {
            end: copy(end),
            ..RangeOptions::key(copy(start))
        };
        let pairs = self.read().range(&options)?.pairs()?;
        Ok(pairs.iter().map(|pair| checksum(&pair.value)).sum())
    }
}
