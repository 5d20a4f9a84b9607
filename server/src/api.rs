//! etcd's gRPC services over the member's core.
//!
//! Called by `rpc` on the tokio runtime, one future per call. A service decodes a request once,
//! validates it as etcd does, has it proposed or reads a snapshot, and splices the answer together
//! from stored bytes. Nothing here holds state of its own beyond a stream's.
//!
//! # Invariants
//! 1. Whatever a call ends with, it is counted once in the gRPC metrics (`Call`), also when its client
//!    went away and the future was dropped.
//! 2. Checks come in etcd's order: client version, learner, leader; then quota, validation, admission, proposal.

mod admit;
mod auth;
mod before_auth;
mod blocking;
mod call;
mod client_versions;
mod cluster;
mod concurrency;
mod denials;
mod encode;
mod header;
mod health;
mod kv;
mod leader;
mod lease;
mod listing;
mod long_range;
mod maintenance;
mod outbound;
mod outvoted;
mod pairs;
mod permit;
mod probe;
mod range_stream;
mod slow;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;
use varve_machine::auth::Identity;
use varve_machine::propose;
use varve_proto::etcdserverpb::AlarmRequest;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::rpc::{Code, Kind, Method, RpcError, Status};
use varve_rpc::{
    EncodedMessage, Reply, RequestCtx, RequestStream, ResponseSink, Services, decode, undecodable,
};
use varve_telemetry::spans::Tracer;

use crate::admission::cost::Demand;
use crate::config::CompatVersion;
use crate::member::core::Core;
use crate::member::identity::MetadataCache;
use crate::member::learner;
use crate::member::work::Work;
use crate::observe::audit::{Subject, is_audited};
use call::Call;
use client_versions::ClientVersions;
use concurrency::Queues;
use outbound::Outbound;
pub(crate) use probe::CoreProbe;

/// The services of one member.
#[derive(Debug)]
pub(crate) struct Api {
    core: Arc<Core>,
    /// Callers that wait for a lock, or to be elected.
    queues: Queues,
    /// Where calls are traced.
    tracer: Option<Tracer>,
    /// Each one occupies a thread for as long as its client takes.
    snapshots: Semaphore,
    versions: ClientVersions,
}

/// Snapshots that are sent to clients at once.
const MAX_SNAPSHOTS: usize = 8;

impl Api {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self {
            core,
            queues: Queues::default(),
            tracer: None,
            snapshots: Semaphore::new(MAX_SNAPSHOTS),
            versions: ClientVersions::default(),
        }
    }

    /// Tells a trace collector of the calls.
    pub(crate) fn traced(mut self, tracer: Option<Tracer>) -> Self {
        self.tracer = tracer;
        self
    }

    fn begin(&self, ctx: &RequestCtx) -> Call {
        let span = self.tracer.as_ref().and_then(|tracer| tracer.begin(ctx));
        Call::begin(&self.core, ctx.method, ctx.arrived.into()).traced(span)
    }

    /// What every call is checked for before its request is looked at
    /// (etcd `server/etcdserver/api/v3rpc/interceptor.go`).
    fn admit(&self, ctx: &RequestCtx) -> Result<(), Status> {
        if learner::is_restricted(self.core.node()) && !may_serve_as_learner(ctx.method) {
            return Err(RpcError::NotSupportedForLearner.into());
        }
        if outvoted::forbids(&self.core, ctx.method) {
            return Err(outvoted::refusal(ctx));
        }
        before_auth::check(&self.core, ctx)?;
        self.count(ctx)?;
        if ctx.requires_leader() && leader::is_missing(&self.core) {
            return Err(RpcError::NoLeader.into());
        }
        Ok(())
    }

    /// Counts the call with those of clients of the same version. Calls with the same head look for it once.
    fn count(&self, ctx: &RequestCtx) -> Result<(), Status> {
        let counter = &ctx.headers.cache::<MetadataCache>().counter;
        if counter.get().is_none() {
            let version = self.versions.label(ctx.client_api_version()?);
            let kind = if ctx.method.kind() == Kind::Unary {
                "unary"
            } else {
                "stream"
            };
            // Another call may have been faster, with the same counter.
            drop(counter.set(self.core.metrics().client_requests(kind, version)));
        }
        if let Some(counter) = counter.get() {
            counter.inc();
        }
        Ok(())
    }

    async fn dispatch(
        &self,
        work: &mut Work,
        ctx: &RequestCtx,
        message: &Bytes,
    ) -> Result<Reply, Status> {
        let method = ctx.method;
        let core = &self.core;
        permit::check(core, ctx, message).await?;
        let answer = match method {
            Method::Range => return kv::range(core, work, ctx, decode(message.clone())?).await,
            Method::Put => kv::put(core, work, ctx, message).await,
            Method::DeleteRange => kv::delete_range(core, work, ctx, message).await,
            Method::Txn => kv::txn(core, work, ctx, message).await,
            Method::LeaseGrant => lease::grant(core, work, ctx, decode(message.clone())?).await,
            Method::LeaseRevoke => lease::revoke(core, work, ctx, decode(message.clone())?).await,
            // Boxed, so that the futures of the frequent calls stay small.
            _ => Box::pin(self.dispatch_other(work, ctx, message.clone())).await,
        };
        answer.map(Reply::from)
    }

    async fn dispatch_other(
        &self,
        work: &mut Work,
        ctx: &RequestCtx,
        message: Bytes,
    ) -> Result<EncodedMessage, Status> {
        let (method, core) = (ctx.method, &self.core);
        if matches!(
            method,
            Method::LeaseLeases | Method::Hash | Method::Status | Method::Defragment
        ) {
            // These requests have no fields, but can still be malformed.
            decode::<()>(message.clone())?;
        }
        let permit = admit::other_call(work, ctx).await?;
        if work.audit.subject.is_some() {
            // A call that is cancelled must still be recorded with its user.
            let who = match method {
                Method::Authenticate => Identity::default(),
                _ => core.identify(ctx).await.unwrap_or_default(),
            };
            work.client = Some(core.client(ctx, &who.user));
        }
        let answer = match method {
            Method::LeaseTimeToLive => {
                // It may wait for the leader.
                drop(permit);
                lease::time_to_live(core, ctx, decode(message)?).await
            }
            Method::LeaseLeases => lease::leases(core, ctx).await,
            Method::Hash => {
                let _turn = whole_store(work, ctx).await?;
                maintenance::hash(core).await
            }
            Method::HashKv => {
                let _turn = whole_store(work, ctx).await?;
                maintenance::hash_kv(core, decode(message)?).await
            }
            Method::Lock
            | Method::Unlock
            | Method::Campaign
            | Method::Proclaim
            | Method::Leader
            | Method::Resign => {
                concurrency::call(core, &self.queues, work, ctx, message, permit).await
            }
            _ => {
                if method == Method::Alarm {
                    let request: AlarmRequest = decode(message.clone())?;
                    work.audit
                        .subject
                        .take_if(|_| request.action() == AlarmAction::Get);
                }
                let (core, ctx) = (Arc::clone(core), ctx.clone());
                admit::holding(
                    permit,
                    async move { administer(&core, &ctx, message).await },
                )
                .await
            }
        };
        if let (Method::LeaseTimeToLive | Method::LeaseLeases, Ok(response)) = (method, &answer) {
            admit::was_read(work, response.len());
        }
        answer
    }
}

/// Handles the calls that manage the cluster, its users and its history.
async fn administer(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    message: Bytes,
) -> Result<EncodedMessage, Status> {
    before_auth::prepare(core, ctx, &message).await?;
    check_cluster_has(core, ctx.method).await?;
    match ctx.method {
        Method::Compact => kv::compact(core, decode(message)?).await,
        Method::MemberList => cluster::member_list(core, decode(message)?).await,
        Method::MemberAdd => cluster::member_add(core, decode(message)?).await,
        Method::MemberRemove => cluster::member_remove(core, decode(message)?).await,
        Method::MemberUpdate => cluster::member_update(core, decode(message)?).await,
        Method::MemberPromote => cluster::member_promote(core, decode(message)?, ctx).await,
        Method::Alarm => maintenance::alarm(core, decode(message)?).await,
        Method::Status => maintenance::status(core).await,
        Method::Defragment => maintenance::defragment(core).await,
        Method::MoveLeader => maintenance::move_leader(core, decode(message)?).await,
        Method::Downgrade => maintenance::downgrade(core, decode(message)?).await,
        Method::HealthCheck => health::check(&message, serves(core)),
        Method::HealthList => Ok(health::list(serves(core))),
        Method::Authenticate => auth::authenticate(core, decode(message)?).await,
        Method::UserAdd => auth::user_add(core, ctx, decode(message)?).await,
        Method::UserChangePassword => auth::user_change_password(core, ctx, decode(message)?).await,
        method => match propose::decode(method, message) {
            Some(request) => {
                auth::call(core, ctx, &*request.map_err(|error| undecodable(&error))?).await
            }
            None => Err(misrouted(method)),
        },
    }
}

/// Admits a call that reads every key.
async fn whole_store(work: &mut Work, ctx: &RequestCtx) -> Result<admit::LargeResponse, Status> {
    let size = work.core.store().read().range_size(b"\0", b"\0");
    work.client = Some(work.core.known_client(ctx));
    work.demand = Demand::read(size.keys, size.bytes);
    admit::large_response(work, &ctx.account, work.demand.cost()).await
}

impl Services for Api {
    async fn unary(&self, ctx: RequestCtx, message: Bytes) -> Result<Reply, Status> {
        let mut call = self.begin(&ctx);
        call.received(&message);
        if self.core.audit().is_some() && is_audited(ctx.method) {
            call.work.audit.subject = Some(Subject::Call(ctx.method, message.clone()));
        }
        let outcome = match self.admit(&ctx) {
            Ok(()) => match self.dispatch(&mut call.work, &ctx, &message).await {
                // It may have been executed, so the client must not take this for a refusal.
                _ if outvoted::forbids(&self.core, ctx.method) => Err(RpcError::Stopped.into()),
                outcome => outcome,
            },
            Err(status) => Err(status),
        };
        call.work
            .client
            .get_or_insert_with(|| self.core.known_client(&ctx));
        let took = call.end(&outcome);
        let threshold = self.core.config().warning_unary_request_duration;
        if took > threshold && !waits_for_others(ctx.method) {
            slow::report(
                &call.work,
                ctx.method,
                &message,
                outcome.as_ref().err(),
                took,
            );
        }
        outcome
    }

    async fn streaming(
        self: Arc<Self>,
        ctx: RequestCtx,
        requests: RequestStream,
        responses: ResponseSink,
    ) -> Result<(), Status> {
        let mut call = self.begin(&ctx);
        let outcome = match self.admit(&ctx) {
            Ok(()) => self.stream(&ctx, &mut call, requests, responses).await,
            Err(status) => Err(status),
        };
        call.work
            .client
            .get_or_insert_with(|| self.core.known_client(&ctx));
        call.end_stream(&outcome);
        outcome
    }
}

impl Api {
    async fn stream(
        &self,
        ctx: &RequestCtx,
        call: &mut Call,
        mut requests: RequestStream,
        responses: ResponseSink,
    ) -> Result<(), Status> {
        let method = ctx.method;
        let out = Outbound::new(responses, Arc::clone(&self.core), method);
        let serving = async {
            match method {
                Method::Watch => watch::serve(&self.core, ctx, requests, out).await,
                Method::LeaseKeepAlive => lease::keep_alive(&self.core, ctx, requests, out).await,
                Method::RangeStream => {
                    let message = requests.single().await?;
                    out.received(message.len());
                    call.record_request(&message);
                    call.work.request_bytes = message.len();
                    range_stream::serve(&self.core, &mut call.work, ctx, decode(message)?, out)
                        .await
                }
                Method::Snapshot => {
                    let message = requests.single().await?;
                    out.received(message.len());
                    call.work.audit.subject = self
                        .core
                        .audit()
                        .map(|_| Subject::Call(method, Bytes::new()));
                    permit::check(&self.core, ctx, &message).await?;
                    decode::<()>(message)?;
                    call.work.client = Some(self.core.known_client(ctx));
                    let _one_of_few = self.snapshots.acquire().await;
                    maintenance::snapshot(&self.core, out).await
                }
                Method::HealthWatch => {
                    let message = requests.single().await?;
                    out.received(message.len());
                    health::watch(&message, self.core.pauses().subscribe(), out).await
                }
                Method::Observe => {
                    let message = requests.single().await?;
                    out.received(message.len());
                    concurrency::observe(&self.core, ctx, decode(message)?, out).await
                }
                _ => Err(misrouted(method)),
            }
        };
        tokio::select! {
            // A busy stream could use up the task's cooperative budget in every poll, so it comes last.
            biased;
            () = leader::lost(&self.core), if ctx.requires_leader() => Err(RpcError::NoLeader.into()),
            // Whatever it waits for, a client that does not read included.
            () = self.core.shutdown_signal(), if is_endless(method) => Err(RpcError::Stopped.into()),
            () = outvoted::ends_stream(&self.core, method) => Err(outvoted::refusal(ctx)),
            outcome = serving => outcome,
        }
    }
}

/// Whether the store has not failed, and nothing pauses the server.
fn serves(core: &Core) -> bool {
    core.store().failure().is_none() && *core.pauses().borrow() == 0
}

/// Calls that take as long as other clients keep what they ask for.
fn waits_for_others(method: Method) -> bool {
    matches!(method, Method::Lock | Method::Campaign)
}

/// Whether a stream goes on until somebody ends it.
fn is_endless(method: Method) -> bool {
    !matches!(method, Method::Snapshot | Method::RangeStream)
}

/// Responds as etcd 3.4 does to the methods whose entries it cannot apply.
async fn check_cluster_has(core: &Core, method: Method) -> Result<(), Status> {
    // A downgrade to 3.4 can still be cancelled.
    let needs_35 = method == Method::AuthStatus
        || method == Method::Downgrade && core.downgrade().await?.target().is_none();
    if needs_35 && core.oldest_release().await? == CompatVersion::V34 {
        let text = format!(
            "unknown method {} for service {}",
            method.name(),
            method.service()
        );
        return Err(Status::new(Code::Unimplemented, text));
    }
    Ok(())
}

/// Calls a restricted learner answers; a range among them only if it is serializable, which `kv` checks.
fn may_serve_as_learner(method: Method) -> bool {
    matches!(
        method,
        Method::Status
            | Method::Range
            | Method::Snapshot
            // Unlike in etcd. A full learner would otherwise raise NOSPACE again and again.
            | Method::Defragment
            | Method::HealthCheck
            | Method::HealthList
            | Method::HealthWatch
    )
}

/// Calls are sorted by kind before they come here, so each method is found where it is looked for.
fn misrouted(method: Method) -> Status {
    let (service, name) = (method.service(), method.name());
    Status::internal(format!("{service}.{name} has no handler"))
}
