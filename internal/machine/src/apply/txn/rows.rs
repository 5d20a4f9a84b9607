//! The stored rows that each comparison and operation reads. The others need only the index.
use bytes::Bytes;
use varve_mvcc::RangeOptions;
use varve_proto::etcdserverpb::compare::CompareTarget;
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest};

use super::flat::Op;
use crate::apply::convert::{range_options, single_key};

/// The row that a put reads.
pub fn of_put(put: &PutRequest) -> Option<RangeOptions> {
    (put.prev_kv || put.ignore_value || put.ignore_lease).then(|| single_key(&put.key))
}

/// The rows that a deletion reads.
fn of_delete(delete: &DeleteRangeRequest) -> Option<RangeOptions> {
    delete
        .prev_kv
        .then(|| range(&delete.key, &delete.range_end, 0))
}

/// The first row of a comparison, at which it may stop.
pub(crate) fn of_compare(compare: &Compare) -> Option<RangeOptions> {
    let needs_row = matches!(
        compare.target(),
        CompareTarget::Value | CompareTarget::Lease
    );
    needs_row.then(|| range(&compare.key, &compare.range_end, 1))
}

pub(crate) fn of_op(op: &Op) -> Option<RangeOptions> {
    match op {
        Op::Range(range) => (!range.count_only).then(|| range_options(range)),
        Op::Put(put) => of_put(put),
        Op::DeleteRange(delete) => of_delete(delete),
        Op::Txn(_) | Op::Nothing => None,
    }
}

fn range(key: &Bytes, end: &Bytes, limit: i64) -> RangeOptions {
    RangeOptions {
        end: end.clone(),
        limit,
        skip_count: true,
        ..single_key(key)
    }
}
