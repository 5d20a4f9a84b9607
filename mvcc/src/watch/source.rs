//! Where a catch-up step reads changes from.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Direction, KeyRange};

use super::event::Change;
use super::route::RowList;
use crate::error::{Error, Result};
use crate::read::ReadView;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;

/// Listed rows that are requested from the backend at once.
const ROWS_AT_ONCE: usize = 32;

/// Receives changes in order, until it breaks.
type Reader<'a> = dyn FnMut(&Change) -> Result<ControlFlow<()>> + 'a;

pub(super) enum Source {
    /// Consecutive transactions from memory, up to revision `last`.
    Recent {
        transactions: Vec<Arc<[Change]>>,
        last: i64,
    },
    /// All rows of the backend up to revision `last`.
    Scan { last: i64 },
    /// The rows that the index listed.
    Listed(Arc<RowList>),
}

impl Source {
    /// The last revision that it covers.
    pub(super) fn last(&self) -> i64 {
        match self {
            Self::Recent { last, .. } | Self::Scan { last } => *last,
            Self::Listed(list) => list.last,
        }
    }

    /// Calls `f` with the changes at and after `from`.
    pub(super) fn read(&self, view: &ReadView, from: Revision, f: &mut Reader<'_>) -> Result<()> {
        match self {
            Self::Recent { transactions, .. } => {
                for changes in transactions {
                    let start = changes.partition_point(|change| change.row.revision < from);
                    for change in &changes[start..] {
                        if f(change)?.is_break() {
                            return Ok(());
                        }
                    }
                }
                Ok(())
            }
            Self::Scan { last } => scan(view, from, *last, f),
            Self::Listed(list) => {
                let start = list.rows.partition_point(|row| row.revision < from);
                load(view, &list.rows[start..], f)
            }
        }
    }
}

fn scan(view: &ReadView, from: Revision, last: i64, f: &mut Reader<'_>) -> Result<()> {
    if from.main > last {
        return Ok(());
    }
    let end = last.checked_add(1);
    let range = KeyRange {
        start: RowKey::put(from).encode(),
        end: end.map(|end| RowKey::put(Revision::new(end, 0)).encode()),
    };
    let mut rows = view.view.scan(KEY, &range, Direction::Forward)?;
    while let Some((key, stored)) = rows.next()? {
        if f(&change(RowKey::decode(&key)?, stored)?)?.is_break() {
            break;
        }
    }
    Ok(())
}

fn load(view: &ReadView, rows: &[RowKey], f: &mut Reader<'_>) -> Result<()> {
    for rows in rows.chunks(ROWS_AT_ONCE) {
        let keys: Vec<_> = rows.iter().map(|row| row.to_array()).collect();
        for (row, stored) in rows.iter().zip(view.view.get_many(KEY, &keys)?) {
            let revision = row.revision;
            let Some(stored) = stored else {
                // A compaction deletes the rows of its own revision that the same transaction overwrote.
                if revision.main <= view.compact_revision() {
                    continue;
                }
                return Err(Error::MissingRow { revision });
            };
            if f(&change(*row, stored)?)?.is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn change(row: RowKey, stored: Bytes) -> Result<Change> {
    let key = stored.slice(Record::of_row(row, &stored)?.key);
    Ok(Change {
        row,
        key,
        stored,
        replaced: None,
    })
}
