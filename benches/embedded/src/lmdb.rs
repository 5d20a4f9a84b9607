//! LMDB through heed, with default settings. Buffered writes use `NO_SYNC`, with which a crash can corrupt the file.

use std::ops::Bound;
use std::path::Path;

use heed::types::Bytes;
use heed::{Database, Env, EnvFlags, EnvOpenOptions, FlagSetMode};

use crate::contender::{Contender, Key, Result, Value, checksum, incremented};

const MAP_BYTES: usize = 64 << 30;

struct Lmdb {
    env: Env,
    data: Database<Bytes, Bytes>,
}

pub fn open(dir: &Path) -> Result<Box<dyn Contender>> {
    // SAFETY: nothing else opens or changes this temporary directory.
    let env = unsafe { EnvOpenOptions::new().map_size(MAP_BYTES).open(dir)? };
    let mut tx = env.write_txn()?;
    let data = env.create_database(&mut tx, None)?;
    tx.commit()?;
    Ok(Box::new(Lmdb { env, data }))
}

impl Lmdb {
    fn set_no_sync(&self, mode: FlagSetMode) -> Result<()> {
        // SAFETY: buffered workloads use one thread, and the data is temporary.
        Ok(unsafe { self.env.set_flags(EnvFlags::NO_SYNC, mode)? })
    }
}

impl Contender for Lmdb {
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()> {
        let mut tx = self.env.write_txn()?;
        for (key, value) in pairs {
            self.data.put(&mut tx, key, value)?;
        }
        if durable {
            return Ok(tx.commit()?);
        }
        self.set_no_sync(FlagSetMode::Enable)?;
        tx.commit()?;
        self.set_no_sync(FlagSetMode::Disable)
    }

    fn increment(&self, key: &Key) -> Result<()> {
        let mut tx = self.env.write_txn()?;
        let value = incremented(self.data.get(&tx, key)?)?;
        self.data.put(&mut tx, key, &value)?;
        Ok(tx.commit()?)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.env.force_sync()?)
    }

    fn get(&self, key: &Key) -> Result<u64> {
        let tx = self.env.read_txn()?;
        Ok(self.data.get(&tx, key)?.map_or(0, checksum))
    }

    fn scan(&self, start: &Key, limit: usize) -> Result<u64> {
        let tx = self.env.read_txn()?;
        let range = (Bound::Included(&start[..]), Bound::Unbounded);
        let mut pairs = self.data.range(&tx, &range)?.take(limit);
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(pair?.1)))
    }
}
