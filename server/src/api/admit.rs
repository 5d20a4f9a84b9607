//! Admission for gRPC calls: who is charged, and which calls wait at which gate.
use std::sync::atomic::Ordering;

use varve_machine::apply::txn::{FlatTxn, Op};
use varve_machine::auth::Identity;
use varve_proto::etcdserverpb::RangeRequest;
use varve_proto::rpc::{Method, Status};
use varve_rpc::{RequestCtx, ResponsePermit};

use crate::admission::cost::{Demand, READ_SLOT};
use crate::admission::gate::Permit;
use crate::member::core::Core;
use crate::member::proposal::spawn_for_caller;
use crate::member::quota::COMPACTOR_KEY;
use crate::member::work::Work;

/// A client whose last response of unknown size was smaller than this reads without a permit.
const SMALL_READ_BYTES: u64 = 64 << 10;

/// Fewer notifications per operation cost less than the write itself.
const FEW_WATCHERS: u64 = 4;
/// After this many writes in a row with few watchers, only one in this many has its watchers counted.
const WATCHER_SAMPLING: u32 = 64;

/// A call that is exempt from admission is small. A larger one has been padded, and waits like a write.
pub(super) const MAX_EXEMPT_BYTES: usize = 4096;

/// Whether a read is the health check of `etcdctl endpoint health` or of Kubernetes.
///
/// Kubernetes reads `health` under its `--etcd-prefix` and never writes it. An existing key of that form belongs to an
/// application.
fn is_health_check(core: &Core, who: &Identity, range: &RangeRequest) -> bool {
    let key = &range.key[..];
    let is_unused_probe_key = || {
        key.starts_with(b"/")
            && key.ends_with(b"/health")
            && key.len() <= MAX_EXEMPT_BYTES
            && range.revision == 0
            // The exemption must not reveal whether a forbidden key exists.
            && core.auth().check_read(who, &range.key, &range.range_end).is_ok()
            && core.store().read().range_size(key, b"").keys == 0
    };
    range.range_end.is_empty()
        && (matches!(key, b"health" | b"/registry/health") || is_unused_probe_key())
}

/// Whether a transaction is the one that Kubernetes' compactor sends before it compacts.
pub(super) fn is_compactor(txn: &FlatTxn, bytes: usize) -> bool {
    let is_own = |key: &[u8], end: &[u8]| key == COMPACTOR_KEY && end.is_empty();
    let [level] = txn.levels() else { return false };
    matches!(
        (&level.compare[..], &level.success[..], &level.failure[..]),
        ([compare], [Op::Put(put)], [Op::Range(get)])
            if is_own(&compare.key, &compare.range_end) && is_own(&put.key, &[]) && is_own(&get.key, &get.range_end)
    ) && bytes <= MAX_EXEMPT_BYTES
}

/// Identifies the caller of a request that is exempt from admission and limits.
pub(super) async fn exempt(work: &mut Work, ctx: &RequestCtx) -> Result<Identity, Status> {
    let who = work.core.identify(ctx).await?;
    work.client = Some(work.core.client(ctx, &who.user));
    Ok(who)
}

/// Identifies the caller and applies its rate limit.
pub(super) async fn enter(work: &mut Work, ctx: &RequestCtx) -> Result<Identity, Status> {
    let who = work.core.identify(ctx).await?;
    work.enter(work.core.client(ctx, &who.user)).await?;
    Ok(who)
}

/// Like [`enter`], except that a health check is exempt. Also returns whether the read is one.
pub(super) async fn enter_read(
    work: &mut Work,
    ctx: &RequestCtx,
    range: &RangeRequest,
) -> Result<(Identity, bool), Status> {
    let who = work.core.identify(ctx).await?;
    let client = work.core.client(ctx, &who.user);
    let is_exempt = is_health_check(&work.core, &who, range);
    if is_exempt {
        work.client = Some(client);
    } else {
        work.enter(client).await?;
    }
    Ok((who, is_exempt))
}

/// Adds the watchers of the keys and ranges that a write changes to its demand.
///
/// Counting them takes a lock, so a client whose writes notify few watchers is only sampled.
pub(super) fn with_watchers<'a>(
    work: &Work,
    mut demand: Demand,
    changed: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> Demand {
    let Some(client) = &work.client else {
        return demand;
    };
    let quiet = client.quiet_writes.load(Ordering::Relaxed);
    if quiet >= WATCHER_SAMPLING && fastrand::u32(..WATCHER_SAMPLING) != 0 {
        return demand;
    }
    let mut few = 0;
    for (key, end) in changed {
        demand.notifications += work.core.store().watchers_of(key, end) as u64;
        few += FEW_WATCHERS;
    }
    let quiet = if demand.notifications > few {
        0
    } else {
        WATCHER_SAMPLING.min(quiet + 1)
    };
    client.quiet_writes.store(quiet, Ordering::Relaxed);
    demand
}

/// The keys and ranges that any branch of a transaction changes.
pub(super) fn changed_keys(txn: &FlatTxn) -> impl Iterator<Item = (&[u8], &[u8])> {
    txn.all_operations().filter_map(|op| match op {
        Op::Put(put) => Some((&put.key[..], &[][..])),
        Op::DeleteRange(delete) => Some((&delete.key[..], &delete.range_end[..])),
        _ => None,
    })
}

/// Admits the calls whose handlers do not. Calls that keep a cluster alive or repair it are exempt.
pub(super) async fn other_call(
    work: &mut Work,
    ctx: &RequestCtx,
) -> Result<Option<Permit>, Status> {
    use Method as M;
    let writes = match ctx.method {
        M::LeaseTimeToLive | M::LeaseLeases | M::Leader => false,
        M::Lock | M::Campaign | M::Proclaim => true,
        M::Authenticate if work.request_bytes <= MAX_EXEMPT_BYTES => return Ok(None),
        // Their permissions are checked only when they are applied.
        method if method.service().ends_with("Auth") => true,
        _ if work.request_bytes <= MAX_EXEMPT_BYTES => return Ok(None),
        _ => true,
    };
    // The handler reports an invalid token, and must not hold a permit while it waits to be sure.
    let Ok(who) = work.core.identify(ctx).await else {
        return Ok(None);
    };
    work.enter(work.core.client(ctx, &who.user)).await?;
    if writes {
        work.admit_write(Demand::write(work.request_bytes)).await?;
        Ok(work.take_permit())
    } else {
        unknown_read(work).await
    }
}

/// Runs a call that was admitted by [`other_call`]. With a permit, it keeps the permit until it ends, even if its caller
/// leaves.
pub(super) async fn holding<T: Send + 'static>(
    permit: Option<Permit>,
    call: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<T, Status> {
    let Some(permit) = permit else {
        return call.await;
    };
    spawn_for_caller(async move {
        let _permit = permit;
        call.await
    })
    .await
}

/// Admits a read whose size is not known in advance, by the size of the client's previous one.
pub(super) async fn unknown_read(work: &mut Work) -> Result<Option<Permit>, Status> {
    let bytes = work
        .client
        .as_ref()
        .map_or(0, |client| client.last_read_bytes.load(Ordering::Relaxed));
    let permit = if bytes < SMALL_READ_BYTES {
        None
    } else {
        Some(work.admit_read(Demand::read(1, bytes)).await?)
    };
    work.demand = Demand::read(1, 0);
    Ok(permit)
}

/// Remembers the size of a response for [`unknown_read`].
pub(super) fn was_read(work: &Work, bytes: usize) {
    if let Some(client) = &work.client {
        client
            .last_read_bytes
            .store(bytes as u64, Ordering::Relaxed);
    }
}

/// The right to build a large response.
pub(super) type LargeResponse = (Permit, ResponsePermit);

/// Waits in a fair order for the right to build a large response, or a part of one.
pub(super) async fn large_response(
    work: &mut Work,
    account: &varve_rpc::Account,
    cost: u64,
) -> Result<LargeResponse, Status> {
    let permit = work.admit_large_response(cost.max(READ_SLOT / 4)).await?;
    Ok((permit, account.turn().await))
}
