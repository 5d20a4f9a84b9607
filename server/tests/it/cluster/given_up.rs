//! What a member without a leader refuses does not happen later: by Varve as by etcd 3.5.1.

use std::time::Duration;

use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use varve_proto::etcdserverpb::auth_client::AuthClient;
use varve_proto::etcdserverpb::kv_client::KvClient;
use varve_proto::etcdserverpb::lease_client::LeaseClient;
use varve_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, LeaseGrantRequest, MoveLeaderRequest, StatusRequest,
};
use varve_proto::v3electionpb::CampaignRequest;
use varve_proto::v3electionpb::election_client::ElectionClient;
use varve_proto::v3lockpb::LockRequest;
use varve_proto::v3lockpb::lock_client::LockClient;

use super::group::Group;
use super::refusals::with_three;
use crate::client::{Client, block_on, put};
use crate::harness::{Program, test_varve_and_etcd};

async fn connect(group: &Group, seat: usize) -> Channel {
    let endpoint = Endpoint::from_shared(group.seats[seat].client_url()).unwrap();
    endpoint.connect().await.unwrap()
}

async fn await_no_leader(channel: Channel) {
    let mut client = MaintenanceClient::new(channel);
    while client
        .status(StatusRequest {})
        .await
        .unwrap()
        .into_inner()
        .leader
        != 0
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Asks for writes in every way in which a client may stop to wait for one.
async fn write_in_vain(group: &Group, seat: usize) {
    let channel = connect(group, seat).await;
    let kv = KvClient::new(channel.clone());
    let (mut patient, mut cancelled, mut late) = (kv.clone(), kv.clone(), kv);
    let mut lease = LeaseClient::new(channel);
    let refused = async { patient.put(put("refused", "v")).await.unwrap_err() };
    let granted = async {
        let request = LeaseGrantRequest { id: 77, ttl: 600 };
        lease.lease_grant(request).await.unwrap_err()
    };
    let cancelled = async {
        let call = cancelled.put(put("cancelled", "v"));
        let soon = Duration::from_millis(200);
        assert!(timeout(soon, call).await.is_err());
    };
    let late = async {
        let mut request = tonic::Request::new(put("late", "v"));
        request.set_timeout(Duration::from_millis(500));
        late.put(request).await.unwrap_err()
    };
    let (refused, granted, (), _) = tokio::join!(refused, granted, cancelled, late);
    for error in [refused, granted] {
        let message = error.message();
        // etcd tells what its own clock said.
        let known = ["request timed out", "context deadline exceeded"];
        assert!(known.iter().any(|k| message.contains(k)), "{error}");
    }
}

fn a_write_that_was_refused_without_a_leader_does_not_happen_when_there_is_one(program: Program) {
    with_three(program, |mut group, _| {
        // All three of them: who is left may have led, or have followed.
        for left in 0..3 {
            let others: Vec<usize> = (0..3).filter(|&i| i != left).collect();
            for &other in &others {
                group.seats[other].kill();
            }
            block_on(async {
                await_no_leader(connect(&group, left).await).await;
                write_in_vain(&group, left).await;
            });
            for &other in &others {
                group.start(other, &[other], "existing");
            }
            for seat in 0..3 {
                group.wait_healthy(seat);
            }
            group.ctl(&[left], &["put", "after", "v"]);
            let keys = group.ctl(&[left], &["get", "", "--prefix", "--keys-only"]);
            assert_eq!(keys, "after\n\n");
            let leases = group.ctl(&[left], &["lease", "list"]);
            assert_eq!(leases, "found 0 leases\n");
        }
        group.equal_hashes();
        group.assert_no_damage();
    });
}
test_varve_and_etcd!(a_write_that_was_refused_without_a_leader_does_not_happen_when_there_is_one);

/// Starts writes that take different paths through the server, and cancels them. The lease must exist.
async fn cancel_writes(channel: Channel, lease: i64) {
    let mut kv = KvClient::new(channel.clone());
    let mut auth = AuthClient::new(channel.clone());
    let mut locks = LockClient::new(channel.clone());
    let mut elections = ElectionClient::new(channel.clone());
    let role = AuthRoleAddRequest {
        name: "canceled".into(),
    };
    let lock = LockRequest {
        name: "lock".into(),
        lease,
    };
    let campaign = CampaignRequest {
        name: "election".into(),
        lease,
        value: "v".into(),
    };
    let soon = Duration::from_millis(200);
    let (put, role, lock, campaign) = tokio::join!(
        timeout(soon, kv.put(put("canceled", "v"))),
        timeout(soon, auth.role_add(role)),
        timeout(soon, locks.lock(lock)),
        timeout(soon, elections.campaign(campaign))
    );
    assert!(put.is_err() && role.is_err() && lock.is_err() && campaign.is_err());
    // The member has read the cancellations when it responds to a later call.
    MaintenanceClient::new(channel)
        .status(StatusRequest {})
        .await
        .unwrap();
}

fn grant(group: &Group, seat: usize) -> i64 {
    block_on(async {
        let mut client = Client::connect_to(group.seats[seat].client_url()).await;
        client.grant(600, 0).await
    })
}

fn assert_no_canceled_write(group: &Group, seat: usize) {
    group.ctl(&[seat], &["put", "after", "v"]);
    let keys = group.ctl(&[seat], &["get", "", "--prefix", "--keys-only"]);
    assert_eq!(keys, "after\n\n");
    assert_eq!(group.ctl(&[seat], &["role", "list"]), "");
}

/// The leader returns while the member's own timeout for these requests is still running.
fn a_write_that_was_canceled_without_a_leader_does_not_happen_when_there_is_one(program: Program) {
    with_three(program, |mut group, _| {
        let lease = grant(&group, 0);
        for other in &mut group.seats[1..3] {
            other.kill();
        }
        block_on(async {
            let channel = connect(&group, 0).await;
            await_no_leader(channel.clone()).await;
            cancel_writes(channel, lease).await;
        });
        group.start(1, &[1], "existing");
        group.wait_healthy(0);
        assert_no_canceled_write(&group, 0);
    });
}
test_varve_and_etcd!(a_write_that_was_canceled_without_a_leader_does_not_happen_when_there_is_one);

#[test]
fn canceled_writes_that_were_lost_with_the_leader_are_not_retried_and_block_nothing() {
    let mut group = super::repair::cluster(3, &["--election-timeout=50000"]);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    group.ctl(&[follower], &["del", "", "--prefix"]);
    let lease = grant(&group, follower);
    group.seats[leader].signal(Signal::STOP);
    block_on(async {
        let channel = connect(&group, follower).await;
        cancel_writes(channel.clone(), lease).await;
        let value = "v".repeat(500_000);
        let large_put = || async {
            KvClient::new(channel.clone())
                .put(put("after", &value))
                .await
        };
        // Enough to fill the write gate.
        let burst = join_all((0..40).map(|_| large_put()));
        timeout(Duration::from_secs(1), burst).await.unwrap_err();
        group.seats[leader].kill();
        large_put().await.unwrap();
    });
    // The put did not wait for the lost writes to time out.
    let metrics = group.seats[follower].metrics().unwrap();
    assert!(metrics.contains("\netcd_server_proposals_failed_total 0\n"));
    assert_no_canceled_write(&group, follower);
}

#[test]
fn canceled_writes_that_were_dropped_without_an_election_block_nothing() {
    let group = super::repair::cluster(3, &["--election-timeout=5000"]);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    let target_id = u64::from_str_radix(&group.id(leader, follower), 16).unwrap();
    group.seats[follower].signal(Signal::STOP);
    block_on(async {
        let channel = connect(&group, leader).await;
        let value = "v".repeat(500_000);
        let large_put = || async { KvClient::new(channel.clone()).put(put("k", &value)).await };
        // The leader holds writes back until it gives the transfer up, and then drops the canceled ones.
        let mut maintenance = MaintenanceClient::new(channel.clone());
        let transfer = maintenance.move_leader(MoveLeaderRequest { target_id });
        drop(timeout(Duration::from_millis(500), transfer).await);
        let burst = join_all((0..40).map(|_| large_put()));
        drop(timeout(Duration::from_secs(1), burst).await);
        large_put().await.unwrap();
    });
    // The put did not wait for the dropped writes to time out.
    let metrics = group.seats[leader].metrics().unwrap();
    assert!(metrics.contains("\netcd_server_proposals_failed_total 0\n"));
}
