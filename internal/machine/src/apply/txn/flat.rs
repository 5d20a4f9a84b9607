//! A transaction and all that are nested in it, side by side.
//!
//! A client may nest transactions as deep as `--max-txn-ops` allows, and an etcd may write deeper ones
//! into the log. So nothing that reads, checks, runs or drops a transaction calls itself: depth costs
//! memory in proportion to the request, never stack.
//!
//! # Invariants
//!
//! 1. A transaction stands before those nested in it.
//! 2. Every comparison has a known result and target.
use bytes::Bytes;
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use varve_proto::prost::{self, Message};
use varve_proto::wire::{self, Shape};

use crate::apply::mistyped::Mistyped;

/// The whole of a `TxnRequest`.
#[derive(Clone, Debug, PartialEq)]
pub struct FlatTxn {
    levels: Vec<Level>,
}

/// One transaction: its comparisons and its two branches.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Level {
    pub compare: Vec<Compare>,
    pub success: Vec<Op>,
    pub failure: Vec<Op>,
    /// Whether a comparison was replaced because its result or target was unknown.
    pub(in crate::apply) had_unknown_enum: bool,
}

/// One operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    /// The transaction at this place in [`FlatTxn::levels`].
    Txn(usize),
    /// An operation without a request.
    Nothing,
}

/// The bytes are no transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error(transparent)]
    Field(#[from] varve_proto::Error),
    #[error(transparent)]
    Message(#[from] prost::DecodeError),
}

impl FlatTxn {
    /// Reads an encoded `TxnRequest`; keys and values share its buffer.
    pub fn decode(message: &Bytes) -> Result<Self, Unreadable> {
        Self::decode_with(message, Mistyped::Reject)
    }

    pub(in crate::apply) fn decode_with(
        message: &Bytes,
        mistyped: Mistyped,
    ) -> Result<Self, Unreadable> {
        let mut nested = Vec::new();
        let mut levels = vec![Level::decode(message, message, &mut nested, mistyped)?];
        // The outermost transaction is not in the list, so that most requests need none.
        while let Some(inner) = nested.get(levels.len() - 1).copied() {
            levels.push(Level::decode(message, inner, &mut nested, mistyped)?);
        }
        Ok(Self { levels })
    }

    /// Returns a copy whose success and failure branches end with a nested transaction of these operations, if any.
    pub(crate) fn with_nested(&self, branches: [Vec<Op>; 2]) -> Self {
        let mut levels = self.levels.clone();
        for (is_success, ops) in [true, false]
            .into_iter()
            .zip(branches)
            .filter(|(_, ops)| !ops.is_empty())
        {
            let nested = Op::Txn(levels.len());
            let Level {
                success, failure, ..
            } = &mut levels[0];
            if is_success { success } else { failure }.push(nested);
            levels.push(Level {
                success: ops,
                ..Level::default()
            });
        }
        Self { levels }
    }

    /// A transaction that always runs `op`, which is not a nested one.
    pub fn of(op: Op) -> Self {
        let level = Level {
            success: vec![op],
            ..Level::default()
        };
        Self {
            levels: vec![level],
        }
    }

    /// All transactions but the outermost.
    pub fn nested_mut(&mut self) -> &mut [Level] {
        &mut self.levels[1..]
    }

    /// In the order of [`all_operations`](Self::all_operations).
    pub fn all_operations_mut(&mut self) -> impl Iterator<Item = &mut Op> {
        let levels = self.levels.iter_mut();
        levels.flat_map(|level| level.success.iter_mut().chain(&mut level.failure))
    }

    /// Every transaction, the outermost first.
    pub fn levels(&self) -> &[Level] {
        &self.levels
    }

    /// The outermost one's operations, of both branches.
    pub fn operations(&self) -> impl Iterator<Item = &Op> {
        let outermost = self.levels.first();
        outermost
            .into_iter()
            .flat_map(|level| level.success.iter().chain(&level.failure))
    }

    /// The operations of all transactions and branches.
    pub fn all_operations(&self) -> impl Iterator<Item = &Op> {
        let levels = self.levels.iter();
        levels.flat_map(|level| level.success.iter().chain(&level.failure))
    }
}

impl From<&TxnRequest> for FlatTxn {
    fn from(request: &TxnRequest) -> Self {
        Self::decode(&request.encode_to_vec().into()).expect("an encoded transaction is one")
    }
}

impl Level {
    /// The operations that run if the comparisons hold, or if they do not.
    pub(crate) fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded {
            &self.success
        } else {
            &self.failure
        }
    }

    /// Reads one transaction, which is a part of `whole`; the bytes of those in it go to `nested`.
    fn decode<'a>(
        whole: &Bytes,
        message: &'a [u8],
        nested: &mut Vec<&'a [u8]>,
        mistyped: Mistyped,
    ) -> Result<Self, Unreadable> {
        let mut level = Self::default();
        for field in mistyped.message_fields(message) {
            let field = field?;
            let branch = match field.number {
                1 => {
                    let compare: Compare = leaf(whole, field.bytes()?, mistyped)?;
                    level.had_unknown_enum |= CompareResult::try_from(compare.result).is_err()
                        || CompareTarget::try_from(compare.target).is_err();
                    level.compare.push(with_known_enums(compare));
                    continue;
                }
                2 => &mut level.success,
                3 => &mut level.failure,
                _ => continue,
            };
            branch.push(Op::decode(whole, field.bytes()?, nested, mistyped)?);
        }
        Ok(level)
    }
}

impl Op {
    fn decode<'a>(
        whole: &Bytes,
        message: &'a [u8],
        nested: &mut Vec<&'a [u8]>,
        mistyped: Mistyped,
    ) -> Result<Self, Unreadable> {
        let mut op = Self::Nothing;
        // Of several requests in one operation the last counts.
        for field in mistyped.message_fields(message) {
            let field = field?;
            op = match field.number {
                1 => Self::Range(leaf(whole, field.bytes()?, mistyped)?),
                2 => {
                    let put = whole.slice_ref(field.bytes()?);
                    Self::Put(
                        wire::put_request(&put).map_or_else(|| leaf(&put, &put, mistyped), Ok)?,
                    )
                }
                3 => Self::DeleteRange(leaf(whole, field.bytes()?, mistyped)?),
                4 => {
                    nested.push(field.bytes()?);
                    Self::Txn(nested.len())
                }
                _ => continue,
            };
        }
        Ok(op)
    }
}

/// A message that holds no others.
fn leaf<M: Message + Default>(
    whole: &Bytes,
    message: &[u8],
    mistyped: Mistyped,
) -> Result<M, Unreadable> {
    Ok(mistyped.decode(&whole.slice_ref(message), &Shape::PLAIN)?)
}

/// Replaces a comparison that has an unknown result or target with an equivalent one on the key's version.
///
/// In etcd, an unknown target compares as equal. An unknown result holds, except for the value of a missing key.
fn with_known_enums(compare: Compare) -> Compare {
    let (result, version) = match (
        CompareResult::try_from(compare.result),
        CompareTarget::try_from(compare.target),
    ) {
        (Ok(_), Ok(_)) => return compare,
        (Err(_), Ok(CompareTarget::Value)) => (CompareResult::Greater, 0),
        (Err(_) | Ok(CompareResult::Equal), _) => (CompareResult::Greater, -1),
        (Ok(_), Err(_)) => (CompareResult::Less, 0),
    };
    Compare {
        result: result.into(),
        target: CompareTarget::Version.into(),
        target_union: Some(TargetUnion::Version(version)),
        ..compare
    }
}

#[cfg(test)]
pub(super) mod tests;
