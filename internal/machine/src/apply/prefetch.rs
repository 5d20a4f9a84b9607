//! The stored rows that a write request reads, so that they can be loaded before the serial stage needs them.
//!
//! The member that proposes a request loads them first, which delays only that request. The others skip the reads that
//! only a response needs, and load the first row of each entry in a group at once.
use varve_mvcc::{RangeOptions, Store};
use varve_proto::etcdserverpb::Compare;
use varve_proto::etcdserverpb::compare::TargetUnion;

use super::entry::Request;
pub use super::txn::rows::of_put;
use super::txn::rows::{of_compare, of_op};
use super::txn::{FlatTxn, Op, chosen};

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
