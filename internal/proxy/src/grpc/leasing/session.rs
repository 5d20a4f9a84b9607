//! The lease on which all possession hangs, and the watcher that hears when others want a key.
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use varve_client::{Error, watch_prefix};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, WatchCreateRequest,
};
use varve_proto::mvccpb::event::EventType;

use super::{Leasing, REVOKE, if_created_at};

/// Seconds that a lease outlives its proxy; writers of its keys wait for so long.
const TTL: i64 = 10;

/// The lease counts for less here than at the cluster, since an answer may belong to an older request for it.
const MARGIN: Duration = Duration::from_secs(2);

/// Pause between two sessions.
const PAUSE: Duration = Duration::from_millis(500);

/// Attempts to delete an ownership key. After that the session ends, which releases all keys.
const ATTEMPTS: usize = 5;

/// Owns keys from now on. `unwanted`: keys of ownership to be deleted.
pub(super) async fn run(leasing: Arc<Leasing>, mut unwanted: mpsc::UnboundedReceiver<Bytes>) {
    loop {
        if let Err(error) = session(&leasing, &mut unwanted).await {
            tracing::warn!(%error, "lost the leasing session and its key ownership; retrying");
        }
        leasing.owned.lock().end();
        tokio::time::sleep(PAUSE).await;
    }
}

/// One lease, from its grant to its end.
async fn session(
    leasing: &Arc<Leasing>,
    unwanted: &mut mpsc::UnboundedReceiver<Bytes>,
) -> Result<(), Error> {
    let client = &leasing.client;
    let mut asked = Instant::now();
    let granted = client.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 });
    let granted = granted.await?;
    let lease = granted.id;
    let lasts = Duration::from_secs(granted.ttl.unsigned_abs()).saturating_sub(MARGIN);
    let watch = WatchCreateRequest {
        start_revision: granted.header.map_or(0, |header| header.revision) + 1,
        ..watch_prefix(leasing.prefix.clone())
    };
    let mut watcher = client.watch(watch).await?;
    let mut kept = client.keep_alive(lease);
    let now = Instant::now();
    leasing.owned.lock().keep(lease, asked + lasts, now);
    asked = now;
    let mut deletions = JoinSet::new();
    let ended = loop {
        tokio::select! {
            answer = kept.next() => match answer {
                Ok(_) => {
                    // It was asked for after the last answer had come.
                    let now = Instant::now();
                    leasing.owned.lock().keep(lease, asked + lasts, now);
                    asked = now;
                }
                Err(error) => break error,
            },
            told = watcher.next() => match told {
                Some(Ok(told)) => {
                    for event in told.events {
                        let is_deleted = event.r#type() == EventType::Delete;
                        let kv = event.kv.unwrap_or_default();
                        if is_deleted {
                            leasing.owned.lock().let_go(&kv.key, Instant::now());
                            leasing.released.send_replace(());
                        } else if kv.value == REVOKE && kv.lease == lease {
                            leasing.owned.lock().let_go(&kv.key, Instant::now());
                            leasing.discard(&kv.key);
                        }
                    }
                }
                Some(Err(error)) => break error,
                None => return Ok(()),
            },
            Some(owner) = unwanted.recv() => {
                deletions.spawn(delete(Arc::clone(leasing), owner, lease));
            }
            Some(deleted) = deletions.join_next() => {
                // Writers ask only once, so they would wait for as long as the lease lives.
                if let Ok(Err(error)) = deleted {
                    break error;
                }
            }
        }
    };
    leasing.owned.lock().end();
    // What is left of it ends by itself.
    drop(client.lease_revoke(LeaseRevokeRequest { id: lease }).await);
    Err(ended)
}

/// Deletes a key of ownership if it hangs on this lease. Each attempt is for the very key that was found, so that one
/// that takes effect late does not hit the next.
async fn delete(leasing: Arc<Leasing>, owner: Bytes, lease: i64) -> Result<(), Error> {
    let client = &leasing.client;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let deleted = async {
            let found = client.get(owner.clone()).await?;
            let Some(kv) = found.kvs.into_iter().find(|kv| kv.lease == lease) else {
                return Ok(());
            };
            // The key may have been acquired again since it was discarded.
            leasing.owned.lock().let_go(&owner, Instant::now());
            let request = DeleteRangeRequest {
                key: owner.clone(),
                ..DeleteRangeRequest::default()
            };
            let request = Request::RequestDeleteRange(request);
            client
                .txn(if_created_at(owner.clone(), kv.create_revision, request))
                .await?;
            Ok::<_, Error>(())
        };
        match deleted.await {
            Err(error) if attempts < ATTEMPTS => {
                tracing::warn!(%error, "failed to release ownership of a key");
            }
            outcome => return outcome,
        }
        tokio::time::sleep(PAUSE).await;
    }
}
