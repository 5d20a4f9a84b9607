//! The revision workload on a database that has a shared adapter.
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result};

use crate::shared::database::{Commit, Database, Reader, Tuning};
use crate::store::Revisions;
use crate::workload::{Values, consume, revision};

pub(crate) struct Adapted(Box<dyn Database>);

pub(crate) fn open(
    open: fn(&Path, Tuning) -> Result<Box<dyn Database>>,
    dir: &Path,
) -> Result<Adapted> {
    open(dir, Tuning::default()).map(Adapted)
}

impl Revisions for Adapted {
    fn append(&mut self, mut range: Range<u64>, values: &Values, len: usize) -> Result<()> {
        self.0.write(Commit::Durable, &mut |writer| {
            range.try_for_each(|main| writer.append(&revision(main), &values.of(main, len)))
        })
    }

    fn delete(&mut self, keys: &mut dyn Iterator<Item = u64>) -> Result<()> {
        self.0.write(Commit::Durable, &mut |writer| {
            for main in &mut *keys {
                writer.delete(&revision(main))?;
            }
            Ok(())
        })
    }

    fn get(&mut self, keys: &mut dyn Iterator<Item = u64>, own_snapshot: bool) -> Result<u64> {
        let mut total = 0;
        let mut get = |reader: &dyn Reader, key| {
            reader.get(&revision(key), &mut |value| {
                total += consume(value.with_context(|| format!("no revision {key}"))?);
                Ok(())
            })
        };
        if own_snapshot {
            for key in keys {
                self.0.read(&mut |reader| get(reader, key))?;
            }
        } else {
            self.0.read(&mut |reader| {
                for key in &mut *keys {
                    get(reader, key)?;
                }
                Ok(())
            })?;
        }
        Ok(total)
    }

    fn scan(&mut self, starts: &mut dyn Iterator<Item = u64>, len: u64) -> Result<u64> {
        let (mut total, len) = (0, usize::try_from(len)?);
        self.0.read(&mut |reader| {
            for start in &mut *starts {
                reader.scan(&revision(start), len, &mut |_, value| {
                    total += consume(value);
                    Ok(())
                })?;
            }
            Ok(())
        })?;
        Ok(total)
    }
}
