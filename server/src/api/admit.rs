//! Admission for gRPC calls: who is charged, and which calls wait at which gate.
use std::sync::atomic::Ordering;

use varve_rpc::{Method, RequestCtx, ResponsePermit, Status};
use varve_state::auth::Identity;

use crate::admission::cost::{Demand, READ_SLOT};
use crate::admission::gate::Permit;
use crate::member::work::Work;

/// A client whose last response of unknown size was smaller than this reads without a permit.
const SMALL_READ_BYTES: u64 = 64 << 10;

/// Identifies the caller and applies its rate limit.
pub(super) async fn enter(work: &mut Work, ctx: &RequestCtx) -> Result<Identity, Status> {
    let who = work.core.identify(ctx).await?;
    work.enter(work.core.client(ctx, &who.user)).await?;
    Ok(who)
}

/// Admits the calls whose handlers do not. Calls that keep a cluster alive or repair it are exempt.
pub(super) async fn other_call(
    work: &mut Work,
    ctx: &RequestCtx,
) -> Result<Option<Permit>, Status> {
    use Method as M;
    let writes = match ctx.method {
        M::Lock
        | M::Campaign
        | M::Proclaim
        | M::UserGet
        | M::UserList
        | M::RoleGet
        | M::RoleList
        | M::AuthStatus => true,
        M::LeaseTimeToLive | M::LeaseLeases | M::Leader => false,
        _ => return Ok(None),
    };
    // The handler reports an invalid token.
    let who = work.core.identify(ctx).await.unwrap_or_default();
    work.enter(work.core.client(ctx, &who.user)).await?;
    if writes {
        work.admit_write(Demand::write(work.request_bytes)).await?;
        Ok(work.take_permit())
    } else {
        unknown_read(work).await
    }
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
