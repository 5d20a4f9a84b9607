//! Evaluates the writes of a request without running them.
use varve_machine::StartError;
use varve_machine::apply::ApplyError;
use varve_machine::apply::entry::Request;
use varve_machine::apply::txn::{self, Reader};
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_mvcc::store::{Comparison, RangeOptions, RangeResult, ReadView};
use varve_proto::etcdserverpb::DeleteRangeRequest;

use super::error::Error;

/// A put or a deletion as the equivalent transaction.
pub(super) fn as_txn(request: &Request) -> Option<FlatTxn> {
    Some(match request {
        Request::Put(put) => FlatTxn::of(Op::Put(put.clone())),
        Request::Txn(txn) => txn.clone(),
        Request::Other(other) => FlatTxn::of(Op::DeleteRange(other.delete_range.clone()?)),
    })
}

pub(super) fn revoked_lease(request: &Request) -> Option<i64> {
    match request {
        Request::Other(other) => other.lease_revoke.as_ref().map(|revoke| revoke.id),
        _ => None,
    }
}

pub(super) fn deletes(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    match &delete.range_end[..] {
        [] => key == delete.key,
        end => key >= &delete.key[..] && (end == [0] || key < end),
    }
}

/// Removes the options of puts that need a permission of their own.
pub(super) fn strip_put_options(txn: &mut FlatTxn, prev_kv: bool) {
    for op in txn.all_operations_mut() {
        if let Op::Put(put) = op {
            put.lease = 0;
            put.prev_kv &= !prev_kv;
        }
    }
}

/// Removes the ranges that are not nested, and returns whether there were any.
pub(super) fn strip_ranges(txn: &mut FlatTxn) -> bool {
    let count = txn.operations().count();
    let ranges = txn.all_operations_mut().take(count);
    let ranges = ranges.filter(|op| matches!(op, Op::Range(_)));
    ranges.map(|op| *op = Op::Nothing).count() > 0
}

/// A store as it was at an uncompacted revision.
pub(super) struct At<'a> {
    pub(super) view: &'a ReadView,
    pub(super) revision: i64,
}

/// The path that a transaction takes.
pub(super) struct Chosen {
    pub(super) branches: Vec<bool>,
    pub(super) operations: Vec<Op>,
    /// Whether it changes keys, unless it is rejected.
    pub(super) writes: bool,
}

impl At<'_> {
    pub(super) fn choose(&self, request: &FlatTxn) -> Result<Chosen, Error> {
        let (branches, operations) = txn::chosen(self, request).map_err(|error| match error {
            ApplyError::Refused(error) => StartError::Other(error.text().to_owned()),
            ApplyError::Broken(error) => StartError::Other(error.to_string()),
        })?;
        let mut writes = operations.iter().any(|op| matches!(op, Op::Put(_)));
        for op in &operations {
            if let (false, Op::DeleteRange(delete)) = (writes, op) {
                let any = RangeOptions {
                    key: delete.key.clone(),
                    end: delete.range_end.clone(),
                    limit: 1,
                    skip_count: true,
                    keys_only: true,
                    ..RangeOptions::default()
                };
                writes = !self.range(&any)?.kvs.is_empty();
            }
        }
        Ok(Chosen {
            branches,
            operations,
            writes,
        })
    }
}

impl Reader for At<'_> {
    fn range(&self, options: &RangeOptions) -> varve_mvcc::Result<RangeResult> {
        self.view.range(&options.clone().at(self.revision))
    }

    fn compare(&self, _: &[u8], _: &[u8], _: &Comparison) -> Option<bool> {
        None
    }

    fn revision(&self) -> i64 {
        self.revision
    }

    fn compact_revision(&self) -> i64 {
        self.view.compact_revision()
    }
}
