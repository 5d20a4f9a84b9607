//! What a request may cost in space. Source: etcd `server/storage/quota.go`.
use varve_backend::Sizes;
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::PutRequest;

use super::txn::{FlatTxn, Op};
use crate::engine_kind::EngineKind;

/// Bytes that a key costs beside its own and its value's.
const KV_OVERHEAD: u64 = 256;
/// Bytes that a lease costs.
pub const LEASE_COST: u64 = 64;

/// The sizes that a member reports, and compares with its quota.
///
/// The key index is in memory and uncompressed, so a database counts as at least that large. A B+tree always is.
pub fn database_sizes(engine: EngineKind, store: &Store) -> Sizes {
    let sizes = store.backend().sizes();
    if engine == EngineKind::Btree {
        return sizes;
    }
    let index_bytes = store.index_size_bytes();
    Sizes {
        total_bytes: sizes.total_bytes.max(index_bytes),
        in_use_bytes: sizes.in_use_bytes.max(index_bytes),
        ..sizes
    }
}

/// Bytes that count against the quota. What is free in a B+tree's file stays in it, and etcd counts it; files of the other
/// engine go away once little in them lives.
pub fn counted_bytes(engine: EngineKind, sizes: Sizes) -> u64 {
    match engine {
        EngineKind::Btree => sizes.total_bytes,
        EngineKind::Lsm | EngineKind::Custom => sizes.in_use_bytes,
    }
}

/// Bytes a put may add.
pub fn put_cost(put: &PutRequest) -> u64 {
    KV_OVERHEAD + put.key.len() as u64 + put.value.len() as u64
}

/// Bytes a transaction may add: those of its costlier branch.
pub fn txn_cost(txn: &FlatTxn) -> u64 {
    let count = txn.levels().len();
    // By place from the end: those that are nested in a transaction stand behind it.
    let mut costs: Vec<u64> = Vec::with_capacity(count);
    for level in txn.levels().iter().rev() {
        let branch = |ops: &[Op]| -> u64 {
            let cost = |op: &Op| match op {
                Op::Put(put) => put_cost(put),
                Op::Txn(place) => costs[count - 1 - place],
                _ => 0,
            };
            ops.iter().map(cost).sum()
        };
        let cost = branch(&level.success).max(branch(&level.failure));
        costs.push(cost);
    }
    costs.pop().unwrap_or(0)
}

#[cfg(test)]
mod tests;
