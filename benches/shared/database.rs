//! The interface of every database that the benchmarks compare.
use std::ops::Range;
use std::path::Path;

use anyhow::Result;

use super::emulation;

pub(crate) type Open = Box<dyn Fn(&Path, Tuning) -> Result<Box<dyn Database>> + Send + Sync>;

/// Receives a value, or `None` for a missing key.
pub(crate) type OnValue<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> Result<()>;
/// Receives a key and its value.
pub(crate) type OnPair<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<()>;
/// Makes the changes of a transaction.
pub(crate) type Fill<'a> = &'a mut dyn FnMut(&mut dyn Writer) -> Result<()>;
/// Reads from a snapshot.
pub(crate) type Query<'a> = &'a mut dyn FnMut(&dyn Reader) -> Result<()>;
/// Computes a key's new value from its current one. It may be called again after a conflict.
pub(crate) type Modify<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> Result<Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    /// Synced before it returns.
    Durable,
    /// Atomic and visible, but not synced until [`Database::flush`]. Only one thread writes at a time.
    Buffered,
}

/// The facts about a workload for which a user would change a database's default settings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tuning {
    /// In bytes, including the page cache.
    pub(crate) memory_limit: Option<u64>,
    /// The size of a store's own cache, or `Db`'s index budget, if it is scaled down.
    pub(crate) cache: Option<u64>,
    /// The size of a memtable, table or log segment, if it is scaled down.
    pub(crate) write_buffer: Option<u64>,
    /// The time to open after a crash matters more than the time to commit.
    pub(crate) needs_fast_recovery: bool,
    pub(crate) keeps_all_history: bool,
    /// Time advances only through [`Database::pass_time`], so that every store expires the same keys.
    pub(crate) has_ttls: bool,
    /// Most reads are random and miss the page cache.
    pub(crate) has_cold_reads: bool,
    pub(crate) has_large_values: bool,
    pub(crate) is_compressible: bool,
}

impl Tuning {
    /// The size of a database's own cache. Without a limit it is redb's default, since most reads would miss the
    /// 32 MiB that fjall and SurrealKV have by default.
    pub(crate) fn cache_bytes(self) -> u64 {
        let limited = self.memory_limit.map(|limit| limit / 4);
        self.cache.or(limited).unwrap_or(1 << 30)
    }
}

pub(crate) trait Database: Sync {
    /// Runs one transaction that reads nothing.
    fn write(&self, commit: Commit, fill: Fill<'_>) -> Result<()>;

    /// Runs one serializable transaction that reads a key and writes it.
    fn update(&self, commit: Commit, key: &[u8], modify: Modify<'_>) -> Result<()>;

    /// Syncs all buffered commits.
    fn flush(&self) -> Result<()>;

    /// Runs `query` on a new snapshot.
    fn read(&self, query: Query<'_>) -> Result<()>;

    /// Reads a key's latest value.
    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()> {
        self.read(&mut |reader| reader.get(key, on_value))
    }

    /// Reads the value that a key had at a version that was passed to [`Writer::put_version`].
    fn get_version(&self, key: &[u8], version: u16, on_value: OnValue<'_>) -> Result<()> {
        self.read(&mut |reader| emulation::get_version(reader, key, version, on_value))
    }

    /// Moves the clock from the start to the end of `millis`. Keys with deadlines up to the end expire.
    fn pass_time(&self, millis: Range<u64>) -> Result<()> {
        emulation::expire(self, millis)
    }

    /// Moves the rows that opening has replayed into memory to the database's files.
    fn flush_memtable(&self) -> Result<()> {
        Ok(())
    }

    /// Starts any background work that would otherwise wait for a timer.
    fn start_maintenance(&self) -> Result<()> {
        Ok(())
    }

    /// Rewrites all rows as background compaction eventually would, if the database has any.
    fn rewrite(&self) -> Result<()> {
        Ok(())
    }

    /// Shuts down cleanly.
    fn close(self: Box<Self>) -> Result<()> {
        Ok(())
    }
}

pub(crate) trait Writer {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Puts a key that is greater than all others.
    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.put(key, value)
    }

    /// Puts a key and keeps its earlier values. `version` is the number of the transaction, from 1 on.
    fn put_version(&mut self, key: &[u8], version: u16, value: &[u8]) -> Result<()> {
        self.put(&emulation::version_key(key, version), value)
    }

    /// Puts a new key that lives from now, the start of `millis`, until its end.
    fn put_expiring(&mut self, key: &[u8], value: &[u8], millis: Range<u64>) -> Result<()> {
        self.put(key, value)?;
        self.put(&emulation::deadline_key(millis.end, key), &[])
    }

    fn delete(&mut self, key: &[u8]) -> Result<()>;
}

pub(crate) trait Reader {
    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()>;

    /// Visits up to `limit` keys from `start` on, in ascending order. `limit` is not zero.
    fn scan(&self, start: &[u8], limit: usize, on_pair: OnPair<'_>) -> Result<()>;
}
