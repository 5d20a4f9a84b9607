//! The service Lock.

use std::sync::Arc;

use bytes::Bytes;
use varve_machine::apply::Applied;
use varve_machine::propose::validate;
use varve_proto::etcdserverpb::DeleteRangeRequest;
use varve_proto::rpc::Status;
use varve_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use varve_rpc::{EncodedMessage, RequestCtx};

use super::contender::{Contender, session};
use super::queue::Queues;
use crate::admission::gate::Permit;
use crate::api::header;
use crate::api::kv::unexpected;
use crate::member::core::Core;
use crate::member::work::Work;

/// Waits until the caller owns the name.
pub(super) async fn lock(
    core: &Arc<Core>,
    queues: &Queues,
    ctx: &RequestCtx,
    request: LockRequest,
    permit: Option<Permit>,
) -> Result<EncodedMessage, Status> {
    let who = core.identify(ctx).await?;
    let lease = session(core, &who, request.lease).await?;
    let mut contender =
        Contender::enter(core, &who, &request.name, lease, Bytes::new(), permit).await?;
    let Some(revision) = contender.win(queues, &who).await? else {
        return Err(Status::unknown("mutex: session is expired"));
    };
    Ok(EncodedMessage::encode(&LockResponse {
        header: Some(header::message(&core.header(), revision)),
        key: contender.place().key.clone(),
    }))
}

/// Deletes the key that [`lock`] named. One that does not exist is no error.
pub(super) async fn unlock(
    core: &Core,
    work: &mut Work,
    ctx: &RequestCtx,
    request: UnlockRequest,
) -> Result<EncodedMessage, Status> {
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    validate::delete_range(&delete)?;
    let who = core.identify(ctx).await?;
    let applied = work.apply(core.propose_for(&who, &delete).await?);
    match applied.await? {
        Applied::DeleteRange { revision, .. } => Ok(EncodedMessage::encode(&UnlockResponse {
            header: Some(header::message(&core.header(), revision)),
        })),
        other => Err(unexpected(&other)),
    }
}
