//! Leaders that are killed or stand still while clients write.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use varve_proto::etcdserverpb::auth_client::AuthClient;
use varve_proto::etcdserverpb::{
    AuthenticateRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest,
    PutRequest,
};
use varve_proto::v3lockpb::lock_client::LockClient;
use varve_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::bootstrap::three;
use super::long;
use super::traffic::{Plan, Traffic};
use crate::client::{Client, block_on, get, put};

#[test]
fn no_acknowledged_write_is_lost_when_leaders_are_killed() {
    let mut group = three().unwrap();
    let urls = group.urls();
    let traffic = Traffic::start(urls.clone(), Plan::default());
    traffic.wait_progress(&urls);
    let rounds = if long() { 50 } else { 3 };
    let mut took = Vec::new();
    for _ in 0..rounds {
        let leader = group.leader();
        let began = Instant::now();
        group.seats[leader].kill();
        let next = group.leader();
        took.push(began.elapsed());
        assert_ne!(leader, next);
        group.restart(leader);
    }
    traffic.wait_progress(&urls);
    took.sort();
    eprintln!(
        "{rounds} leaders killed: a new one after {:?} (median), {:?} (worst), as it says itself",
        took[took.len() / 2],
        took[took.len() - 1],
    );
    traffic.finish();
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn a_leader_that_stood_still_answers_no_stale_read() {
    let group = three().unwrap();
    let old = group.leader();
    let others: Vec<usize> = (0..3).filter(|&i| i != old).collect();
    group.ctl(&others, &["put", "k", "before"]);
    let lease = group.ctl(&[old], &["lease", "grant", "600"]);
    group.seats[old].signal(Signal::STOP);
    group.ctl_at_last(&others, &["put", "k", "after"]);
    // It has a request in its socket when it wakes up.
    let reader = std::thread::scope(|scope| {
        let reading =
            scope.spawn(|| group.ctl_at_last(&[old], &["get", "k", "--print-value-only"]));
        std::thread::sleep(Duration::from_millis(100));
        group.seats[old].signal(Signal::CONT);
        reading.join().unwrap()
    });
    assert_eq!(reader, "after\n");
    let id = lease.split(' ').nth(1).unwrap();
    let ttl = group.ctl_at_last(&[old], &["lease", "timetolive", id]);
    assert!(ttl.contains("granted with TTL(600s)"), "{ttl}");
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn a_leader_that_stood_still_for_three_seconds_tells_nobody_of_its_past() {
    let group = three().unwrap();
    let urls = group.urls();
    let traffic = Traffic::start(urls.clone(), Plan::default());
    // Clients of all members have requests in the sockets of the one that stands still; those of the
    // others go on, so that what it knew is soon of the past.
    for _ in 0..if long() { 20 } else { 2 } {
        traffic.wait_progress(&urls);
        let old = group.leader();
        group.seats[old].signal(Signal::STOP);
        std::thread::sleep(Duration::from_secs(3));
        group.seats[old].signal(Signal::CONT);
    }
    traffic.wait_progress(&urls);
    traffic.finish();
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn survivors_of_a_killed_leader_do_not_wait_for_the_election_timeout() {
    let mut group = super::repair::cluster(3, &[]);
    let leader = group.leader();
    group.seats[leader].kill();
    let next = group.leader();
    assert!(group.seats[next].actions("early_election") > 0);
}

#[test]
fn a_write_forwarded_to_a_frozen_leader_completes_exactly_once() {
    let group = super::repair::cluster(3, &["--election-timeout=2000"]);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    group.seats[leader].signal(Signal::STOP);
    group.ctl(&[follower], &["put", "once", "x"]);
    group.seats[leader].signal(Signal::CONT);
    group.equal_hashes();
    let key = group.ctl(&[leader], &["get", "once", "-w", "json"]);
    assert_eq!(super::group::field(&key, "version"), Some(1), "{key}");
}

#[test]
fn repeated_leadership_transfers_do_not_keep_a_lease_alive() {
    let group = super::repair::cluster(3, &[]);
    let granted = group.ctl(&[0], &["lease", "grant", "6"]);
    group.ctl(
        &[0],
        &[
            "put",
            "leased",
            "x",
            "--lease",
            granted.split(' ').nth(1).unwrap(),
        ],
    );
    super::group::wait_for("the lease to expire", || {
        let leader = group.leader();
        group.try_ctl(
            &[leader],
            &["move-leader", &group.id(leader, (leader + 1) % 3)],
        );
        std::thread::sleep(Duration::from_millis(300));
        group
            .ctl_at_last(&[leader], &["get", "leased"])
            .is_empty()
            .then_some(())
    });
    assert!(
        group
            .seats
            .iter()
            .any(|seat| seat.actions("lease_handover") > 0)
    );
}

/// A keep-alive stream for a new lease.
struct KeepAlive {
    id: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAlive {
    const TTL: i64 = 600;

    async fn start(client: &mut Client) -> Self {
        let id = client.grant(Self::TTL, 0).await;
        let (requests, receiver) = mpsc::channel(1);
        requests.send(LeaseKeepAliveRequest { id }).await.unwrap();
        let call = client.lease.lease_keep_alive(ReceiverStream::new(receiver));
        let mut responses = call.await.unwrap().into_inner();
        assert_eq!(responses.message().await.unwrap().unwrap().ttl, Self::TTL);
        Self {
            id,
            requests,
            responses,
        }
    }

    /// Sends a renewal that must stay pending.
    async fn send_pending(&mut self) {
        let request = LeaseKeepAliveRequest { id: self.id };
        self.requests.send(request).await.unwrap();
        let response = timeout(Duration::from_secs(1), self.responses.message()).await;
        assert!(response.is_err(), "{response:?}");
    }
}

/// The leader cannot know that it has no successor. The long election timeout keeps it from stepping down.
#[test]
fn a_leader_renews_a_lease_only_once_a_quorum_confirms_it() {
    let group = super::repair::cluster(3, &["--election-timeout=50000"]);
    let leader = group.leader();
    let signal_followers = |signal| {
        for offset in [1, 2] {
            group.seats[(leader + offset) % 3].signal(signal);
        }
    };
    block_on(async {
        let mut client = Client::connect_to(group.seats[leader].client_url()).await;
        let mut lease = KeepAlive::start(&mut client).await;
        signal_followers(Signal::STOP);
        // Once a read has waited for ten heartbeats, the last confirmation has expired.
        while timeout(Duration::from_secs(1), client.kv.range(get("k")))
            .await
            .is_ok()
        {}
        lease.send_pending().await;
        signal_followers(Signal::CONT);
        let response = lease.responses.message().await.unwrap().unwrap();
        assert_eq!(response.ttl, KeepAlive::TTL);
    });
}

#[test]
fn a_deposed_leader_does_not_renew_a_lease_that_its_successor_revoked() {
    let group = super::repair::cluster(3, &[]);
    let old = group.leader();
    let others = [(old + 1) % 3, (old + 2) % 3];
    block_on(async {
        let mut client = Client::connect_to(group.seats[old].client_url()).await;
        let mut lease = KeepAlive::start(&mut client).await;
        group.seats[old].signal(Signal::STOP);
        group.ctl_at_last(&others, &["put", "k", "after the election"]);
        group.ctl(&others, &["lease", "revoke", &format!("{:x}", lease.id)]);
        lease.send_pending().await;
        group.seats[old].signal(Signal::CONT);
        let response = lease.responses.message().await;
        assert!(
            !matches!(&response, Ok(Some(renewed)) if renewed.ttl > 0),
            "{response:?}"
        );
    });
}

#[test]
fn a_renewal_forwarded_to_a_frozen_leader_goes_to_its_successor() {
    let group = super::repair::cluster(3, &["--election-timeout=2000"]);
    let leader = group.leader();
    block_on(async {
        let mut client = Client::connect_to(group.seats[(leader + 1) % 3].client_url()).await;
        let mut lease = KeepAlive::start(&mut client).await;
        group.seats[leader].signal(Signal::STOP);
        let request = LeaseKeepAliveRequest { id: lease.id };
        lease.requests.send(request).await.unwrap();
        let response = lease.responses.message().await;
        group.seats[leader].signal(Signal::CONT);
        assert_eq!(response.unwrap().unwrap().ttl, KeepAlive::TTL);
    });
}

#[test]
fn a_follower_lists_over_16_mib_of_lease_keys() {
    const KEYS: usize = 17;
    let group = super::repair::cluster(2, &["--election-timeout=10000"]);
    let follower = (group.leader() + 1) % 2;
    block_on(async {
        let mut client = Client::connect_to(group.seats[follower].client_url()).await;
        let id = client.grant(KeepAlive::TTL, 0).await;
        for extra in 0..KEYS {
            let request = PutRequest {
                lease: id,
                ..put(&"k".repeat((1 << 20) + extra), "")
            };
            client.kv.put(request).await.unwrap();
        }
        let mut leases = client.lease.max_decoding_message_size(usize::MAX);
        let response = leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true });
        assert_eq!(response.await.unwrap().into_inner().keys.len(), KEYS);
    });
}

#[test]
fn a_lagging_follower_does_not_list_lease_keys_without_permission() {
    let group = super::repair::cluster(3, &["--election-timeout=50000", "--bcrypt-cost=4"]);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    let root = ["--user=root:x", "put", "secret", "x", "--lease=7"];
    block_on(async {
        let url = group.seats[follower].client_url();
        let mut client = Client::connect_to(url.clone()).await;
        let id = client.grant(KeepAlive::TTL, 7).await;
        for command in [
            "user add root:x",
            "user add guest:x",
            "user grant-role root root",
            "auth enable",
        ] {
            group.ctl(&[follower], &command.split(' ').collect::<Vec<_>>());
        }
        let login = AuthenticateRequest {
            name: "guest".to_owned(),
            password: "x".to_owned(),
        };
        let mut auth = AuthClient::connect(url).await.unwrap();
        let token = auth.authenticate(login).await.unwrap().into_inner().token;
        group.seats[follower].signal(Signal::STOP);
        group.ctl(&[leader], &root);
        let mut request = tonic::Request::new(LeaseTimeToLiveRequest { id, keys: true });
        request
            .metadata_mut()
            .insert("token", token.parse().unwrap());
        let mut listing = Box::pin(client.lease.lease_time_to_live(request));
        timeout(Duration::from_millis(200), &mut listing)
            .await
            .unwrap_err();
        group.seats[follower].signal(Signal::CONT);
        let denied = listing.await.unwrap_err();
        assert_eq!(denied.code(), tonic::Code::PermissionDenied, "{denied}");
    });
}

#[test]
fn a_canceled_lock_call_does_not_release_the_lock_that_its_retry_acquired() {
    let group = super::repair::cluster(2, &["--election-timeout=50000"]);
    let leader = group.leader();
    let follower = &group.seats[(leader + 1) % 2];
    block_on(async {
        let url = group.seats[leader].client_url();
        let mut client = Client::connect_to(url.clone()).await;
        let mut locks = LockClient::connect(url).await.unwrap();
        let request = LockRequest {
            name: "name".into(),
            lease: client.grant(KeepAlive::TTL, 0).await,
        };
        let stall = Duration::from_millis(500);
        follower.signal(Signal::STOP);
        // The signal takes effect asynchronously.
        while timeout(stall, client.kv.range(get("k"))).await.is_ok() {}
        timeout(stall, locks.lock(request.clone()))
            .await
            .unwrap_err();
        let mut retry = Box::pin(locks.lock(request));
        timeout(stall, &mut retry).await.unwrap_err();
        follower.signal(Signal::CONT);
        let key = retry.await.unwrap().into_inner().key;
        // The canceled call cleans up in the background.
        for _ in 0..5 {
            client.put("later", "").await;
        }
        let owner = client.kv.range(get(str::from_utf8(&key).unwrap())).await;
        assert_eq!(owner.unwrap().into_inner().count, 1);
    });
}

#[test]
fn the_retry_of_a_canceled_lock_call_waits_for_a_contended_lock() {
    let group = super::repair::cluster(2, &["--election-timeout=50000"]);
    let leader = group.leader();
    let follower = &group.seats[(leader + 1) % 2];
    block_on(async {
        let url = group.seats[leader].client_url();
        let mut client = Client::connect_to(url.clone()).await;
        let mut locks = LockClient::connect(url).await.unwrap();
        let request = |lease| LockRequest {
            name: "name".into(),
            lease,
        };
        let owner = client.grant(KeepAlive::TTL, 0).await;
        let waiter = client.grant(KeepAlive::TTL, 0).await;
        let owned = locks.lock(request(owner)).await.unwrap().into_inner().key;
        let stall = Duration::from_millis(500);
        follower.signal(Signal::STOP);
        timeout(stall, locks.lock(request(waiter)))
            .await
            .unwrap_err();
        let mut other = locks.clone();
        let mut retry = Box::pin(other.lock(request(waiter)));
        timeout(stall, &mut retry).await.unwrap_err();
        follower.signal(Signal::CONT);
        // The canceled call cleans up in the background.
        for _ in 0..5 {
            client.put("later", "").await;
        }
        locks.unlock(UnlockRequest { key: owned }).await.unwrap();
        let key = retry.await.unwrap().into_inner().key;
        let held = client.kv.range(get(str::from_utf8(&key).unwrap())).await;
        assert_eq!(held.unwrap().into_inner().count, 1);
    });
}
