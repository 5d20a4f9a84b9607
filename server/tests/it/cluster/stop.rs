//! A member shuts down in any cluster state, and fails the requests that cannot complete.

use rustix::process::Signal;
use tonic::transport::Endpoint;
use varve_proto::etcdserverpb::kv_client::KvClient;

use super::bootstrap::three;
use super::group::{Group, varve, wait_for};
use super::processes::SmallDisk;
use crate::client::{block_on, put};
use crate::harness::{get_from_peer, is_varve};

/// Stops a member. Varve must exit cleanly, which it does not if the shutdown timeout forces the exit.
#[track_caller]
fn stop(group: &mut Group, seat: usize, what: &str) {
    let status = group.seats[seat].stop();
    assert!(!is_varve() || status.success(), "{what}: {status}");
}

#[test]
fn the_members_of_a_cluster_stop_one_after_the_other() {
    let mut group = three().unwrap();
    let leader = group.leader();
    stop(&mut group, leader, "the leader");
    // With two left the next one hands over to the last; that one knows no leader then.
    let leader = group.leader();
    stop(&mut group, leader, "the next leader");
    for seat in &group.seats {
        assert!(!seat.output().contains("drain timeout expired"));
    }
    let last = group.running()[0];
    let url = group.seats[last].client_url();
    let waiting = std::thread::spawn(move || {
        block_on(async {
            let channel = Endpoint::from_shared(url).unwrap().connect().await.unwrap();
            KvClient::new(channel).put(put("k", "v")).await
        })
    });
    // It is under way once it is counted.
    wait_for("the request", || {
        let metrics = group.seats[last].metrics()?;
        metrics
            .contains("etcd_server_proposals_pending 1")
            .then_some(())
    });
    stop(&mut group, last, "the last, with a request that waits");
    let answer = waiting.join().unwrap().unwrap_err();
    eprintln!("the request ended with {answer:?}");
    assert!(!is_varve() || answer.message() == "etcdserver: server stopped");
}

#[test]
fn a_leader_stops_although_a_follower_stands_still() {
    let mut group = three().unwrap();
    let leader = group.leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for still in followers {
        group.seats[still].signal(Signal::STOP);
    }
    stop(&mut group, leader, "the leader of members that stand still");
    for still in followers {
        group.seats[still].signal(Signal::CONT);
    }
}

#[test]
fn a_member_without_a_leader_stops() {
    let mut group = Group::new(vec![varve("3.6"), varve("3.6"), varve("3.6")]).unwrap();
    group.start(0, &[0, 1, 2], "new");
    wait_for("its answer to other members", || {
        get_from_peer(group.seats[0].address, "/version")
    });
    stop(&mut group, 0, "a member without a leader");
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn a_member_whose_disk_is_full_stops_when_it_is_told_to() {
    let disk = SmallDisk::mount(300).unwrap();
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    disk.start(&mut group);
    disk.fill(0);
    // The log has its space already; the database finds none when it commits, at the latest with the stop.
    let value = "v".repeat(100 << 10);
    group.ctl(&[0], &["put", "k", &value]);
    group.seats[0].stop();
    assert!(
        !group.seats[0]
            .output()
            .contains("graceful shutdown timed out")
    );
}
