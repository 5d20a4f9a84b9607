//! Locks on a server that is over its quota.
use std::path::Path;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, alarm_request::AlarmAction,
};
use varve_client::{Client, Code, Mutex, Session};

use crate::cluster::{Cluster, test_each_server, with_cluster};
use crate::relay::Relay;

const QUOTA: &str = "--quota-backend-bytes=200000";

async fn exceed_the_quota(client: &Client) {
    while client.put("filler", vec![1; 30_000]).await.is_ok() {}
    // Lets the backend commit, so that the file exceeds the quota.
    tokio::time::sleep(Duration::from_millis(500)).await;
}

/// Frees the space of a single member, and disarms its alarm.
async fn recover(client: &Client) {
    let header = client.delete("filler").await.unwrap().header.unwrap();
    let compaction = CompactionRequest {
        revision: header.revision,
        physical: true,
    };
    client.compact(compaction).await.unwrap();
    client.defragment(DefragmentRequest {}).await.unwrap();
    let disarm = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id: header.member_id,
        alarm: AlarmType::Nospace.into(),
    };
    client.alarm(disarm).await.unwrap();
}

fn a_lock_is_released_over_the_quota(server: &Path) {
    with_cluster(server, 1, &[QUOTA], async |cluster: Cluster| {
        let client = cluster.client();
        let session = Session::new(&client, 600).await.unwrap();
        let mutex = Mutex::new(&session, "l");
        let held = mutex.lock().await.unwrap();
        exceed_the_quota(&client).await;
        held.unlock().await.unwrap();
        recover(&client).await;
        drop(mutex.lock().await.unwrap());
    });
}
test_each_server!(a_lock_is_released_over_the_quota);

/// Only etcd 3.5.1 makes the client fall back to an unconditional delete.
#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_delayed_unlock_cannot_release_the_next_lock() {
    let etcd = varve_testkit::etcd35("etcd");
    with_cluster(&etcd, 1, &[QUOTA], async |cluster: Cluster| {
        let (client, direct) = (cluster.client(), cluster.client());
        let session = Session::new(&client, 600).await.unwrap();
        client.keep_alive(session.lease()).next().await.unwrap();
        let mutex = Mutex::new(&session, "l");
        let held = mutex.lock().await.unwrap();
        let key = held.key().clone();
        exceed_the_quota(&direct).await;

        let relay = Relay::insert(&client).await;
        let mut delayed = tokio::select! {
            delayed = relay.delay("DeleteRange") => delayed,
            result = held.unlock() => panic!("the unlock sent no plain delete: {result:?}"),
        };
        client.set_endpoints(&cluster.urls()).unwrap();
        // The retry in the background releases the lock.
        while direct.get(key.clone()).await.unwrap().count > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        recover(&direct).await;

        let next = mutex.lock().await;
        delayed.deliver().await;
        let error = next.map(drop).unwrap_err();
        assert_eq!(error.code(), Some(Code::FailedPrecondition), "{error}");
        let resumed = Mutex::new(&Session::with_lease(&client, session.lease()), "l");
        let error = resumed.lock().await.map(drop).unwrap_err();
        assert_eq!(error.code(), Some(Code::FailedPrecondition), "{error}");
        drop(Mutex::new(&session, "other").lock().await.unwrap());
        let session = Session::new(&client, 600).await.unwrap();
        drop(Mutex::new(&session, "l").lock().await.unwrap());
    });
}
