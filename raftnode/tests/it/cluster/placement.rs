//! Leader priorities and serving learners, in virtual time.
use std::time::Duration;

use varve_proto::raftpb::ConfChangeType;
use varve_raftnode::Role;

use super::world::{Settings, World};

const BEST: u64 = 3;
const SECOND: u64 = 2;
const ARBITER: u64 = 1;

fn set_priority(world: &World, id: u64) {
    world
        .node(id)
        .set_leader_priority(u16::try_from(id - 1).unwrap());
}

fn restart(world: &mut World, id: u64) {
    world.start(id).unwrap();
    set_priority(world, id);
}

/// Runs for `ticks` and returns the sequence of leaders.
fn leaders(world: &mut World, ticks: usize) -> Vec<u64> {
    let mut leaders = Vec::new();
    for _ in 0..ticks {
        world.round();
        leaders.extend(world.leader());
    }
    leaders.dedup();
    leaders
}

fn sites() -> World {
    let mut world = World::new(3, Settings::default());
    for id in 1..=3 {
        set_priority(&world, id);
    }
    let leaders = leaders(&mut world, 150);
    assert!(
        leaders == [BEST] || leaders == [SECOND, BEST],
        "{leaders:?}"
    );
    world
}

#[test]
fn an_arbiter_leaves_elections_to_the_others() {
    let mut world = sites();
    for round in 0..12 {
        world.kill(BEST);
        if round % 2 == 0 {
            world.node(ARBITER).report_down(BEST);
            world.node(SECOND).report_down(BEST);
        }
        assert_eq!(leaders(&mut world, 30), [SECOND], "round {round}");
        restart(&mut world, BEST);
        assert_eq!(leaders(&mut world, 90), [SECOND], "round {round}");
        assert_eq!(leaders(&mut world, 700), [SECOND, BEST], "round {round}");
    }
}

#[test]
fn survivors_campaign_in_the_order_of_their_priorities() {
    let mut world = World::new(5, Settings::default());
    for id in 1..=5 {
        set_priority(&world, id);
    }
    assert_eq!(leaders(&mut world, 150).last(), Some(&5));
    world.kill(5);
    for id in 1..=4 {
        world.node(id).report_down(5);
    }
    assert_eq!(leaders(&mut world, 5), [4]);
}

#[test]
fn an_arbiter_with_the_only_complete_log_leads_briefly() {
    let mut world = sites();
    world.network.lock().isolate(SECOND, 1..=3);
    let data = world.put(BEST);
    world.kill(BEST);
    world.network.lock().heal();
    assert_eq!(leaders(&mut world, 35), [ARBITER, SECOND]);
    assert!(world.has(SECOND, &data));
}

#[test]
fn a_cluster_of_arbiters_elects_a_leader_and_keeps_it() {
    let mut world = World::new(3, Settings::default());
    for id in 1..=3 {
        world.node(id).set_leader_priority(0);
    }
    assert_eq!(leaders(&mut world, 300).len(), 1);
}

#[test]
fn a_leader_that_an_operator_chose_stays_for_its_term() {
    let mut world = sites();
    world
        .node(BEST)
        .transfer_leader(Some(ARBITER), Box::new(drop))
        .unwrap();
    assert_eq!(leaders(&mut world, 300), [ARBITER]);
    world.kill(BEST);
    assert_eq!(leaders(&mut world, 50), [ARBITER]);
    restart(&mut world, BEST);
    assert_eq!(leaders(&mut world, 300), [ARBITER]);
    world
        .node(ARBITER)
        .retire(vec![SECOND], Box::new(drop))
        .unwrap();
    assert_eq!(leaders(&mut world, 300), [SECOND, BEST]);
}

#[test]
fn a_stopping_leader_picks_the_best_successor_and_does_not_lead_again() {
    let mut world = sites();
    world
        .node(BEST)
        .retire(vec![ARBITER, SECOND], Box::new(drop))
        .unwrap();
    assert_eq!(leaders(&mut world, 300), [SECOND]);
}

#[test]
fn priority_does_not_return_leadership_to_a_stalled_disk() {
    let mut world = sites();
    let term = world.node(BEST).status().term;
    for _ in 0..400 {
        world.propose(SECOND);
        world.round_without(&[(BEST, Role::Wal)]);
    }
    assert_eq!(world.leader(), Some(SECOND));
    assert_eq!(world.node(SECOND).status().term, term + 1);
    world.round();
    world.put(SECOND);
    assert_eq!(leaders(&mut world, 150), [SECOND, BEST]);
}

#[test]
fn a_voter_that_cannot_apply_does_not_receive_leadership() {
    let mut world = sites();
    world.node(SECOND).set_leader_priority(9);
    for _ in 0..300 {
        // A single entry would be applied on the Raft thread.
        for _ in 0..8 {
            world.propose(BEST);
        }
        world.round_without(&[(SECOND, Role::Apply)]);
        assert_eq!(world.leader(), Some(BEST));
    }
    assert_eq!(leaders(&mut world, 150), [BEST, SECOND]);
}

#[test]
fn transfers_to_a_member_that_keeps_crashing_become_rare() {
    let mut world = sites();
    let mut crashes = 0;
    // Ten minutes allow fifty transfers without a backoff.
    for _ in 0..6000 {
        if world.leader() == Some(BEST) {
            crashes += 1;
            world.kill(BEST);
            world.elect();
            restart(&mut world, BEST);
        }
        world.round();
    }
    assert!((4..=7).contains(&crashes), "{crashes}");
}

#[test]
fn a_serving_learner_notices_each_kind_of_partition() {
    let mut world = sites();
    world.change(BEST, ConfChangeType::ConfChangeAddLearnerNode, 4);
    world.add_slot(4);
    world.start(4).unwrap();
    world.node(4).set_serve_as_learner(true);
    // A learner's priority has no effect.
    set_priority(&world, 4);
    let lag = |world: &World| world.node(4).published().replication_lag().unwrap();
    for (from, to, known_leader) in [(BEST, 4, 0), (4, BEST, BEST)] {
        assert_eq!(leaders(&mut world, 150), [BEST]);
        assert!(lag(&world) <= Duration::from_millis(500));
        world.network.lock().cut_one_way(from, to);
        leaders(&mut world, 50);
        assert!(lag(&world) >= Duration::from_secs(5));
        assert_eq!(world.node(4).status().leader, known_leader);
        world.network.lock().heal();
    }
    assert_eq!(world.node(SECOND).published().replication_lag(), None);
}

#[test]
fn a_transfer_does_not_cut_off_a_follower() {
    let mut world = sites();
    world.network.lock().isolate(SECOND, [ARBITER]);
    world.node(SECOND).set_leader_priority(9);
    // The first tick reports the lost connection along with the new priority.
    assert_eq!(leaders(&mut world, 300), [BEST]);
    world.kill(ARBITER);
    assert_eq!(leaders(&mut world, 30), [BEST, SECOND]);
}

#[test]
fn an_operator_can_choose_the_current_leader() {
    let mut world = sites();
    world
        .node(BEST)
        .transfer_leader(Some(BEST), Box::new(drop))
        .unwrap();
    world.node(SECOND).set_leader_priority(9);
    assert_eq!(leaders(&mut world, 300), [BEST]);
}

#[test]
fn a_voter_that_learns_the_membership_from_a_snapshot_gets_leadership() {
    let mut world = World::new(2, super::snapshots::thrifty());
    let leader = world.elect();
    world.add_slot(BEST);
    world.change(leader, ConfChangeType::ConfChangeAddNode, BEST);
    for _ in 0..50 {
        world.put(leader);
    }
    world.start(BEST).unwrap();
    world.node(BEST).set_leader_priority(u16::MAX);
    assert_eq!(leaders(&mut world, 300), [leader, BEST]);
    assert!(world.network.lock().snapshots >= 1);
}
