//! The stored rows that each comparison and operation reads. The others need only the index.
use bytes::Bytes;
use varve_mvcc::store::RangeOptions;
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

/// Whether a comparison may read the disk or visit many keys, so that readers must not wait for it.
pub(crate) fn is_slow_compare(compare: &Compare) -> bool {
    !compare.range_end.is_empty() || of_compare(compare).is_some()
}

/// Like [`is_slow_compare`], for an operation.
pub(super) fn is_slow_op(op: &Op) -> bool {
    let has_range = match op {
        Op::Range(range) => !range.range_end.is_empty(),
        Op::DeleteRange(delete) => !delete.range_end.is_empty(),
        Op::Put(_) | Op::Txn(_) | Op::Nothing => false,
    };
    has_range || of_op(op).is_some()
}

#[cfg(test)]
mod tests {
    use varve_proto::etcdserverpb::RangeRequest;

    use super::*;

    #[test]
    fn a_range_of_keys_is_slow_even_if_it_reads_no_rows() {
        for (end, is_slow) in [("", false), ("z", true)] {
            let count = RangeRequest {
                range_end: end.into(),
                count_only: true,
                ..RangeRequest::default()
            };
            let delete = DeleteRangeRequest {
                range_end: end.into(),
                ..DeleteRangeRequest::default()
            };
            let compare = Compare {
                range_end: end.into(),
                ..Compare::default()
            };
            assert_eq!(is_slow_op(&Op::Range(count)), is_slow);
            assert_eq!(is_slow_op(&Op::DeleteRange(delete)), is_slow);
            assert_eq!(is_slow_compare(&compare), is_slow);
        }
    }
}
