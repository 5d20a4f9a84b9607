//! The handlers of the routes in `peers::routes`.
use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _, TryStreamExt as _, once, try_unfold};
use http::{Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use varve_machine::apply::conf_change::has_listed;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::membership::to_json;
use varve_raftnode::{PendingExport, StateExport};
use varve_rpc::{HttpBody, Peer};

use super::caller::{Caller, unproven};
use super::{PeerHttp, json, read_body, text, wrong_method};
use crate::duties::comparison;
use crate::duties::corruption::{HashAnswer, HashRequest, hash};
use crate::member::history;
use crate::member::replace::is_replacement;
use crate::peers::proof::Proof;
use crate::peers::routes::{
    self, History, HistoryRequest, LeasesRequest, LimitRequest, MemberRequest, RejoinRequest,
    SummaryRequest, VerdictRequest,
};
use crate::peers::tickets::Tickets;
use crate::runtime::spawn_blocking;

const CHUNK_BYTES: u64 = 256 << 10;
/// How long a request waits for this member to catch up with the sender.
const CATCH_UP: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);

/// The error is a response too.
type Handled = Result<Response<HttpBody>, Response<HttpBody>>;

fn unavailable(error: impl std::fmt::Display) -> Response<HttpBody> {
    text(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())
}

async fn parse<T: DeserializeOwned>(request: Request<HttpBody>) -> Result<T, Response<HttpBody>> {
    let body = read_body(request.into_body()).await?;
    serde_json::from_slice(&body).map_err(|error| {
        text(
            StatusCode::BAD_REQUEST,
            &format!("invalid request: {error}"),
        )
    })
}

/// Polls `check` until it returns a value or `CATCH_UP` has passed.
async fn soon<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = tokio::time::Instant::now() + CATCH_UP;
    loop {
        match check() {
            None if tokio::time::Instant::now() < deadline => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
}

/// The response to [`routes::VOUCH`].
pub(super) async fn vouch(tickets: &Tickets, request: Request<HttpBody>) -> Handled {
    let claim = parse(request).await?;
    Ok(json(StatusCode::OK, to_json(&tickets.vouch(&claim))))
}

impl PeerHttp {
    pub(super) async fn varve(
        &self,
        path: &str,
        request: Request<HttpBody>,
        peer: &Peer,
    ) -> Handled {
        if request.method() != Method::POST {
            return Err(wrong_method("POST"));
        }
        let cluster_id = format!("{:x}", self.core.header().cluster_id);
        if request
            .headers()
            .get(routes::CLUSTER_ID)
            .is_none_or(|id| *id != cluster_id)
        {
            return Err(text(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
        }
        let caller = Caller::of(&request, peer);
        let body = match path {
            routes::CONFIRM => {
                let MemberRequest { id } = parse(request).await?;
                to_json(&comparison::confirm(&self.core, id).await)
            }
            routes::HISTORY => to_json(&self.history(&caller, parse(request).await?).await?),
            routes::STATE => {
                let response = comparison::respond(&self.core, parse(request).await?).await;
                to_json(&response.map_err(unavailable)?)
            }
            routes::SUMMARY => {
                let SummaryRequest { checks_quorum } = parse(request).await?;
                let summary = self.core.summary(checks_quorum).await;
                to_json(&summary.ok_or_else(|| unavailable("the member is starting"))?)
            }
            routes::HASH => {
                let HashRequest { revision } = parse(request).await?;
                soon(|| (self.core.store().revision() >= revision).then_some(())).await;
                to_json(&HashAnswer::from(
                    hash(&self.core, revision).await.map_err(unavailable)?,
                ))
            }
            routes::LEASES => to_json(&self.remaining_leases(&caller, parse(request).await?).await),
            routes::MAX_LEARNERS => match parse(request).await {
                Ok(LimitRequest {
                    when_applying: true,
                }) => to_json(&u32::MAX),
                _ => to_json(&self.core.config().max_learners),
            },
            routes::PROMOTE => {
                let MemberRequest { id } = parse(request).await?;
                if !is_replacement(id) {
                    return Err(text(
                        StatusCode::FORBIDDEN,
                        "the learner was not added by --auto-rejoin",
                    ));
                }
                // An older learner promotes itself without a ticket, so the request only does what it is about to do.
                match self.verify(&caller, id).await {
                    Proof::Vouched | Proof::OlderRunning => {}
                    proof => return Err(unproven(id, proof)),
                }
                self.core.promote_here(id).await.map_err(unavailable)?;
                to_json(&())
            }
            routes::REJOIN => {
                let request: RejoinRequest = parse(request).await?;
                let is_certified = caller.is_certified(self.core.config());
                to_json(
                    &self
                        .core
                        .rejoin(&request, &caller.claim, is_certified)
                        .await,
                )
            }
            routes::VERDICT => {
                let VerdictRequest { index, id } = parse(request).await?;
                // The index is read first, so that the member list is at least as new.
                let has_applied = self.core.node().status().applied >= index;
                to_json(&has_applied.then(|| has_listed(&self.core.cluster().read(), id)))
            }
            routes::SNAPSHOT => return self.snapshot(&caller, parse(request).await?).await,
            routes::VOUCH => return vouch(&self.core.peer_client().tickets, request).await,
            _ => return Err(text(StatusCode::NOT_FOUND, "404 page not found")),
        };
        Ok(json(StatusCode::OK, body))
    }

    async fn history(
        &self,
        caller: &Caller,
        request: HistoryRequest,
    ) -> Result<History, Response<HttpBody>> {
        let core = Arc::clone(&self.core);
        let is_current = core.has_leader() && core.has_quorum().await;
        let permit = Arc::clone(&self.wal_readers)
            .acquire_owned()
            .await
            .map_err(unavailable)?;
        let report = move || {
            let (_permit, (fs, dir)) = (permit, core.files());
            let cluster = || core.cluster().read().clone();
            history::report(
                (fs, &dir),
                (core.node(), core.store().revision()),
                (cluster, &core.config().initial_cluster_token),
                request.commit,
                is_current,
            )
        };
        let report = spawn_blocking(report).await;
        let (mut history, anchor) = report.map_err(unavailable)?.map_err(unavailable)?;
        if history.anchor != anchor && !caller.claim.ticket.is_empty() {
            let proofs = history
                .members
                .iter()
                .map(|member| self.verify(caller, member.id));
            let mut proofs: FuturesUnordered<_> = proofs.collect();
            while let Some(proof) = proofs.next().await {
                if matches!(proof, Proof::Vouched) {
                    history.anchor = anchor;
                    break;
                }
            }
        }
        Ok(history)
    }

    /// Only the leader gets them, because a lease's ID gives access to its keys' names and to its renewal.
    async fn remaining_leases(
        &self,
        caller: &Caller,
        LeasesRequest { term, index }: LeasesRequest,
    ) -> Vec<(i64, u128)> {
        let core = &self.core;
        if !core.node().published().transferred_leadership(term) {
            return Vec::new();
        }
        // This member may be stopping, so a certificate saves the round trips.
        if !caller.is_certified(core.config()) {
            let successor = || {
                let leader = core.node().status().leader;
                (leader != 0 && leader != core.member_id()).then_some(leader)
            };
            let Some(leader) = soon(successor).await else {
                return Vec::new();
            };
            if self.verify(caller, leader).await != Proof::Vouched {
                return Vec::new();
            }
        }
        let leases = soon(|| {
            core.has_applied(index)
                .then(|| core.handover().take(term, core.store().lessor()))?
        })
        .await;
        leases
            .into_iter()
            .flatten()
            .map(|(id, left)| (id, left.as_millis()))
            .collect()
    }

    async fn snapshot(&self, caller: &Caller, MemberRequest { id }: MemberRequest) -> Handled {
        if self.core.cluster().read().member(id).is_none() {
            return Err(text(
                StatusCode::FORBIDDEN,
                &format!("{id:x} is not a member of this cluster"),
            ));
        }
        match self.verify(caller, id).await {
            Proof::Vouched => {}
            Proof::OlderStarting(_) if caller.is_certified(self.core.config()) => {}
            proof => return Err(unproven(id, proof)),
        }
        let (done, exported) = oneshot::channel();
        let done = Box::new(move |export| drop(done.send(export)));
        self.core.node().begin_export(done).map_err(unavailable)?;
        let (snapshot, state) = exported.await.map_err(unavailable)?.map_err(unavailable)?;
        let state = spawn_blocking(|| PendingExport::finish(state)).await;
        let state = state.map_err(unavailable)?;
        tracing::info!(member_id = %format_args!("{id:x}"), index = snapshot.metadata.index, bytes = state.len, "sending the database to a member that is repairing its own");
        Ok(export_response(&snapshot, state))
    }
}

/// The response to [`routes::SNAPSHOT`].
pub(crate) fn export_response(snapshot: &Snapshot, state: StateExport) -> Response<HttpBody> {
    let (snapshot, database_bytes) = (Bytes::from(snapshot.encode_to_vec()), state.len);
    let snapshot_bytes = snapshot.len();
    // Each chunk is read while the one before it is sent.
    let read = |state| spawn_blocking(|| read_chunk(state));
    let database = try_unfold(read(state), move |reading| async move {
        let next = reading.await??;
        io::Result::Ok(next.map(|(chunk, state)| (chunk, read(state))))
    });
    let frames = once(async { Ok(snapshot) })
        .chain(database)
        .map_ok(Frame::data);
    let body = http_body_util::BodyExt::map_err(StreamBody::new(frames), Into::into);
    let mut response = Response::new(body.boxed_unsync());
    let headers = response.headers_mut();
    headers.insert(routes::SNAPSHOT_BYTES, snapshot_bytes.into());
    headers.insert(routes::DATABASE_BYTES, database_bytes.into());
    response
}

fn read_chunk(mut state: StateExport) -> io::Result<Option<(Bytes, StateExport)>> {
    let mut chunk = Vec::with_capacity(usize::try_from(CHUNK_BYTES).unwrap_or(0));
    state
        .reader
        .by_ref()
        .take(CHUNK_BYTES)
        .read_to_end(&mut chunk)?;
    Ok((!chunk.is_empty()).then(|| (chunk.into(), state)))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// An endless database that reports the size of each read.
    struct Reporting(mpsc::Sender<usize>);

    impl io::Read for Reporting {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            self.0.send(buf.len()).map_err(io::Error::other)?;
            Ok(buf.len())
        }
    }

    #[tokio::test]
    async fn the_next_chunk_is_read_while_one_is_sent() {
        let (sizes, reads) = mpsc::channel();
        let state = StateExport {
            data: Bytes::new(),
            len: u64::MAX,
            reader: Box::new(Reporting(sizes)),
        };
        let mut body = export_response(&Snapshot::default(), state).into_body();
        let _snapshot = body.frame().await.unwrap().unwrap();
        let chunk = body.frame().await.unwrap().unwrap().into_data().unwrap();
        let mut read = 0;
        while read <= chunk.len() {
            read += reads.recv_timeout(varve_testkit::TIMEOUT).unwrap();
        }
    }
}
