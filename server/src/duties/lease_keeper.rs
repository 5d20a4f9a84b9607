//! Leases are kept by the leader: renewals and remaining times are asked of it.
//!
//! Called by the gRPC services and the peer listener. Only the leader's lessor counts time; a follower
//! forwards over the leader's peer URL. A leader that no quorum has confirmed for three heartbeats first makes
//! sure that it still leads, since its lessor may be renewing what another one already revoked.
//! Source: etcd `server/etcdserver/v3_server.go` and `server/lease/leasehttp/http.go`.
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use varve_mvcc::Error as StoreError;
use varve_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use varve_proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use varve_proto::prost::Message;
use varve_proto::rpc::{RpcError, Status};

use crate::config::Gate;
use crate::member::core::Core;
use crate::member::reconfigure::RETRY;

/// How long this member may take to apply what is committed, before it answers for a lease.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl Core {
    /// Renews a lease; its TTL in seconds.
    ///
    /// # Errors
    /// [`RpcError::LeaseNotFound`] when it is unknown or has run out.
    pub(crate) async fn renew_lease(&self, id: i64) -> Result<i64, Status> {
        if self.raft_status().is_leader {
            let renewed = self.renew_here(id).await?;
            match renewed.ok_or_else(|| Status::unknown(NOT_PRIMARY))? {
                Err(StoreError::NotPrimary) => {}
                Err(StoreError::LeaseNotFound) => return Err(RpcError::LeaseNotFound.into()),
                outcome => return Ok(outcome?),
            }
        }
        let request = LeaseKeepAliveRequest { id }.encode_to_vec();
        let response: LeaseKeepAliveResponse = self.ask_leader("/leases", request.into()).await?;
        Ok(response.ttl)
    }

    /// Renews a lease on the leader, for its own client or for a follower's. `None` if this member's leadership is not
    /// confirmed.
    pub(crate) async fn renew_here(
        &self,
        id: i64,
    ) -> Result<Option<varve_mvcc::Result<i64>>, Status> {
        let lessor = self.store().lessor();
        if !self.ensure_leadership().await {
            return Ok(None);
        }
        // One that is unknown may be granted by an entry that is not applied yet.
        if !self.config().is_on(Gate::FastLeaseKeepAlive) || !lessor.lookup(id) {
            self.wait_applied_to_commit().await?;
            // The confirmation may have expired during the wait.
            if !self.ensure_leadership().await {
                return Ok(None);
            }
        }
        let commit = |request| {
            let term = self.raft_status().term;
            self.process_in_term(request, term)
        };
        self.checkpoints.renew(lessor, id, commit).await.map(Some)
    }

    /// What a lease has left.
    ///
    /// # Errors
    /// [`RpcError::LeaseNotFound`].
    pub(crate) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Status> {
        if self.raft_status().is_leader {
            self.wait_applied_to_commit().await?;
            let lessor = self.store().lessor();
            let info = lessor.lease_info(request.id, request.keys);
            // A lessor that was demoted meanwhile has answered with the full time.
            if lessor.is_primary() {
                let info = info.ok_or(RpcError::LeaseNotFound)?;
                return Ok(LeaseTimeToLiveResponse {
                    header: None,
                    id: request.id,
                    ttl: info.remaining_ttl,
                    granted_ttl: info.granted_ttl,
                    keys: info.keys,
                });
            }
        }
        let request = LeaseInternalRequest {
            lease_time_to_live_request: Some(request),
        };
        let body = request.encode_to_vec().into();
        let response: LeaseInternalResponse = self.ask_leader("/leases/internal", body).await?;
        response
            .lease_time_to_live_response
            .ok_or_else(|| Status::unknown("the leader returned an empty lease response"))
    }

    /// Whether a quorum has recently confirmed that this member leads. Runs a ReadIndex round if necessary.
    pub(crate) async fn ensure_leadership(&self) -> bool {
        if self.node().published().has_recent_quorum() {
            return true;
        }
        match self.linearizable_read().await {
            Ok(()) => self.raft_status().is_leader,
            Err(error) => {
                tracing::warn!(%error, "failed to check current member's leadership");
                false
            }
        }
    }

    /// Returns when everything that is committed now is applied.
    pub(crate) async fn wait_applied_to_commit(&self) -> Result<(), Status> {
        let commit = self.raft_status().commit_index;
        match tokio::time::timeout(APPLY_TIMEOUT, self.wait_applied(commit)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(RpcError::TimeoutWaitAppliedIndex.into()),
        }
    }

    /// Posts to the leader until it answers or the request times out.
    async fn ask_leader<T: Message + Default>(&self, path: &str, body: Bytes) -> Result<T, Status> {
        let timeout = self.config().request_timeout();
        match tokio::time::timeout(timeout, self.keep_asking(path, body, timeout)).await {
            Ok(answer) => answer,
            Err(_) if self.has_leader() => Err(RpcError::Timeout.into()),
            Err(_) => Err(RpcError::NoLeader.into()),
        }
    }

    async fn keep_asking<T: Message + Default>(
        &self,
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<T, Status> {
        let mut leaders = self.leader_watch();
        loop {
            let leader = self.wait_leader().await?;
            // A frozen or partitioned leader never responds, and leases expire under its successor meanwhile.
            let replaced = async {
                let successor = leaders.wait_for(|(id, _)| *id != 0 && *id != leader.id);
                successor.await.is_ok()
            };
            tokio::select! {
                biased;
                response = self.forward(&leader.peer_urls, path, &body, timeout) => {
                    if let Some(response) = response {
                        return response;
                    }
                }
                true = replaced => {}
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Tries each of the leader's URLs once. Returns `None` if the request should be retried.
    async fn forward<T: Message + Default>(
        &self,
        urls: &[String],
        path: &str,
        body: &Bytes,
        timeout: Duration,
    ) -> Option<Result<T, Status>> {
        let mut headers = HeaderMap::new();
        let protobuf = HeaderValue::from_static("application/protobuf");
        headers.insert(header::CONTENT_TYPE, protobuf);
        // The renewals of a stream are sequential, so a handshake for each would limit how many leases it can keep.
        headers.insert(header::CONNECTION, HeaderValue::from_static("keep-alive"));
        for url in urls {
            let (headers, body) = (headers.clone(), body.clone());
            let asking = self
                .peer_client()
                .ask(Method::POST, url, path, (headers, body), timeout);
            match asking.await {
                Ok(answer) if answer.status == StatusCode::OK => {
                    let response = T::decode(answer.body);
                    return Some(
                        response.map_err(|e| Status::unknown(format!("{url}{path}: {e}"))),
                    );
                }
                Ok(answer)
                    if answer.status == StatusCode::NOT_FOUND
                        && answer.text().contains(NOT_FOUND) =>
                {
                    return Some(Err(RpcError::LeaseNotFound.into()));
                }
                Ok(answer) => tracing::debug!(
                    url,
                    path,
                    status = answer.status.as_u16(),
                    answer = answer.text(),
                    "lease request forwarded to the leader failed"
                ),
                Err(error) => {
                    tracing::debug!(%error, path, "failed to forward a lease request to the leader");
                }
            }
        }
        None
    }
}

/// What etcd's lessor calls an unknown lease, on the wire between members.
pub(crate) const NOT_FOUND: &str = "lease not found";
/// What it says while it does not keep time.
pub(crate) const NOT_PRIMARY: &str = "not a primary lessor";
/// What a member says that has not applied everything in time.
pub(crate) const APPLY_LAGS: &str = "waiting for node to catch up its applied index has timed out";
