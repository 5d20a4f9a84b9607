//! `Db` with retention, and otherwise its default settings, which include checksums.
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use varve_mvcc::{Db, Durability, EngineKind, ManualClock, Snapshot, Transaction};

use crate::shared::database::{
    Commit, Database, Fill, Modify, OnPair, OnValue, Query, Reader, Tuning, Writer,
};

const RETAINED_REVISIONS: u64 = 10;

pub(crate) struct Varve {
    pub(crate) db: Db,
    /// The database uses it only in a workload with TTLs.
    pub(crate) clock: Arc<ManualClock>,
}

pub(crate) fn open(dir: &Path, tuning: Tuning, engine: EngineKind) -> Result<Box<dyn Database>> {
    let (mut options, clock) = (Db::options(), Arc::new(ManualClock::new()));
    if !tuning.keeps_all_history {
        options = options.retain_revisions(RETAINED_REVISIONS);
    }
    if tuning.has_ttls {
        // Expiry commits with the default durability, and is buffered in the other stores.
        options = options.clock(clock.clone()).durability(Durability::Batch);
    }
    if let Some(bytes) = tuning.cache {
        options = options.index_memory(usize::try_from(bytes)?);
    }
    if let Ok(mib) = std::env::var("VARVE_BENCH_INDEX_MIB") {
        options = options.index_memory(mib.parse::<usize>()? << 20);
    }
    let db = options.engine(engine).open(dir)?;
    Ok(Box::new(Varve { db, clock }))
}

fn durability(commit: Commit) -> Durability {
    match commit {
        Commit::Durable => Durability::Immediate,
        Commit::Buffered => Durability::Batch,
    }
}

impl Database for Varve {
    fn write(&self, commit: Commit, fill: Fill<'_>) -> Result<()> {
        self.db.try_transaction(|tx| {
            tx.set_durability(durability(commit));
            fill(tx)
        })
    }

    fn update(&self, commit: Commit, key: &[u8], modify: Modify<'_>) -> Result<()> {
        self.db.try_transaction(|tx| {
            tx.set_durability(durability(commit));
            let value = modify(tx.get(key)?.as_deref())?;
            Ok(tx.put(key, value)?)
        })
    }

    fn flush(&self) -> Result<()> {
        Ok(self.db.flush()?)
    }

    fn read(&self, query: Query<'_>) -> Result<()> {
        query(&self.db.snapshot()?)
    }

    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()> {
        let found = self.db.get_with(key, |value| on_value(Some(value)))?;
        found.unwrap_or_else(|| on_value(None))
    }

    fn get_version(&self, key: &[u8], version: u16, on_value: OnValue<'_>) -> Result<()> {
        // An empty database is at revision 1.
        let snapshot = self.db.snapshot_at(i64::from(version) + 1)?;
        Reader::get(&snapshot, key, on_value)
    }

    fn pass_time(&self, millis: Range<u64>) -> Result<()> {
        self.clock.advance_ms(millis.end - millis.start);
        Ok(())
    }

    fn start_maintenance(&self) -> Result<()> {
        Ok(self.db.run_maintenance()?)
    }

    fn rewrite(&self) -> Result<()> {
        Ok(self.db.reclaim().map(drop)?)
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(self.db.close()?)
    }
}

impl Writer for Transaction<'_> {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(Transaction::put(self, key, value)?)
    }

    fn put_version(&mut self, key: &[u8], _: u16, value: &[u8]) -> Result<()> {
        Writer::put(self, key, value)
    }

    fn put_expiring(&mut self, key: &[u8], value: &[u8], millis: Range<u64>) -> Result<()> {
        let ttl = Duration::from_millis(millis.end - millis.start);
        Ok(self.put_with_ttl(key, value, ttl)?)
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
        self.range(start..).take(limit).try_for_each(|pair| {
            let (key, value) = pair?;
            on_pair(&key, &value)
        })
    }
}
