//! The stored rows that a write request reads, so that they can be loaded before the serial stage needs them.
//!
//! The member that proposes a request loads them first, which delays only that request. The others skip the reads that
//! only a response needs, and load the first row of each entry in a group at once.
use varve_mvcc::store::{RangeOptions, Store};

use super::entry::Request;
pub use super::txn::rows::of_put;
use super::txn::rows::{is_slow_compare, of_compare, of_op};
use super::txn::{FlatTxn, chosen};

/// The rows that a transaction may read.
///
/// If the index alone decides its comparisons, these are only the rows that it would read now. Each of Kubernetes'
/// updates has a get that runs only after a conflict.
pub fn of_txn(store: &Store, txn: &FlatTxn) -> Vec<RangeOptions> {
    let compares = || txn.levels().iter().flat_map(|level| &level.compare);
    if txn.all_operations().any(|op| of_op(op).is_some())
        && !compares().any(is_slow_compare)
        && let Ok((_, operations)) = chosen(&store.read_ahead(), txn)
    {
        return operations.iter().filter_map(of_op).collect();
    }
    let operations = txn.all_operations().filter_map(of_op);
    compares()
        .filter_map(of_compare)
        .chain(operations)
        .collect()
}

/// Loads the rows that a transaction would read if it ran now. It reports any error when it does run.
pub fn load(store: &Store, txn: &FlatTxn) {
    if let Ok((_, operations)) = chosen(&store.read_ahead(), txn) {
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
