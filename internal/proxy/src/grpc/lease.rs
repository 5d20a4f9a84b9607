//! Lease keep-alives through the proxy.
//!
//! Clients that renew the same lease with the same token share a renewal. It goes to the next member, and to all
//! members if it fails or is late.
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use varve_client::{Client, Code};
use varve_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use varve_proto::rpc::{Method, RpcError, Status};
use varve_rpc::{EncodedMessage, RequestStream, ResponseSink, decode};

use super::fanout::Fanout;
use super::leader::{self, LeaderLost};
use super::upstream::{call, refusal, speaking_for, upstream};

/// The most leases with a pending renewal on one stream. Further requests wait to be read.
const MAX_PENDING: usize = 1024;
/// Delay before a renewal goes to all members. Clients renew a lease of 2 s with less than a second to spare.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// Timeouts for the attempts on one member. They double from the first to the last.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
const LAST_TIMEOUT: Duration = Duration::from_secs(8);
/// Delay between two renewals of a lease, and before a retry on a member that failed.
const PAUSE: Duration = Duration::from_millis(500);

/// The cluster's response to a renewal, or its rejection of the client's credentials.
type Outcome = Result<LeaseKeepAliveResponse, Status>;

/// A client's token and a lease ID.
type Key = (Option<HeaderValue>, i64);

/// The leases with a pending or recent renewal. Each has a task, which publishes the outcomes.
#[derive(Debug, Default)]
pub(super) struct Renewals(Mutex<HashMap<Key, watch::Sender<Option<Outcome>>>>);

impl Renewals {
    /// Returns the outcome of a lease's next renewal. `renew` is used if the lease has no task yet.
    fn join<R, F>(self: &Arc<Self>, key: Key, renew: R) -> impl Future<Output = Outcome> + use<R, F>
    where
        R: Fn() -> F + Send + 'static,
        F: Future<Output = Outcome> + Send + 'static,
    {
        let mut leases = self.0.lock();
        let outcomes = leases.entry(key).or_insert_with_key(|key| {
            let outcomes = watch::Sender::new(None);
            let task = Arc::clone(self).run(key.clone(), outcomes.clone(), renew);
            drop(tokio::spawn(task));
            outcomes
        });
        let mut outcomes = outcomes.subscribe();
        async move {
            let changed = outcomes.changed().await.ok();
            let outcome = changed.and_then(|()| outcomes.borrow().clone());
            outcome.unwrap_or_else(|| Err(Status::internal("the renewal task has stopped")))
        }
    }

    /// Renews a lease for as long as clients wait for it.
    async fn run<F: Future<Output = Outcome>>(
        self: Arc<Self>,
        key: Key,
        outcomes: watch::Sender<Option<Outcome>>,
        renew: impl Fn() -> F,
    ) {
        while self.retain_if_awaited(&key) {
            tokio::select! {
                outcome = renew() => drop(outcomes.send_replace(Some(outcome))),
                () = outcomes.closed() => {}
            }
            sleep(PAUSE).await;
        }
    }

    /// Removes a lease unless a client waits for it, and returns whether it stays.
    fn retain_if_awaited(&self, key: &Key) -> bool {
        let mut leases = self.0.lock();
        let is_awaited = leases.get(key).is_some_and(|lease| !lease.is_closed());
        if !is_awaited {
            leases.remove(key);
        }
        is_awaited
    }
}

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    shared: &Arc<Renewals>,
    fanout: &Arc<Fanout>,
    client: &Client,
    token: Option<HeaderValue>,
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
                        let key = (token.clone(), id);
                        let (fanout, token) = (Arc::clone(fanout), token.clone());
                        let client = client.clone().requiring_leader();
                        let renew = move || renew(client.clone(), Arc::clone(&fanout), token.clone(), id);
                        let outcome = shared.join(key, renew);
                        renewals.spawn(async move { (id, outcome.await) });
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
async fn renew(
    client: Client,
    fanout: Arc<Fanout>,
    token: Option<HeaderValue>,
    id: i64,
) -> Outcome {
    let request = LeaseKeepAliveRequest { id };
    let hedge = async {
        sleep(HEDGE_DELAY).await;
        let renewal = fanout.first(|member| {
            let member = speaking_for(&member, token.clone());
            async move { Some(renew_on(&member, id).await) }
        });
        let outcome = renewal.await;
        outcome.unwrap_or_else(|| Err(Status::internal("the renewal task has stopped")))
    };
    tokio::select! {
        // This half-closes the stream, so that the member does not count it as a failed request.
        Ok(response) = call(&client, Method::LeaseKeepAlive, &request) => Ok(response),
        outcome = hedge => outcome,
    }
}

/// Repeats a renewal on one member until it has an outcome. A frozen member does not delay the retries on the others.
async fn renew_on(member: &Client, id: i64) -> Outcome {
    let mut limit = FIRST_TIMEOUT;
    loop {
        match timeout(limit, attempt(member, &LeaseKeepAliveRequest { id })).await {
            Ok(Some(outcome)) => return outcome,
            Ok(None) => sleep(PAUSE).await,
            Err(_) => limit = LAST_TIMEOUT.min(limit * 2),
        }
    }
}

/// Sends a renewal. Returns `None` if another attempt may succeed.
///
/// The stream stays open, because etcd's proxy does not respond on a half-closed one.
async fn attempt(client: &Client, request: &LeaseKeepAliveRequest) -> Option<Outcome> {
    let response = async {
        let mut stream = client.exchange(upstream(Method::LeaseKeepAlive)).await?;
        stream.send(request);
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    #[tokio::test]
    async fn only_clients_with_the_same_token_share_a_renewal() {
        let (shared, sent) = (Arc::<Renewals>::default(), Arc::new(AtomicI64::new(0)));
        let join = |token: u16| {
            let sent = Arc::clone(&sent);
            shared.join((Some(token.into()), 1), move || {
                std::future::ready(Ok(LeaseKeepAliveResponse {
                    ttl: sent.fetch_add(1, Ordering::Relaxed),
                    ..LeaseKeepAliveResponse::default()
                }))
            })
        };
        let (first, same, other) = tokio::join!(join(1), join(1), join(2));
        assert_eq!(first.as_ref().unwrap(), &same.unwrap());
        assert_ne!(first.unwrap(), other.unwrap());
        // A later client never gets an earlier response.
        assert_eq!(join(1).await.unwrap().ttl, 2);

        drop(shared.join((None, 2), std::future::pending));
        while !shared.0.lock().is_empty() {
            sleep(PAUSE / 10).await;
        }
        assert_eq!(sent.load(Ordering::Relaxed), 3);
    }
}
