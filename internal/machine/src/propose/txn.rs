//! Validates and encodes a transaction, without recursion.
use std::ops::Deref;

use bytes::BytesMut;
use varve_proto::etcdserverpb::{Compare, RangeRequest};
use varve_proto::prost::Message as _;
use varve_proto::prost::encoding::message;
use varve_proto::rpc::RpcError;
use varve_proto::wire::{len_delimited_size, put_len_delimited_head};

use super::context::{Context, Rejection};
use super::requests::{Proposable, Sealed};
use super::validate;
use crate::apply::TxnApplied;
use crate::apply::request::RequestKind;
use crate::apply::txn::{FlatTxn, Op};
use crate::auth::Identity;

/// etcd 3.7 decodes 10,000 nested messages. The entry and the innermost request are two, and each level adds two.
const MAX_DEPTH: usize = 4999;

/// A transaction that passed etcd's request checks.
#[derive(Debug)]
pub struct ValidTxn {
    txn: FlatTxn,
    /// The transaction to log, if it has [revision checks](revision_checks).
    checked: Option<FlatTxn>,
    /// The encoded size of each logged level.
    sizes: Vec<usize>,
}

impl ValidTxn {
    pub fn new(txn: FlatTxn, max_ops: usize) -> Result<Self, RpcError> {
        validate::txn(&txn, max_ops)?;
        if txn.levels().len() > MAX_DEPTH && depth(&txn) > MAX_DEPTH {
            return Err(RpcError::TooManyOps);
        }
        let checks = [true, false].map(|branch| revision_checks(&txn, branch));
        let checked = checks
            .iter()
            .any(|ops| !ops.is_empty())
            .then(|| txn.with_nested(checks));
        let sizes = level_sizes(checked.as_ref().unwrap_or(&txn));
        Ok(Self {
            txn,
            checked,
            sizes,
        })
    }

    /// Turns the outcome of the logged transaction into that of the client's.
    pub fn outcome(&self, mut applied: TxnApplied) -> TxnApplied {
        let checks = revision_checks(self, applied.succeeded).len();
        if checks > 0 {
            applied
                .responses
                .truncate(applied.responses.len() - checks - 1);
        }
        applied
    }

    /// Writes a level's comparisons, and returns its operations with their field numbers.
    fn enter<'a>(
        &'a self,
        index: usize,
        out: &mut BytesMut,
    ) -> impl Iterator<Item = (u32, &'a Op)> + use<'a> {
        let level = &self.checked.as_ref().unwrap_or(self).levels()[index];
        message::encode_repeated(1, &level.compare, out);
        let success = level.success.iter().map(|op| (2, op));
        success.chain(level.failure.iter().map(|op| (3, op)))
    }
}

impl Deref for ValidTxn {
    type Target = FlatTxn;

    fn deref(&self) -> &FlatTxn {
        &self.txn
    }
}

impl Sealed for ValidTxn {}

impl Proposable for ValidTxn {
    fn kind(&self) -> RequestKind {
        RequestKind::Txn
    }

    /// Older patch releases overlook nested operations in their space and permission checks.
    fn check(&self, who: &Identity, context: &Context<'_>) -> Result<(), Rejection> {
        context.check_access(who, |access| access.txn(self))
    }

    fn needs_space(&self) -> bool {
        self.all_operations().any(|op| matches!(op, Op::Put(_)))
    }

    fn size(&self) -> usize {
        self.sizes[0]
    }

    fn added_size(&self) -> usize {
        self.checked
            .as_ref()
            .map_or(0, |_| self.size() - level_sizes(&self.txn)[0])
    }

    fn write(&self, out: &mut BytesMut) {
        let (mut ops, mut outer) = (self.enter(0, out), Vec::new());
        loop {
            let Some((field, op)) = ops.next() else {
                let Some(rest) = outer.pop() else { return };
                ops = rest;
                continue;
            };
            let size = request_size(op, &self.sizes);
            put_len_delimited_head(out, field, len_delimited_size(1, size));
            match op {
                Op::Range(range) => message::encode(1, range, out),
                Op::Put(put) => {
                    put_len_delimited_head(out, 2, size);
                    put.write(out);
                }
                Op::DeleteRange(delete) => message::encode(3, delete, out),
                Op::Txn(inner) => {
                    put_len_delimited_head(out, 4, size);
                    outer.push(std::mem::replace(&mut ops, self.enter(*inner, out)));
                }
                Op::Nothing => unreachable!("validation rejects an empty operation"),
            }
        }
    }
}

/// Cheap ranges that fail if and only if one of a branch's own ranges has a compacted or future revision.
///
/// Before 3.7, etcd drops the outermost ranges from another member's transaction, and so applies the writes of one that
/// such a range fails. It keeps nested ranges, so these are logged in a nested transaction at the end of the branch.
fn revision_checks(txn: &FlatTxn, succeeded: bool) -> Vec<Op> {
    let ranges = txn.levels()[0]
        .branch(succeeded)
        .iter()
        .filter_map(|op| match op {
            Op::Range(range) if range.revision != 0 => Some(range),
            _ => None,
        });
    let oldest = ranges.clone().min_by_key(|range| range.revision);
    let newest = ranges.max_by_key(|range| range.revision);
    let check = |range: &RangeRequest| {
        Op::Range(RangeRequest {
            key: range.key.clone(),
            revision: range.revision,
            count_only: true,
            ..RangeRequest::default()
        })
    };
    let mut checks: Vec<_> = oldest.into_iter().chain(newest).map(check).collect();
    checks.dedup();
    checks
}

fn level_sizes(txn: &FlatTxn) -> Vec<usize> {
    let mut sizes = vec![0; txn.levels().len()];
    // All field numbers here take one byte.
    let framed = |size| len_delimited_size(1, size);
    for (index, level) in txn.levels().iter().enumerate().rev() {
        let compares = level.compare.iter().map(Compare::encoded_len);
        let ops = level.success.iter().chain(&level.failure);
        let ops = ops.map(|op| framed(request_size(op, &sizes)));
        sizes[index] = compares.chain(ops).map(framed).sum();
    }
    sizes
}

fn request_size(op: &Op, sizes: &[usize]) -> usize {
    match op {
        Op::Range(range) => range.encoded_len(),
        Op::Put(put) => put.encoded_len(),
        Op::DeleteRange(delete) => delete.encoded_len(),
        Op::Txn(inner) => sizes[*inner],
        Op::Nothing => 0,
    }
}

fn depth(txn: &FlatTxn) -> usize {
    let mut depths = vec![1; txn.levels().len()];
    for (index, level) in txn.levels().iter().enumerate() {
        for op in level.success.iter().chain(&level.failure) {
            if let Op::Txn(inner) = op {
                depths[*inner] = depths[index] + 1;
            }
        }
    }
    depths.into_iter().max().unwrap_or(0)
}
