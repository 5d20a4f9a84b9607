//! Varve's engines without `Db`: user keys, no revisions, and a `Backend` in front for buffered writes.
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use varve_backend::{Backend, BackendOptions, Bucket, Direction, Engine, Guard, KeyRange, View};

use crate::shared::database::{
    Commit, Database, Fill, Modify, OnPair, OnValue, Query, Reader, Writer,
};

const DATA: Bucket = Bucket::new("data");

pub(crate) fn open(engine: Arc<dyn Engine>) -> Result<Box<dyn Database>> {
    Ok(Box::new(Backend::open(engine, BackendOptions::default())?))
}

fn end(backend: &Backend, guard: Guard<'_>, commit: Commit) -> Result<()> {
    guard.end();
    match commit {
        Commit::Durable => Ok(backend.force_commit()?),
        Commit::Buffered => Ok(()),
    }
}

impl Database for Backend {
    fn write(&self, commit: Commit, fill: Fill<'_>) -> Result<()> {
        let mut guard = self.begin();
        fill(&mut guard)?;
        end(self, guard, commit)
    }

    fn update(&self, commit: Commit, key: &[u8], modify: Modify<'_>) -> Result<()> {
        let mut guard = self.begin();
        let value = modify(guard.get(DATA, key)?.as_deref())?;
        Writer::put(&mut guard, key, &value)?;
        end(self, guard, commit)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.force_commit()?)
    }

    fn read(&self, query: Query<'_>) -> Result<()> {
        query(&self.view())
    }

    fn rewrite(&self) -> Result<()> {
        Ok(self.reclaim().map(drop)?)
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(Backend::close(&self)?)
    }
}

impl Writer for Guard<'_> {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let [key, value] = [key, value].map(Bytes::copy_from_slice);
        Guard::put(self, DATA, key, value);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<()> {
        Guard::delete(self, DATA, Bytes::copy_from_slice(key));
        Ok(())
    }
}

impl Reader for View {
    fn get(&self, key: &[u8], on_value: OnValue<'_>) -> Result<()> {
        let mut found = None;
        self.get_with(DATA, key, &mut |value| found = Some(on_value(Some(value))))?;
        found.unwrap_or_else(|| on_value(None))
    }

    fn scan(&self, start: &[u8], limit: usize, on_pair: OnPair<'_>) -> Result<()> {
        let range = KeyRange {
            start: Bytes::copy_from_slice(start),
            end: None,
        };
        let (mut outcome, mut left) = (Ok(()), limit);
        self.visit(DATA, &range, Direction::Forward, &mut |key, value| {
            (outcome, left) = (on_pair(key, value), left - 1);
            outcome.is_ok() && left > 0
        })?;
        outcome
    }
}
