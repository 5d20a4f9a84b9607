//! KV: Range, Put, DeleteRange, Txn, Compact.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;
use varve_machine::apply::txn::{FlatTxn, Op, eval_read_only};
use varve_machine::apply::{Applied, ApplyError, TxnApplied, prefetch, quota, range_options};
use varve_machine::auth::Identity;
use varve_machine::propose::{ValidTxn, validate};
use varve_mvcc::store::RangeResult;
use varve_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, PutRequest, RangeRequest,
};
use varve_proto::rpc::{RpcError, Status};
use varve_proto::wire;
use varve_rpc::{EncodedMessage, Reply, RequestCtx, decode, undecodable};

use super::blocking::{Read, blocking};
use super::{admit, denials, encode, header, listing};
use crate::admission::cost::{Demand, READ_SLOT};
use crate::admission::prefix_quota;
use crate::member::core::Core;
use crate::member::learner;
use crate::member::work::Work;
use crate::observe::audit::Subject;

pub(super) async fn range(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: RangeRequest,
) -> Result<Reply, Status> {
    validate::range(&request)?;
    let outcome = read(core, work, ctx, &request).await;
    work.key = request.key;
    core.metrics().observe_request(
        "Range",
        outcome.is_ok(),
        Instant::from(ctx.arrived).elapsed(),
    );
    outcome
}

async fn read(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: &RangeRequest,
) -> Result<Reply, Status> {
    if !request.serializable {
        check_voter(core)?;
        work.linearizable_read().await?;
    }
    let (who, is_exempt) = admit::enter_read(work, ctx, request).await?;
    core.auth()
        .check_read(&who, &request.key, &request.range_end)?;
    let began = Instant::now();
    let outcome = if request.range_end.is_empty() {
        ctx.account.room().await;
        let permit = if is_exempt {
            None
        } else {
            admit::unknown_read(work).await?
        };
        let options = range_options(request);
        let get = move |core: &Core| Ok(core.store().read().range(&options)?);
        let found = Read::new(&ctx.account, permit, true).run(work, get).await;
        found.map(|found| {
            work.response_count = found.count;
            let response = encode::range(&core.header(), found);
            admit::was_read(work, response.len());
            response.into()
        })
    } else {
        // A list that is cancelled is still charged to its prefix.
        work.key = request.key.clone();
        // Boxed, so that the future of every other call stays small.
        Box::pin(listing::read(core, work, ctx, request.clone())).await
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
    if !request.serializable {
        check_voter(core)?;
        core.linearizable_read().await?;
    }
    let who = core.identify(ctx).await?;
    core.auth()
        .check_read(&who, &request.key, &request.range_end)?;
    let began = Instant::now();
    let store = core.store().clone();
    let found = blocking(move || Ok(store.read().range(&range_options(&request))?)).await;
    was_read(core, &who, began, found)
}

/// Without `--serve-as-learner`, a learner serves only serializable reads.
fn check_voter(core: &Core) -> Result<(), RpcError> {
    if learner::is_restricted(core.node()) {
        return Err(RpcError::NotSupportedForLearner);
    }
    Ok(())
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
    work: &mut Work,
    ctx: &RequestCtx,
    message: &Bytes,
) -> Result<EncodedMessage, Status> {
    let request: PutRequest =
        wire::put_request(message).map_or_else(|| decode(message.clone()), Ok)?;
    core.check_quota(quota::put_cost(&request)).await?;
    validate::put(&request)?;
    work.key = request.key.clone();
    let who = admit::enter(work, ctx).await?;
    let demand = Demand::write(message.len());
    let demand = admit::with_watchers(work, demand, [(&request.key[..], &[][..])]);
    if prefetch::of_put(&request).is_some() {
        load_rows(
            work,
            ctx,
            &who,
            demand,
            &FlatTxn::of(Op::Put(request.clone())),
        )
        .await?;
    }
    work.admit_write(demand).await?;
    if work.has_queued() {
        core.check_quota(quota::put_cost(&request)).await?;
    }
    let covered = core.admission().prefixes.covered(std::iter::once(&request));
    if let Err(exceeded) = work.reserve(covered).await {
        // A user who may not write there learns nothing about the prefix.
        core.access(&who).put(&request)?;
        return Err(exceeded);
    }
    match work.apply(core.propose_for(&who, &request).await?).await? {
        Applied::Put { revision, prev_kv } => Ok(encode::put(&core.header(), revision, prev_kv)),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn delete_range(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    message: &Bytes,
) -> Result<EncodedMessage, Status> {
    let request: DeleteRangeRequest = decode(message.clone())?;
    validate::delete_range(&request)?;
    work.key = request.key.clone();
    let who = admit::enter(work, ctx).await?;
    let demand = Demand::delete(core.store(), &request, message.len());
    let demand = admit::with_watchers(work, demand, [(&request.key[..], &request.range_end[..])]);
    let as_txn = FlatTxn::of(Op::DeleteRange(request.clone()));
    load_rows(work, ctx, &who, demand, &as_txn).await?;
    let _turn = listing::turn_if_many(work, ctx, demand, as_txn.all_operations()).await?;
    work.admit_write(demand).await?;
    match work.apply(core.propose_for(&who, &request).await?).await? {
        Applied::DeleteRange {
            revision,
            deleted,
            prev_kvs,
        } => {
            work.response_count = deleted;
            Ok(encode::delete_range(
                &core.header(),
                revision,
                deleted,
                prev_kvs,
            ))
        }
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn txn(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    message: &Bytes,
) -> Result<EncodedMessage, Status> {
    let request = FlatTxn::decode(message).map_err(|error| undecodable(&error))?;
    let only_reads = only_reads(&request);
    work.audit.subject.take_if(|_| only_reads);
    core.check_txn_quota(&request).await?;
    let request = ValidTxn::new(request, core.config().max_txn_ops)?;
    work.key = first_key(&request).cloned().unwrap_or_default();
    let applied = if only_reads {
        let began = Instant::now();
        let outcome = read_txn(core, work, ctx, request).await;
        let metrics = core.metrics();
        metrics.observe_request("ReadonlyTxn", outcome.is_ok(), began.elapsed());
        outcome?
    } else if admit::is_compactor(&request, message.len()) {
        let who = admit::exempt(work, ctx).await?;
        let outcome = apply_txn(core, work, &who, &request).await;
        outcome.inspect_err(|error| denials::compactor_failed(core, ctx, &who, error))?
    } else {
        let who = admit::enter(work, ctx).await?;
        let demand = Demand::txn(core.store(), &request, message.len());
        let demand = admit::with_watchers(work, demand, admit::changed_keys(&request));
        load_rows(work, ctx, &who, demand, &request).await?;
        let _turn = listing::turn_if_many(work, ctx, demand, request.all_operations()).await?;
        work.admit_write(demand).await?;
        if work.has_queued() {
            core.check_txn_quota(&request).await?;
        }
        let covered = core
            .admission()
            .prefixes
            .covered(prefix_quota::puts(&request));
        if let Err(exceeded) = work.reserve(covered).await {
            core.access(&who).txn(&request)?;
            return Err(exceeded);
        }
        if let Some(subject) = &mut work.audit.subject {
            *subject = Subject::Txn(FlatTxn::clone(&request));
        }
        apply_txn(core, work, &who, &request).await?
    };
    Ok(encode::txn(&core.header(), applied))
}

/// Prefetches the rows of a write, before it takes a place in the write window. It skips a caller without
/// permission, which gets its error when the entry is applied.
async fn load_rows(
    work: &mut Work,
    ctx: &RequestCtx,
    who: &Identity,
    demand: Demand,
    txn: &FlatTxn,
) -> Result<(), Status> {
    let ranges = prefetch::of_txn(work.core.store(), txn);
    if ranges.is_empty() || work.core.access(who).txn(txn).is_err() {
        return Ok(());
    }
    work.demand = demand;
    let is_short = ranges.iter().all(|range| range.end.is_empty()) && demand.cost() < READ_SLOT / 4;
    // Boxed, so that the future of a plain write stays small.
    Box::pin(async {
        let permit = if is_short {
            None
        } else {
            Some(work.admit_read(demand).await?)
        };
        let txn = txn.clone();
        let load = move |core: &Core| {
            prefetch::load(core.store(), &txn);
            Ok(())
        };
        Read::new(&ctx.account, permit, is_short)
            .run(work, load)
            .await
    })
    .await
}

async fn apply_txn(
    core: &Core,
    work: &mut Work,
    who: &Identity,
    request: &ValidTxn,
) -> Result<TxnApplied, Status> {
    match work.apply(core.propose_for(who, request).await?).await? {
        Applied::Txn(applied) => Ok(request.outcome(applied)),
        other => Err(unexpected(&other)),
    }
}

/// A transaction of ranges is answered here. One range that must be linearizable makes the whole
/// transaction so.
async fn read_txn(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: ValidTxn,
) -> Result<TxnApplied, Status> {
    if !ranges(&request).all(|range| range.serializable) {
        work.linearizable_read().await?;
    }
    let who = admit::enter(work, ctx).await?;
    core.access(&who).txn(&request)?;
    let demand = Demand::txn(core.store(), &request, 0);
    let _turn = listing::turn_if_many(work, ctx, demand, request.all_operations()).await?;
    let permit = work.admit_read(demand).await?;
    let applied = Read::new(&ctx.account, permit, false)
        .run(work, move |core| {
            let view = core.store().read();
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

/// The key whose prefix is charged for a transaction.
fn first_key(request: &FlatTxn) -> Option<&Bytes> {
    let compared = request.levels().first()?.compare.first();
    compared.map(|compare| &compare.key).or_else(|| {
        request.all_operations().find_map(|op| match op {
            Op::Range(range) => Some(&range.key),
            Op::Put(put) => Some(&put.key),
            Op::DeleteRange(delete) => Some(&delete.key),
            Op::Txn(_) | Op::Nothing => None,
        })
    })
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

pub(super) async fn compact(
    core: &Arc<Core>,
    request: CompactionRequest,
) -> Result<EncodedMessage, Status> {
    let Applied::Compaction { revision, physical } = core.process(&request).await? else {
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
