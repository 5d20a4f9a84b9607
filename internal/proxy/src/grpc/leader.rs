//! Detects leader loss for clients that require a leader (`hasleader`).
//!
//! These clients share a probe: a watch stream to the cluster, which a member ends when it loses its leader. The stream
//! has no watchers, so it needs no credentials. One member may be partitioned, so the probe then checks the others.
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use varve_client::{Client, Code, Error, Method as Upstream};
use varve_proto::etcdserverpb::RangeRequest;
use varve_proto::prost::Message as _;
use varve_proto::rpc::{Method, RpcError};

use super::fanout::Fanout;
use super::upstream::upstream;

/// Delay before a stream that requires a leader reconnects.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Timeout for finding a member that has a leader.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a probe while any client requires a leader.
#[derive(Debug)]
pub(super) struct Leader {
    client: Client,
    fanout: Arc<Fanout>,
    probe: Mutex<Weak<LeaderLost>>,
}

/// One probe. Dropping it closes the stream.
#[derive(Debug)]
pub(super) struct LeaderLost {
    is_lost: watch::Receiver<bool>,
    task: AbortHandle,
}

impl Leader {
    pub(super) fn new(client: Client, fanout: Arc<Fanout>) -> Self {
        Self {
            client: client.requiring_leader(),
            fanout,
            probe: Mutex::default(),
        }
    }

    pub(super) fn subscribe(&self) -> Arc<LeaderLost> {
        let mut current = self.probe.lock();
        if let Some(probe) = current.upgrade().filter(|probe| !*probe.is_lost.borrow()) {
            return probe;
        }
        let (lost, is_lost) = watch::channel(false);
        let (client, fanout) = (self.client.clone(), Arc::clone(&self.fanout));
        let task = tokio::spawn(async move {
            while !ends_without_leader(&client).await || finds_leader(&fanout).await {
                tokio::time::sleep(PAUSE).await;
            }
            lost.send_replace(true);
        });
        let task = task.abort_handle();
        let probe = Arc::new(LeaderLost { is_lost, task });
        *current = Arc::downgrade(&probe);
        probe
    }
}

impl Drop for LeaderLost {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Waits until the probe reports leader loss. Without a probe, it never returns.
pub(super) async fn lost(probe: Option<&LeaderLost>) {
    if let Some(probe) = probe {
        let mut is_lost = probe.is_lost.clone();
        if is_lost.wait_for(|is_lost| *is_lost).await.is_ok() {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Holds a stream open, and returns whether it ended because the member has no leader.
async fn ends_without_leader(client: &Client) -> bool {
    let ended = async {
        let mut stream = client.exchange::<()>(upstream(Method::Watch)).await?;
        stream.next().await
    };
    ended.await.is_err_and(|error| is_no_leader(&error))
}

/// Whether a member rejected a call or ended a stream because it has no leader.
pub(super) fn is_no_leader(error: &Error) -> bool {
    matches!(error, Error::Status(status) if status.message == RpcError::NoLeader.text())
}

/// Whether any member accepts a request that requires a leader. Members check that before permissions.
async fn finds_leader(fanout: &Fanout) -> bool {
    let search = fanout.first(|member| async move {
        let request = RangeRequest {
            key: "\0".into(),
            serializable: true,
            count_only: true,
            ..RangeRequest::default()
        };
        // The call itself would wait for a member that is down.
        member.connect().await.ok()?;
        let method = Upstream::once(Method::Range.path());
        let response = member.call(method, &request.encode_to_vec()).await;
        (!response.is_err_and(|error| error.code() == Some(Code::Unavailable))).then_some(())
    });
    tokio::time::timeout(SEARCH_TIMEOUT, search).await == Ok(Some(()))
}
