//! `Db` with retention, and otherwise its default settings, which include checksums.
use std::path::Path;

use anyhow::Result;
use varve_mvcc::{Db, Durability, EngineKind, Snapshot, Transaction};

use crate::shared::database::{
    Commit, Database, Fill, Modify, OnPair, OnValue, Query, Reader, Writer,
};

const RETAINED_REVISIONS: u64 = 10;

pub(crate) fn open(dir: &Path, engine: EngineKind) -> Result<Box<dyn Database>> {
    let mut options = Db::options().retain_revisions(RETAINED_REVISIONS);
    if let Ok(mib) = std::env::var("VARVE_BENCH_INDEX_MIB") {
        options = options.index_memory(mib.parse::<usize>()? << 20);
    }
    Ok(Box::new(options.engine(engine).open(dir)?))
}

fn durability(commit: Commit) -> Durability {
    match commit {
        Commit::Durable => Durability::Immediate,
        Commit::Buffered => Durability::Batch,
    }
}

impl Database for Db {
    fn write(&self, commit: Commit, fill: Fill<'_>) -> Result<()> {
        self.try_transaction(|tx| {
            tx.set_durability(durability(commit));
            fill(tx)
        })
    }

    fn update(&self, commit: Commit, key: &[u8], modify: Modify<'_>) -> Result<()> {
        self.try_transaction(|tx| {
            tx.set_durability(durability(commit));
            let value = modify(tx.get(key)?.as_deref())?;
            Ok(tx.put(key, value)?)
        })
    }

    fn flush(&self) -> Result<()> {
        Ok(Db::flush(self)?)
    }

    fn read(&self, query: Query<'_>) -> Result<()> {
        query(&self.snapshot()?)
    }

    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()> {
        let found = self.get_with(key, |value| on_value(Some(value)))?;
        found.unwrap_or_else(|| on_value(None))
    }

    fn start_maintenance(&self) -> Result<()> {
        Ok(self.run_maintenance()?)
    }

    fn rewrite(&self) -> Result<()> {
        Ok(self.reclaim().map(drop)?)
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(Db::close(&self)?)
    }
}

impl Writer for Transaction<'_> {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(Transaction::put(self, key, value)?)
    }

    fn delete(&mut self, key: &[u8]) -> Result<()> {
        Ok(Transaction::delete(self, key).map(drop)?)
    }
}

impl Reader for Snapshot {
    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()> {
        on_value(Snapshot::get(self, key)?.as_deref())
    }

    fn scan(&self, start: &[u8], limit: usize, on_pair: OnPair<'_>) -> Result<()> {
        self.range(start..).visit(limit, on_pair)
    }
}
