//! The stored rows that a write request reads, so that they can be loaded before the serial stage needs them.
//!
//! The member that proposes a request loads them first, which delays only that request. The others skip the reads that
//! only a response needs, and load the first row of each entry in a group at once.
use bytes::Bytes;
use varve_mvcc::{RangeOptions, Store};
use varve_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest};

use super::convert::{range_options, single_key};
use super::entry::Request;
use super::txn::{FlatTxn, Op, chosen};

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

/// The rows that a transaction may read.
///
/// This leaves out the get that follows a failed comparison of a modification revision. Each of Kubernetes' updates has
/// one, and it runs only after a conflicting write, which is usually still cached.
pub fn of_txn(txn: &FlatTxn) -> Vec<RangeOptions> {
    let mut ranges = Vec::new();
    for level in txn.levels() {
        let is_guarded_update = matches!(
            (&level.compare[..], &level.failure[..]),
            ([Compare { key, target_union: Some(TargetUnion::ModRevision(1..)), .. }], [Op::Range(get)])
                if get.key == key && get.range_end.is_empty()
        );
        let failure = level.failure.iter().filter(|_| !is_guarded_update);
        ranges.extend(level.compare.iter().filter_map(of_compare));
        ranges.extend(level.success.iter().chain(failure).filter_map(of_op));
    }
    ranges
}

/// Loads the rows that a transaction would read if it ran now. It reports any error when it does run.
pub fn load(store: &Store, txn: &FlatTxn) {
    if let Ok((_, operations)) = chosen(&store.read(), txn) {
        store.prefetch(&operations.iter().filter_map(of_op).collect::<Vec<_>>());
    }
}

/// The first row of a comparison, at which it may stop.
pub(super) fn of_compare(compare: &Compare) -> Option<RangeOptions> {
    let needs_row = matches!(
        compare.target(),
        CompareTarget::Value | CompareTarget::Lease
    );
    needs_row.then(|| range(&compare.key, &compare.range_end, 1))
}

pub(super) fn of_op(op: &Op) -> Option<RangeOptions> {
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

impl Request {
    /// The first row that decides the request's effect. Whether it needs later ones depends on the entries before it.
    pub(super) fn first_read(&self) -> Option<RangeOptions> {
        match self {
            Self::Put(put) => of_put(put).filter(|_| put.ignore_value || put.ignore_lease),
            Self::Txn(txn) => of_compare(txn.levels().first()?.compare.first()?),
            Self::Other(_) => None,
        }
    }
}
