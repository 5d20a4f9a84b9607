//! Transactions that depend on when a key was created.

use bytes::Bytes;
use varve_machine::apply::txn::FlatTxn;
use varve_machine::apply::{Applied, TxnApplied, quota};
use varve_machine::auth::Identity;
use varve_machine::propose::ValidTxn;
use varve_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use varve_proto::rpc::Status;

use crate::admission::prefix_quota;
use crate::api::kv::unexpected;
use crate::member::core::Core;

/// A key, and the revision that created it; 0 for a key that does not exist. Ordered by age.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) created: i64,
    pub(super) key: Bytes,
}

/// Runs `then` if the key is still the one that was created at that revision, else `otherwise`.
///
/// # Errors
/// As for any transaction of `who`.
pub(super) async fn if_unchanged(
    core: &Core,
    who: &Identity,
    place: &Place,
    then: Request,
    otherwise: Option<Request>,
) -> Result<TxnApplied, Status> {
    let compare = Compare {
        target: CompareTarget::Create.into(),
        key: place.key.clone(),
        target_union: Some(TargetUnion::CreateRevision(place.created)),
        ..Compare::default()
    };
    let op = |request| RequestOp {
        request: Some(request),
    };
    let request = TxnRequest {
        compare: vec![compare],
        success: vec![op(then)],
        failure: otherwise.into_iter().map(op).collect(),
    };
    let request = FlatTxn::from(&request);
    core.check_quota(quota::txn_cost(&request)).await?;
    let request = ValidTxn::new(request, core.config().max_txn_ops)?;
    let covered = core
        .admission()
        .prefixes
        .covered(prefix_quota::puts(&request));
    let reserved = core.reserve_prefixes(covered).await;
    if reserved.is_err() {
        // A user who may not write there learns nothing about the prefix.
        core.access(who).txn(&request)?;
    }
    let _reserved = reserved?;
    match core.process_for(who, &request).await? {
        Applied::Txn(applied) => Ok(request.outcome(applied)),
        other => Err(unexpected(&other)),
    }
}
