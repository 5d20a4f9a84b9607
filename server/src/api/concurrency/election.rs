//! The service Election: the owner of a name leads, and its key's value tells the others what it likes.

use std::sync::Arc;

use bytes::Bytes;
use varve_machine::auth::Identity;
use varve_mvcc::store::{RangeResult, prefix_end};
use varve_mvcc::{Event, Pair, WatchOptions};
use varve_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use varve_proto::mvccpb::KeyValue;
use varve_proto::rpc::Status;
use varve_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use varve_rpc::{EncodedMessage, RequestCtx};

use super::commit::{Place, if_unchanged};
use super::contender::{Contender, prefix, session};
use super::events::Events;
use super::queue::Queues;
use crate::admission::gate::Permit;
use crate::api::outbound::Outbound;
use crate::api::{header, kv};
use crate::member::core::Core;

/// Waits until the caller leads.
pub(super) async fn campaign(
    core: &Arc<Core>,
    queues: &Queues,
    ctx: &RequestCtx,
    request: CampaignRequest,
    permit: Option<Permit>,
) -> Result<EncodedMessage, Status> {
    let CampaignRequest { name, lease, value } = request;
    let who = core.identify(ctx).await?;
    let lease = session(core, &who, lease).await?;
    let mut contender = Contender::enter(core, &who, &name, lease, value.clone(), permit).await?;
    if contender.found().is_some_and(|found| *found != value) {
        let told = put_value(core, &who, contender.place(), lease, value).await;
        if told.is_err() {
            contender.withdraw().await;
        }
        told?;
    }
    if contender.win(queues, &who).await?.is_none() {
        return Err(not_leader());
    }
    Ok(EncodedMessage::encode(&CampaignResponse {
        header: Some(header::message(&core.header(), contender.revision())),
        leader: Some(LeaderKey {
            name,
            key: contender.place().key.clone(),
            rev: contender.place().created,
            lease,
        }),
    }))
}

/// Gives the leader's key another value.
pub(super) async fn proclaim(
    core: &Core,
    ctx: &RequestCtx,
    request: ProclaimRequest,
) -> Result<EncodedMessage, Status> {
    let (place, lease) = place_of(request.leader)?;
    let who = core.identify(ctx).await?;
    let lease = session(core, &who, lease).await?;
    let revision = put_value(core, &who, &place, lease, request.value).await?;
    Ok(EncodedMessage::encode(&ProclaimResponse {
        header: Some(header::message(&core.header(), revision)),
    }))
}

/// Deletes the leader's key. One that is gone already is no error.
pub(super) async fn resign(
    core: &Core,
    ctx: &RequestCtx,
    request: ResignRequest,
) -> Result<EncodedMessage, Status> {
    let (place, _) = place_of(request.leader)?;
    let who = core.identify(ctx).await?;
    let delete = Request::RequestDeleteRange(DeleteRangeRequest {
        key: place.key.clone(),
        ..DeleteRangeRequest::default()
    });
    let applied = if_unchanged(core, &who, &place, delete, None).await?;
    Ok(EncodedMessage::encode(&ResignResponse {
        header: Some(header::message(&core.header(), applied.revision)),
    }))
}

/// The leader's key and value as they are now.
pub(super) async fn leader(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: LeaderRequest,
) -> Result<EncodedMessage, Status> {
    match oldest(core, ctx, &prefix(&request.name)).await? {
        (revision, Some(leader)) => Ok(response(core, revision, leader)),
        (_, None) => Err(Status::unknown("election: no leader")),
    }
}

/// Tells the leader's key and value, and each that follows, until the client goes away.
pub(in crate::api) async fn observe(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: LeaderRequest,
    out: Outbound,
) -> Result<(), Status> {
    let prefix = prefix(&request.name);
    loop {
        let (mut revision, mut leader) = oldest(core, ctx, &prefix).await?;
        if leader.is_none() {
            let all = WatchOptions::prefix(prefix.clone()).since(revision + 1);
            let mut events = Events::open(core, all)?;
            while let Some((_, event)) = events.next().await? {
                if let Event::Put { pair, .. } = event {
                    revision = pair.mod_revision;
                    leader = Some(pair);
                    break;
                }
            }
        }
        // Without one, changes were compacted before they could be read.
        let Some(leader) = leader else { continue };
        let own = WatchOptions::key(leader.key.clone()).since(revision + 1);
        out.send(response(core, revision, leader)).await?;
        let mut events = Events::open(core, own)?;
        while let Some((revision, Event::Put { pair, .. })) = events.next().await? {
            out.send(response(core, revision, pair)).await?;
        }
    }
}

/// The store's revision, and the oldest key there is.
async fn oldest(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    prefix: &Bytes,
) -> Result<(i64, Option<Pair>), Status> {
    let request = RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    };
    let found: RangeResult = kv::find(core, ctx, request).await?;
    Ok((found.revision, found.pairs()?.pop()))
}

/// Writes the leader's value. Returns the revision of that.
async fn put_value(
    core: &Core,
    who: &Identity,
    place: &Place,
    lease: i64,
    value: Bytes,
) -> Result<i64, Status> {
    let put = Request::RequestPut(PutRequest {
        key: place.key.clone(),
        value,
        lease,
        ..PutRequest::default()
    });
    let applied = if_unchanged(core, who, place, put, None).await?;
    if applied.succeeded {
        Ok(applied.revision)
    } else {
        Err(not_leader())
    }
}

/// The key that a leader shows, and its lease.
fn place_of(leader: Option<LeaderKey>) -> Result<(Place, i64), Status> {
    let missing = || Status::unknown("\"leader\" field must be provided");
    let leader = leader.ok_or_else(missing)?;
    let place = Place {
        created: leader.rev,
        key: leader.key,
    };
    Ok((place, leader.lease))
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn response(core: &Core, revision: i64, leader: Pair) -> EncodedMessage {
    EncodedMessage::encode(&LeaderResponse {
        header: Some(header::message(&core.header(), revision)),
        kv: Some(KeyValue {
            key: leader.key,
            value: leader.value,
            create_revision: leader.create_revision,
            mod_revision: leader.mod_revision,
            version: leader.version,
            lease: leader.lease,
        }),
    })
}
