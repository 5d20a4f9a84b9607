//! Loads stored rows as copies, which the application can keep indefinitely. A reference into an engine's memory map would
//! block the reuse of disk space, and keep the database locked after it is closed.

use bytes::Bytes;
use varve_backend::View;

use super::shared::Reader;
use crate::error::{Error, Result};
use crate::pair::Pair;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;

/// Passes the row of a put and its fields to `read`.
fn with_row<T>(view: &View, revision: Revision, read: impl Fn(&[u8], Record) -> T) -> Result<T> {
    let key = RowKey::put(revision);
    let mut result = None;
    view.get_with(KEY, key.to_array().as_ref(), &mut |row| {
        result = Some(Record::of_row(key, row).map(|record| read(row, record)));
    })?;
    Error::heard(view, result.unwrap_or(Err(Error::MissingRow { revision })))
}

pub(super) fn load(view: &View, revision: Revision) -> Result<Pair> {
    with_row(view, revision, |row, _| {
        Pair::decode(&Bytes::copy_from_slice(row))
    })?
}

impl Reader {
    fn find(&self, key: &[u8]) -> Option<Revision> {
        let found = self.view.published.index.get(key, self.revision);
        found
            .filter(|_| !key.is_empty())
            .map(|found| found.revision)
    }

    pub(super) fn hides(&self, lease: i64) -> bool {
        self.overdue
            .as_ref()
            .is_some_and(|overdue| overdue.contains(lease))
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = |row: &[u8], record: Record| {
            (!self.hides(record.lease)).then(|| Bytes::copy_from_slice(&row[record.value]))
        };
        self.find(key).map_or(Ok(None), |revision| {
            with_row(&self.view.view, revision, value)
        })
    }

    pub(super) fn get_pair(&self, key: &[u8]) -> Result<Option<Pair>> {
        let pair = self
            .find(key)
            .map(|revision| load(&self.view.view, revision));
        Ok(pair.transpose()?.filter(|pair| !self.hides(pair.lease)))
    }

    pub(super) fn contains_key(&self, key: &[u8]) -> Result<bool> {
        match self.find(key) {
            Some(revision) if self.overdue.is_some() => {
                with_row(&self.view.view, revision, |_, record| {
                    !self.hides(record.lease)
                })
            }
            found => Ok(found.is_some()),
        }
    }
}
