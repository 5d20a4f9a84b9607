//! redb with default settings: `Durability::Immediate` for durable writes and `Durability::None` for buffered ones.

use std::path::Path;

use redb::{Database, Durability, ReadableDatabase, ReadableTable, Table, TableDefinition};

use crate::contender::{Contender, Key, Result, Value, checksum, incremented};

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("data");

struct Redb(Database);

pub fn open(dir: &Path) -> Result<Box<dyn Contender>> {
    Ok(Box::new(Redb(Database::create(dir.join("db"))?)))
}

impl Redb {
    fn write(
        &self,
        durable: bool,
        f: impl FnOnce(&mut Table<'_, &'static [u8], &'static [u8]>) -> Result<()>,
    ) -> Result<()> {
        let mut tx = self.0.begin_write()?;
        tx.set_durability(if durable {
            Durability::Immediate
        } else {
            Durability::None
        })?;
        f(&mut tx.open_table(TABLE)?)?;
        Ok(tx.commit()?)
    }
}

impl Contender for Redb {
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()> {
        self.write(durable, |table| {
            for (key, value) in pairs {
                table.insert(&key[..], &value[..])?;
            }
            Ok(())
        })
    }

    fn increment(&self, key: &Key) -> Result<()> {
        self.write(true, |table| {
            let value = incremented(table.get(&key[..])?.as_ref().map(|value| value.value()))?;
            Ok(table.insert(&key[..], &value[..]).map(drop)?)
        })
    }

    fn flush(&self) -> Result<()> {
        self.write(true, |_| Ok(()))
    }

    fn get(&self, key: &Key) -> Result<u64> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        Ok(table
            .get(&key[..])?
            .map_or(0, |value| checksum(value.value())))
    }

    fn scan(&self, start: &Key, limit: usize) -> Result<u64> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        let mut pairs = table.range(&start[..]..)?.take(limit);
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(pair?.1.value())))
    }
}
