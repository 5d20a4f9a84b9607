//! Lease: grant, revoke, keep alive, time to live, list.
//!
//! Only the leader's lessor keeps time; what asks for time is forwarded to it (`cluster`).

use std::sync::Arc;

use varve_machine::apply::{Applied, quota};
use varve_machine::auth::{Access, Identity};
use varve_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use varve_proto::prost::Message as _;
use varve_proto::rpc::{Code, Status};
use varve_rpc::{EncodedMessage, RequestCtx, RequestStream, decode};

use super::kv::unexpected;
use super::outbound::Outbound;
use super::{admit, header};
use crate::admission::cost::Demand;
use crate::member::core::Core;
use crate::member::lease_ttl::lease_min_ttl_seconds;
use crate::member::work::Work;
use crate::observe::audit::Subject;

pub(super) async fn grant(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: LeaseGrantRequest,
) -> Result<EncodedMessage, Status> {
    core.check_quota(quota::LEASE_COST).await?;
    let who = admit::enter(work, ctx).await?;
    work.admit_write(Demand::write(work.request_bytes)).await?;
    let request = with_id(core, request);
    if let Some(Subject::Call(_, audited)) = &mut work.audit.subject {
        *audited = request.encode_to_vec().into();
    }
    let proposal = core.propose_for(&who, &request).await?;
    let granted = granted(core, work.apply(proposal).await?)?;
    Ok(EncodedMessage::encode(&granted))
}

/// Grants a lease to `who`. An id of 0 lets the member choose.
pub(super) async fn grant_to(
    core: &Core,
    who: &Identity,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Status> {
    granted(core, core.process_for(who, &with_id(core, request)).await?)
}

/// Assigns a lease ID if the request has none, and applies the minimum TTL.
fn with_id(core: &Core, mut request: LeaseGrantRequest) -> LeaseGrantRequest {
    request.ttl = request.ttl.max(lease_min_ttl_seconds(core.config()));
    while request.id == 0 {
        // Positive: the sign bit is cleared.
        request.id = (core.next_request_id() & (u64::MAX >> 1)).cast_signed();
    }
    request
}

fn granted(core: &Core, applied: Applied) -> Result<LeaseGrantResponse, Status> {
    match applied {
        Applied::LeaseGrant { revision, id, ttl } => {
            core.metrics().lease_ttl(ttl);
            Ok(LeaseGrantResponse {
                header: Some(header::message(&core.header(), revision)),
                id,
                ttl,
                error: String::new(),
            })
        }
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn revoke(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: LeaseRevokeRequest,
) -> Result<EncodedMessage, Status> {
    let who = admit::exempt(work, ctx).await?;
    if work.request_bytes > admit::MAX_EXEMPT_BYTES {
        work.admit_write(Demand::write(work.request_bytes)).await?;
    }
    match work.apply(core.propose_for(&who, &request).await?).await? {
        Applied::LeaseRevoke { revision } => Ok(EncodedMessage::encode(&LeaseRevokeResponse {
            header: Some(header::message(&core.header(), revision)),
        })),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn keep_alive(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    mut requests: RequestStream,
    out: Outbound,
) -> Result<(), Status> {
    loop {
        let message = tokio::select! {
            biased;
            message = requests.next() => message,
            () = out.closed() => return Ok(()),
        };
        let Some(message) = message else {
            return Ok(());
        };
        let message = message?;
        out.received(message.len());
        let request: LeaseKeepAliveRequest = decode(message)?;
        // Taken before the renewal: the revision must not be newer than the renewal.
        let header = header::message(&core.header(), core.store().revision());
        may_touch(core, ctx, &[request.id], Access::Write).await?;
        let ttl = match core.renew_lease(request.id).await {
            // It is unknown or has run out; the client is told by a TTL of 0.
            Err(error) if error.code() == Code::NotFound => 0,
            outcome => outcome?,
        };
        let response = LeaseKeepAliveResponse {
            header: Some(header),
            id: request.id,
            ttl,
        };
        out.send(EncodedMessage::encode(&response)).await?;
    }
}

pub(super) async fn time_to_live(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: LeaseTimeToLiveRequest,
) -> Result<EncodedMessage, Status> {
    let id = request.id;
    if request.keys {
        may_touch(core, ctx, &[id], Access::Read).await?;
    }
    let mut response = match core.lease_time_to_live(request).await {
        // What etcd answers for a lease that does not exist, without an error.
        Err(error) if error.code() == Code::NotFound => LeaseTimeToLiveResponse {
            id,
            ttl: -1,
            ..LeaseTimeToLiveResponse::default()
        },
        outcome => outcome?,
    };
    // The leader can list keys that this member has not applied yet.
    if !response.keys.is_empty() && core.auth().is_enabled() {
        let who = core.identify(ctx).await?;
        let access = core.access(&who);
        for key in &response.keys {
            access.range(key, b"")?;
        }
    }
    response.header = Some(header::message(&core.header(), core.store().revision()));
    Ok(EncodedMessage::encode(&response))
}

pub(super) async fn leases(core: &Core, ctx: &RequestCtx) -> Result<EncodedMessage, Status> {
    let leases = core.store().lessor().leases();
    may_touch(core, ctx, &leases, Access::Read).await?;
    Ok(EncodedMessage::encode(&LeaseLeasesResponse {
        header: Some(header::message(&core.header(), core.store().revision())),
        leases: leases.into_iter().map(|id| LeaseStatus { id }).collect(),
    }))
}

/// Refuses callers who may not read, or write, the keys of these leases.
async fn may_touch(
    core: &Core,
    ctx: &RequestCtx,
    leases: &[i64],
    kind: Access,
) -> Result<(), Status> {
    if !core.auth().is_enabled() {
        return Ok(());
    }
    let who = core.identify(ctx).await?;
    core.auth().rules().check_known(&who)?;
    let access = core.access(&who);
    for id in leases {
        access.lease_keys(*id, kind)?;
    }
    Ok(())
}
