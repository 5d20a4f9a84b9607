//! Lock and Election: who owns a name, and who comes next.
//!
//! A caller's key stands under `name/` and hangs on its lease; the oldest key owns the name. etcd's server
//! makes these calls on itself through its client library. Here they use the member directly, with the
//! same keys, values, order and errors, so that callers of these services and programs that use that library
//! can share a name. Source: etcd `client/v3/concurrency`, `server/etcdserver/api/v3lock` and `v3election`.
//!
//! # Invariants
//! 1. A caller that goes away while it waits leaves no key behind. A key that already owns the name stays wherever it
//!    does in etcd, because a retry with the same lease may have been granted.
//! 2. Thousands may wait for a name: a key that goes wakes the next caller and nobody else.

mod commit;
mod contender;
mod election;
mod events;
mod lock;
mod queue;

use std::sync::Arc;

use bytes::Bytes;
use varve_proto::rpc::{Method, RpcError, Status};
use varve_rpc::{EncodedMessage, RequestCtx, decode};

use crate::admission::gate::Permit;
use crate::api::admit;
use crate::member::core::Core;
use crate::member::work::Work;
pub(super) use election::observe;
pub(super) use queue::Queues;

/// Answers the unary calls of both services.
pub(super) async fn call(
    core: &Arc<Core>,
    queues: &Queues,
    work: &mut Work,
    ctx: &RequestCtx,
    message: Bytes,
    permit: Option<Permit>,
) -> Result<EncodedMessage, Status> {
    let answer = match ctx.method {
        Method::Lock => lock::lock(core, queues, ctx, decode(message)?, permit).await,
        Method::Unlock => lock::unlock(core, work, ctx, decode(message)?).await,
        Method::Campaign => election::campaign(core, queues, ctx, decode(message)?, permit).await,
        Method::Proclaim => {
            let (core, ctx, request) = (Arc::clone(core), ctx.clone(), decode(message)?);
            admit::holding(permit, async move {
                election::proclaim(&core, &ctx, request).await
            })
            .await
        }
        Method::Leader => election::leader(core, ctx, decode(message)?).await,
        Method::Resign => election::resign(core, ctx, decode(message)?).await,
        other => Err(Status::internal(format!(
            "{} is not a method of the Lock or Election service",
            other.name()
        ))),
    };
    answer.map_err(without_code)
}

/// In etcd these errors pass through its client library, which keeps their texts and drops their codes.
/// A member that stops keeps the code that makes clients try another one.
fn without_code(status: Status) -> Status {
    let text = status.message();
    if text.starts_with("etcdserver: ") && text != RpcError::Stopped.text() {
        return Status::unknown(text.to_owned());
    }
    status
}
