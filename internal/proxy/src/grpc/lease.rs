//! Lease keep-alives through the proxy.
//!
//! Clients that renew the same lease share a request to the cluster: `varve-client` sends at most two per second. That
//! request may go to any member, so if it fails or is late, the renewal is sent to all members.
use std::collections::HashMap;
use std::task::Poll;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use varve_client::{Client, Code};
use varve_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use varve_rpc::{EncodedMessage, Method, RequestStream, ResponseSink, RpcError, Status, decode};

use super::leader::{self, LeaderLost};
use super::upstream::{refusal, upstream};

/// The most leases with a pending renewal on one stream. Further requests wait to be read.
const MAX_PENDING: usize = 1024;
/// Timeout for the shared request, which its rate limit can delay by a second.
const SHARED_TIMEOUT: Duration = Duration::from_millis(1100);
/// Timeout for a renewal that was sent to all members.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before that renewal is sent again.
const PAUSE: Duration = Duration::from_millis(500);

/// The cluster's response to a renewal, or its rejection of the client's credentials.
type Outcome = Result<LeaseKeepAliveResponse, Status>;

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    client: &Client,
    probe: Option<&LeaderLost>,
    mut requests: RequestStream,
    out: ResponseSink,
) -> Result<(), Status> {
    let mut renewals = JoinSet::new();
    // The number of unanswered requests for each lease. Clients repeat them during an outage.
    let mut pending = HashMap::<i64, usize>::new();
    let mut half_closed = false;
    while !half_closed || !pending.is_empty() {
        tokio::select! {
            () = out.closed() => return Ok(()),
            () = leader::lost(probe) => return Err(RpcError::NoLeader.into()),
            message = requests.next(), if !half_closed && pending.len() < MAX_PENDING => match message {
                Some(message) => {
                    let LeaseKeepAliveRequest { id } = decode(message?)?;
                    let count = pending.entry(id).or_default();
                    *count += 1;
                    if *count == 1 {
                        let client = client.clone();
                        renewals.spawn(async move { (id, renew(&client, id).await) });
                    }
                }
                None => half_closed = true,
            },
            Some(renewed) = renewals.join_next() => {
                let (id, outcome) = renewed.map_err(|error| Status::internal(error.to_string()))?;
                let response = outcome?;
                for _ in 0..pending.remove(&id).unwrap_or_default() {
                    out.send(EncodedMessage::encode(&response)).await?;
                }
            }
        }
    }
    Ok(())
}

/// Renews a lease once, waiting for the cluster if necessary.
async fn renew(client: &Client, id: i64) -> Outcome {
    if let Ok(Ok(response)) = timeout(SHARED_TIMEOUT, client.keep_alive(id).next()).await {
        return Ok(response);
    }
    loop {
        if let Ok(Some(outcome)) = timeout(BROADCAST_TIMEOUT, broadcast(client, id)).await {
            return outcome;
        }
        sleep(PAUSE).await;
    }
}

/// Sends a renewal to every member and returns the first outcome, or `None` if all attempts fail.
async fn broadcast(client: &Client, id: i64) -> Option<Outcome> {
    // The client uses its endpoints in turn. Polling the attempts together gives them consecutive turns.
    let attempts = (0..client.endpoints().len()).map(|_| Box::pin(attempt(client, id)));
    let mut attempts: Vec<_> = attempts.collect();
    std::future::poll_fn(|context| {
        let mut first = None;
        attempts.retain_mut(|attempt| {
            let Poll::Ready(outcome) = attempt.as_mut().poll(context) else {
                return true;
            };
            first = first.take().or(outcome);
            false
        });
        if first.is_some() || attempts.is_empty() {
            Poll::Ready(first)
        } else {
            Poll::Pending
        }
    })
    .await
}

/// Sends a renewal to the next member. Returns `None` if another attempt may succeed.
async fn attempt(client: &Client, id: i64) -> Option<Outcome> {
    let response = async {
        let mut stream = client.exchange(upstream(Method::LeaseKeepAlive)).await?;
        stream.send(&LeaseKeepAliveRequest { id });
        stream.next().await
    };
    match response.await {
        Ok(response) => response.map(Ok),
        Err(error) => matches!(
            error.code(),
            Some(Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument)
        )
        .then(|| Err(refusal(error))),
    }
}
