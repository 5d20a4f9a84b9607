//! What etcd's service layer refuses before anything is proposed or read.
//!
//! Pure functions over requests, called by the handlers after the quota check and before the
//! overload check.
//!
//! # Invariants
//!
//! 1. A transaction nested to any depth costs time that grows with the number of its operations
//!    times their depth, never with the number of pairs, and no stack.
//!
//! # Not here
//!
//! What depends on state: revisions, leases, permissions. What is repaired rather than refused, such
//! as a watch without a key.

mod overlap;

use varve_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use varve_proto::rpc::{Code, RpcError, Status};

use crate::apply::txn::{FlatTxn, Level, Op};

/// A Range needs a key and an order that exists.
pub fn range(request: &RangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(RpcError::EmptyKey);
    }
    let known = SortOrder::try_from(request.sort_order).is_ok()
        && SortTarget::try_from(request.sort_target).is_ok();
    if known {
        Ok(())
    } else {
        Err(RpcError::InvalidSortOption)
    }
}

/// A `RangeStream` can neither sort nor filter.
pub fn range_stream(request: &RangeRequest) -> Result<(), Status> {
    range(request)?;
    let unsupported = |text: &'static str| Err(Status::new(Code::Unimplemented, text));
    if !is_natural_order(request) {
        return unsupported("RangeStream does not support custom sort orders");
    }
    if has_revision_bounds(request) {
        return unsupported("RangeStream does not support revision filters");
    }
    Ok(())
}

/// Whether the keys' own order is the one asked for.
///
/// A target other than the key without an order counts as natural here, though it sorts the answer.
fn is_natural_order(request: &RangeRequest) -> bool {
    let (order, target) = (request.sort_order, request.sort_target);
    order == SortOrder::None as i32
        || (target == SortTarget::Key as i32 && order == SortOrder::Ascend as i32)
}

/// Whether any of the four filters is set.
const fn has_revision_bounds(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// A Put needs a key, and may not give what it wants kept.
pub const fn put(request: &PutRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        return Err(RpcError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(RpcError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(RpcError::LeaseProvided);
    }
    Ok(())
}

/// A `DeleteRange` needs a key.
pub const fn delete_range(request: &DeleteRangeRequest) -> Result<(), RpcError> {
    if request.key.is_empty() {
        Err(RpcError::EmptyKey)
    } else {
        Ok(())
    }
}

/// A transaction stays within `max_ops`, its operations pass their own checks, and no branch writes
/// a key twice.
pub(super) fn txn(request: &FlatTxn, max_ops: usize) -> Result<(), RpcError> {
    // The limit first: it bounds the work of the second check.
    txn_ops(request, max_ops)?;
    overlap::check(request)?;
    kept_keys_survive(request)
}

/// Rejects a put with `ignore_value` or `ignore_lease` that can run after its key was deleted. It would fail after the
/// first write, and etcd would panic. Only a delete without an upper bound gets past the overlap check.
fn kept_keys_survive(request: &FlatTxn) -> Result<(), RpcError> {
    let is_unbounded = |delete: &DeleteRangeRequest| delete.range_end[..] == [0];
    if !request
        .all_operations()
        .any(|op| matches!(op, Op::DeleteRange(delete) if is_unbounded(delete)))
    {
        return Ok(());
    }
    // For each level, the lowest key that it may delete from, and the highest key that it may need.
    let mut bounds = vec![(None, None); request.levels().len()];
    for (index, level) in request.levels().iter().enumerate().rev() {
        let (mut lowest, mut highest) = (None, None);
        for branch in [&level.success, &level.failure] {
            let mut deleted_from = None;
            for op in branch {
                let (deletes, needs) = match op {
                    Op::DeleteRange(delete) if is_unbounded(delete) => (Some(&delete.key), None),
                    Op::Put(put) if put.ignore_value || put.ignore_lease => (None, Some(&put.key)),
                    Op::Txn(inner) => bounds[*inner],
                    _ => continue,
                };
                if deleted_from.is_some() && deleted_from <= needs {
                    return Err(RpcError::KeyNotFound);
                }
                deleted_from = deleted_from.into_iter().chain(deletes).min();
                highest = highest.max(needs);
            }
            lowest = lowest.into_iter().chain(deleted_from).min();
        }
        bounds[index] = (lowest, highest);
    }
    Ok(())
}

/// Checks the operations in their order, so that the first that is wrong decides the answer.
fn txn_ops(request: &FlatTxn, max_ops: usize) -> Result<(), RpcError> {
    let enter = |level: usize, max_ops| {
        let level = &request.levels()[level];
        let left = txn_size(level, max_ops)?;
        Ok((level.success.iter().chain(&level.failure), left))
    };
    let mut open = vec![enter(0, max_ops)?];
    while let Some((ops, left)) = open.last_mut() {
        match ops.next() {
            None => drop(open.pop()),
            Some(Op::Range(request)) => range(request)?,
            Some(Op::Put(request)) => put(request)?,
            Some(Op::DeleteRange(request)) => delete_range(request)?,
            Some(Op::Txn(inner)) => {
                let inner = enter(*inner, *left)?;
                open.push(inner);
            }
            Some(Op::Nothing) => return Err(RpcError::KeyNotFound),
        }
    }
    Ok(())
}

/// The longest of the three lists counts against the limit; returns what is left, a nested one's limit.
fn txn_size(level: &Level, max_ops: usize) -> Result<usize, RpcError> {
    let count = level
        .compare
        .len()
        .max(level.success.len())
        .max(level.failure.len());
    let left = max_ops.checked_sub(count).ok_or(RpcError::TooManyOps)?;
    if level.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(RpcError::EmptyKey);
    }
    Ok(left)
}

#[cfg(test)]
mod tests;
