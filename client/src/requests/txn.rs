//! Parts of transactions.
use bytes::Bytes;
use varve_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, compare,
    request_op,
};

/// A request that can be part of a transaction.
///
/// ```
/// use varve_client::{Operation, created_at, proto::etcdserverpb::TxnRequest, put};
///
/// let unless_it_exists = TxnRequest {
///     compare: vec![created_at("color/sky", 0)],
///     success: vec![put("color/sky", "blue").operation()],
///     ..Default::default()
/// };
/// # assert_eq!(unless_it_exists.success.len(), 1);
/// ```
pub trait Operation {
    /// Wraps the request.
    fn operation(self) -> RequestOp;
}

macro_rules! operations {
    ($($request:ty => $variant:ident;)*) => {
        $(impl Operation for $request {
            fn operation(self) -> RequestOp {
                let request = Some(request_op::Request::$variant(self));
                RequestOp { request }
            }
        })*
    };
}

operations! {
    RangeRequest => RequestRange;
    PutRequest => RequestPut;
    DeleteRangeRequest => RequestDeleteRange;
    TxnRequest => RequestTxn;
}

/// Compares a key's create revision with `revision`. 0 matches a missing key.
pub fn created_at(key: impl Into<Bytes>, revision: i64) -> Compare {
    compare(
        key,
        compare::CompareTarget::Create,
        compare::TargetUnion::CreateRevision(revision),
    )
}

/// Compares a key's mod revision with `revision`. 0 matches a missing key.
pub fn modified_at(key: impl Into<Bytes>, revision: i64) -> Compare {
    compare(
        key,
        compare::CompareTarget::Mod,
        compare::TargetUnion::ModRevision(revision),
    )
}

/// Compares a key's value. A missing key never matches.
pub(crate) fn has_value(key: Bytes, value: Bytes) -> Compare {
    compare(
        key,
        compare::CompareTarget::Value,
        compare::TargetUnion::Value(value),
    )
}

fn compare(
    key: impl Into<Bytes>,
    target: compare::CompareTarget,
    value: compare::TargetUnion,
) -> Compare {
    Compare {
        result: compare::CompareResult::Equal.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(value),
        ..Compare::default()
    }
}
