//! Forwarded proposals across a partition. Raft neither retransmits nor deduplicates them.
use std::time::Duration;

use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::Transport as _;

use super::member::{Member, Options, Report, eventually, message};
use super::proxy::{Faults, Proxy};

const FOLLOWER: u64 = 0xa1;
const LEADER: u64 = 0xb2;

fn proposal(index: u64) -> Message {
    Message {
        index,
        ..message(MessageType::MsgProp, FOLLOWER, LEADER)
    }
}

/// A member and the proxy in front of it.
struct Site(Member, Proxy);

async fn partitioned() -> [Site; 2] {
    let members = [Member::start(FOLLOWER).await, Member::start(LEADER).await];
    let sites = members.map(|member| {
        let proxy = Proxy::new(member.address);
        Site(member, proxy)
    });
    let [follower, leader] = &sites;
    follower.0.add_at(LEADER, &leader.1.url());
    leader.0.add_at(FOLLOWER, &follower.1.url());
    // Both streams must be open at both ends.
    for (site, other) in [(follower, LEADER), (leader, FOLLOWER)] {
        site.0.has_streams_to(other).await;
        eventually("two rounds of stream heartbeats", || {
            site.0.peers.figures().members[0].received_bytes >= 2 * (1 + 28)
        })
        .await;
    }
    for site in &sites {
        site.1.set(Faults {
            cuts_close: true,
            ..Faults::cut()
        });
    }
    sites
}

/// Waits until the message stream from `site` has timed out and was dialed again.
async fn redialed(site: &Site) {
    let before = site.1.message_streams();
    eventually("a new dial", || site.1.message_streams() > before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_in_flight_survives_the_read_timeout() {
    let [follower, mut leader] = partitioned().await;
    follower.0.peers.send(vec![proposal(1)]);
    redialed(&follower).await;
    follower.1.heal();
    leader.1.heal();
    assert_eq!(leader.0.message().await, proposal(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_after_a_partition_avoids_the_stale_stream() {
    let [follower, mut leader] = partitioned().await;
    redialed(&leader).await;
    // The follower reconnects first, and forwards what has waited as soon as it hears from the leader.
    // It also responds to the backlog of heartbeats.
    leader.1.heal();
    let mut burst = vec![message(MessageType::MsgHeartbeatResp, FOLLOWER, LEADER); 1000];
    burst.extend((1..=100).map(proposal));
    follower.0.peers.send(burst);
    let mut indexes = Vec::new();
    while indexes.len() < 100 {
        let received = leader.0.message().await;
        indexes.extend((received.r#type() == MessageType::MsgProp).then_some(received.index));
    }
    indexes.sort_unstable();
    assert_eq!(indexes, (1..=100).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_posted_proposal_is_not_repeated_when_its_response_is_lost() {
    let options = |id| Options {
        read: Duration::from_mins(1),
        ..Options::new(id)
    };
    let mut follower = Member::with(options(FOLLOWER)).await;
    let mut leader = Member::with(options(LEADER)).await;
    let proxy = Proxy::new(leader.address);
    follower.peers.add_remote(LEADER, &[proxy.url()]);
    // Gives each of the four senders a connection to reuse.
    proxy.set(Faults::cut());
    follower.peers.send(vec![proposal(0); 4]);
    eventually("four connections", || proxy.accepted() == 4).await;
    proxy.heal();
    for _ in 0..4 {
        assert_eq!(leader.message().await, proposal(0));
    }
    let size = varve_proto::prost::Message::encoded_len(&proposal(0)) as u64;
    eventually("four responses", || {
        follower.peers.figures().members[0].sent_bytes == 4 * size
    })
    .await;

    proxy.set(Faults {
        cut_from_target: true,
        ..Faults::default()
    });
    follower.peers.send(vec![proposal(1)]);
    assert_eq!(leader.message().await, proposal(1));
    proxy.break_connections();
    proxy.heal();
    tokio::select! {
        repeated = leader.message() => panic!("delivered twice: {repeated:?}"),
        report = follower.reports.recv() => assert_eq!(report, Some(Report::Unreachable(LEADER))),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_that_expire_in_the_queue_count_as_send_failures() {
    let (follower, leader) = (Member::start(FOLLOWER).await, Member::start(LEADER).await);
    let proxy = Proxy::new(leader.address);
    proxy.set(Faults::cut());
    follower.peers.add_remote(LEADER, &[proxy.url()]);
    follower.peers.send((0..100).map(proposal).collect());
    eventually("a failure for each proposal", || {
        follower.peers.figures().members[0].sent_failures == 100
    })
    .await;
}
