//! redb with default settings: `Durability::Immediate` for durable writes and `Durability::None` for buffered ones.

use std::path::Path;

use redb::{Database, Durability, ReadableDatabase, ReadableTable, Table, TableDefinition};

use crate::contender::{Contender, Key, MISSING, Result, checksum};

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
    fn put(&self, key: &Key, value: &[u8], durable: bool) -> Result<()> {
        self.write(durable, |table| {
            Ok(table.insert(&key[..], value).map(drop)?)
        })
    }

    fn put_many(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        self.write(true, |table| {
            for key in keys {
                table.insert(&key[..], value)?;
            }
            Ok(())
        })
    }

    fn swap(&self, a: &Key, b: &Key) -> Result<()> {
        self.write(false, |table| {
            let first = table.get(&a[..])?.ok_or(MISSING)?.value().to_vec();
            let second = table.get(&b[..])?.ok_or(MISSING)?.value().to_vec();
            table.insert(&a[..], &second[..])?;
            table.insert(&b[..], &first[..])?;
            Ok(())
        })
    }

    fn flush(&self) -> Result<()> {
        self.write(true, |_| Ok(()))
    }

    fn get(&self, key: &Key) -> Result<u64> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        Ok(checksum(table.get(&key[..])?.ok_or(MISSING)?.value()))
    }

    fn scan(&self, start: &Key, end: &Key) -> Result<u64> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        let mut pairs = table.range(&start[..]..&end[..])?;
        pairs.try_fold(0, |sum, pair| Ok(sum + checksum(pair?.1.value())))
    }
}
