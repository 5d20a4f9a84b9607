//! KV: Range, Put, DeleteRange, Txn, Compact.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use varve_mvcc::RangeResult;
use varve_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, PutRequest, RangeRequest,
};
use varve_proto::wire;
use varve_rpc::{EncodedMessage, Reply, RequestCtx, RpcError, Status, decode, undecodable};
use varve_state::apply::quota;
use varve_state::apply::request::RequestKind;
use varve_state::apply::{
    Applied, ApplyError, FlatTxn, Op, TxnApplied, eval_read_only, range_options,
};
use varve_state::auth::Identity;

use super::blocking::blocking;
use super::{encode, header, listing, validate};
use crate::member::core::Core;

pub(super) async fn range(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: RangeRequest,
) -> Result<Reply, Status> {
    validate::range(&request)?;
    let began = Instant::now();
    let outcome = read(core, ctx, request).await;
    core.metrics()
        .observe_request("Range", outcome.is_ok(), began.elapsed());
    outcome
}

async fn read(core: &Arc<Core>, ctx: &RequestCtx, request: RangeRequest) -> Result<Reply, Status> {
    let who = may_read(core, ctx, &request).await?;
    let began = Instant::now();
    let outcome = if request.range_end.is_empty() {
        ctx.account.room().await;
        let found = core.store().read().range(&range_options(&request));
        found
            .map(|found| encode::range(&core.header(), found).into())
            .map_err(Status::from)
    } else {
        listing::read(core, ctx, &who, request).await
    };
    was_read(core, &who, began, outcome)
}

/// A range for a caller that needs little of it, as the store has it.
pub(super) async fn find(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: RangeRequest,
) -> Result<RangeResult, Status> {
    validate::range(&request)?;
    let who = may_read(core, ctx, &request).await?;
    let began = Instant::now();
    let store = core.store().clone();
    let found = blocking(move || Ok(store.read().range(&range_options(&request))?)).await;
    was_read(core, &who, began, found)
}

/// What must hold before a valid range is read, and for whom it is read.
async fn may_read(
    core: &Core,
    ctx: &RequestCtx,
    request: &RangeRequest,
) -> Result<Identity, Status> {
    if !request.serializable {
        if core.raft_status().is_learner {
            return Err(RpcError::NotSupportedForLearner.into());
        }
        core.linearizable_read().await?;
    }
    let who = core.identify(ctx).await?;
    core.auth()
        .check_read(&who, &request.key, &request.range_end)?;
    Ok(who)
}

/// Counts a range that was read. What was permitted before must still be.
fn was_read<T>(
    core: &Core,
    who: &Identity,
    began: Instant,
    outcome: Result<T, Status>,
) -> Result<T, Status> {
    core.metrics()
        .observe_range(outcome.is_ok(), began.elapsed());
    core.still_permitted(who)?;
    outcome
}

pub(super) async fn put(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    message: Bytes,
) -> Result<EncodedMessage, Status> {
    let request: PutRequest =
        wire::put_request(&message).map_or_else(|| decode(message.clone()), Ok)?;
    core.check_quota(quota::put_cost(&request)).await?;
    validate::put(&request)?;
    let who = core.identify(ctx).await?;
    match core.process_for(&who, RequestKind::Put, message).await? {
        Applied::Put { revision, prev_kv } => Ok(encode::put(&core.header(), revision, prev_kv)),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn delete_range(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    message: Bytes,
) -> Result<EncodedMessage, Status> {
    let request: DeleteRangeRequest = decode(message.clone())?;
    validate::delete_range(&request)?;
    let who = core.identify(ctx).await?;
    let returns_many = listing::returns_many(core, [Op::DeleteRange(request)].iter());
    let _turn = listing::turn_if(returns_many, &ctx.account).await;
    match core
        .process_for(&who, RequestKind::DeleteRange, message)
        .await?
    {
        Applied::DeleteRange {
            revision,
            deleted,
            prev_kvs,
        } => Ok(encode::delete_range(
            &core.header(),
            revision,
            deleted,
            prev_kvs,
        )),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn txn(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    message: Bytes,
) -> Result<EncodedMessage, Status> {
    let request = FlatTxn::decode(&message).map_err(|error| undecodable(&error))?;
    core.check_quota(quota::txn_cost(&request)).await?;
    validate::txn(&request, core.config().max_txn_ops)?;
    let returns_many = listing::returns_many(core, request.all_operations());
    let _turn = listing::turn_if(returns_many, &ctx.account).await;
    let applied = if only_reads(&request) {
        let began = Instant::now();
        let outcome = read_txn(core, ctx, request).await;
        let metrics = core.metrics();
        metrics.observe_request("ReadonlyTxn", outcome.is_ok(), began.elapsed());
        outcome?
    } else {
        let who = core.identify(ctx).await?;
        match core.process_for(&who, RequestKind::Txn, message).await? {
            Applied::Txn(applied) => applied,
            other => return Err(unexpected(&other)),
        }
    };
    Ok(encode::txn(&core.header(), applied))
}

/// A transaction of ranges is answered here. One range that must be linearizable makes the whole
/// transaction so.
async fn read_txn(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: FlatTxn,
) -> Result<TxnApplied, Status> {
    if !ranges(&request).all(|range| range.serializable) {
        core.linearizable_read().await?;
    }
    let who = core.identify(ctx).await?;
    core.access(&who).txn(&request)?;
    let reader = Arc::clone(core);
    let applied = blocking(move || {
        let view = reader.store().read();
        let evaluated = eval_read_only(&request, &view);
        if let Err(ApplyError::Broken(error)) = &evaluated {
            // A stored pair that does not parse: the store takes it as it is and cannot know.
            view.backend_view().report_damage(error);
        }
        Ok(evaluated?)
    })
    .await;
    core.still_permitted(&who)?;
    applied
}

fn ranges(request: &FlatTxn) -> impl Iterator<Item = &RangeRequest> {
    request.operations().filter_map(|op| match op {
        Op::Range(range) => Some(range),
        _ => None,
    })
}

/// Whether every operation at the top level is a range. Nested transactions go through the log even
/// if they only read, as in etcd.
fn only_reads(request: &FlatTxn) -> bool {
    request.operations().all(|op| matches!(op, Op::Range(_)))
}

pub(super) async fn compact(core: &Arc<Core>, message: Bytes) -> Result<EncodedMessage, Status> {
    let request: CompactionRequest = decode(message.clone())?;
    let Applied::Compaction { revision, physical } =
        core.process(RequestKind::Compaction, message).await?
    else {
        return Err(Status::unknown("etcdserver: unknown method"));
    };
    if request.physical {
        // A sender that is gone means that the store closed before the rows were removed.
        physical.await.map_err(|_| RpcError::Stopped)?;
    }
    Ok(EncodedMessage::encode(&CompactionResponse {
        header: Some(header::message(&core.header(), revision)),
    }))
}

/// The apply thread answered with something else than what was asked for: a defect, not the client's.
pub(super) fn unexpected(applied: &Applied) -> Status {
    Status::internal(format!("unexpected outcome of a proposal: {applied:?}"))
}

#[cfg(test)]
mod tests;
