//! Requests that wait for a leader or for a change before them, and those that nobody waits for any more.
use std::sync::mpsc::{TryRecvError, channel};

use bytes::Bytes;
use varve_proto::raftpb::ConfChangeType::ConfChangeAddLearnerNode;
use varve_proto::raftpb::{Entry, Message, MessageType};
use varve_raftnode::{RequestError, Role};

use super::world::{PATIENCE, Settings, TICK, World};

fn world() -> World {
    World::new(3, Settings::default())
}

/// A member whose two peers were killed, once it knows no leader any more.
fn alone(world: &mut World) -> u64 {
    let leader = world.elect();
    let alone = world.ids().into_iter().find(|id| *id != leader).unwrap();
    for id in world.ids() {
        if id != alone {
            world.kill(id);
        }
    }
    world.until("no leader", |w| w.node(alone).status().leader == 0);
    alone
}

fn come_back(world: &mut World) {
    for id in world.ids() {
        if !world.alive().contains(&id) {
            world.start(id).unwrap();
        }
    }
    world.elect();
}

fn abandon(world: &World, at: u64, ids: impl IntoIterator<Item = u64>) {
    world.running(at).told.lock().abandoned.extend(ids);
}

fn rounds(world: &mut World, time: std::time::Duration) {
    for _ in 0..=time.as_millis() / TICK.as_millis() {
        world.round();
    }
}

#[test]
fn a_change_after_one_that_was_answered_is_taken_although_the_leader_has_still_to_apply_that() {
    let mut world = world();
    let leader = world.elect();
    let follower = world.ids().into_iter().find(|id| *id != leader).unwrap();
    let held = [(leader, Role::Apply)];
    for (at, first) in [(follower, 8), (leader, 10)] {
        let learns = |world: &World, id: u64, who: u64| {
            world.running(id).conf_state.lock().learners.contains(&who)
        };
        world.change(at, ConfChangeAddLearnerNode, first);
        while !learns(&world, follower, first) {
            world.round_without(&held);
        }
        assert!(!learns(&world, leader, first));
        // A client that was told by the follower asks for more.
        world.change(at, ConfChangeAddLearnerNode, first + 1);
        world.round_without(&held);
        world.until("both have taken effect", |w| learns(w, leader, first + 1));
        assert!(learns(&world, leader, first));
    }
    world.agree();
}

#[test]
fn a_new_leader_takes_a_change_once_it_has_applied_what_it_found() {
    let mut world = world();
    let old = world.elect();
    let new = world.ids().into_iter().find(|id| *id != old).unwrap();
    let held = [(new, Role::Apply)];
    for _ in 0..3 {
        world.propose(old);
    }
    world.round_without(&held);
    world
        .node(old)
        .transfer_leader(Some(new), Box::new(|_| {}))
        .unwrap();
    world.round_without(&held);
    assert!(world.node(new).status().is_leader);
    world.change(new, ConfChangeAddLearnerNode, 8);
    world.round_without(&held);
    world.until("it takes effect", |w| {
        w.running(old).conf_state.lock().learners == [8]
    });
}

#[test]
fn what_waits_for_a_leader_ends_with_its_request() {
    let mut world = world();
    let alone = alone(&mut world);
    let node = world.node(alone).clone();
    let given_up = Bytes::from_static(b"given up");
    let wanted = Bytes::from_static(b"wanted");
    node.propose(1001, given_up.clone()).unwrap();
    node.propose(1002, wanted.clone()).unwrap();
    // Its id is 1.
    world.change(alone, ConfChangeAddLearnerNode, 8);
    world.settle(&[]);
    abandon(&world, alone, [1, 1001]);
    come_back(&mut world);
    world.until("the other one", |w| w.has(alone, &wanted));
    world.put(alone);
    assert!(!world.has(alone, &given_up));
    assert!(world.running(alone).conf_state.lock().learners.is_empty());
}

#[test]
fn what_others_passed_on_ends_when_their_clients_must_have_given_up() {
    let mut world = world();
    let alone = alone(&mut world);
    let pass_on = |world: &World, data: &'static [u8]| {
        let entry = Entry {
            data: Some(Bytes::from_static(data)),
            ..Entry::default()
        };
        let message = Message {
            r#type: MessageType::MsgProp as i32,
            from: 1 + alone % 3,
            to: alone,
            entries: vec![entry],
            ..Message::default()
        };
        world.node(alone).receive(message).unwrap();
        Bytes::from_static(data)
    };
    let old = pass_on(&world, b"old");
    rounds(&mut world, PATIENCE);
    let new = pass_on(&world, b"new");
    come_back(&mut world);
    world.until("the new one", |w| w.has(alone, &new));
    world.put(alone);
    assert!(!world.has(alone, &old));
}

#[test]
fn malformed_messages_from_a_peer_stop_no_member() {
    let mut world = world();
    let leader = world.elect();
    let proposal = Message {
        r#type: MessageType::MsgProp as i32,
        from: 1 + leader % 3,
        to: leader,
        entries: vec![Entry {
            r#type: 9,
            ..Entry::default()
        }],
        ..Message::default()
    };
    let applied = Message {
        r#type: MessageType::MsgStorageApplyResp as i32,
        from: varve_raft::LOCAL_APPLY_THREAD,
        to: leader,
        entries: vec![Entry {
            index: 1000,
            ..Entry::default()
        }],
        ..Message::default()
    };
    for message in [proposal, applied] {
        world.node(leader).receive(message).unwrap();
        world.put(leader);
    }
    world.agree();
}

#[test]
fn requests_that_nobody_waits_for_leave_room_for_others() {
    let mut world = world();
    let alone = alone(&mut world);
    let node = world.node(alone).clone();
    let (done, answer) = channel();
    let done = Box::new(move |index| {
        let _gone = done.send(index);
    });
    node.read_index(done).unwrap();
    let mut ids = 5000..;
    let full = ids.find(|id| node.propose(*id, Bytes::from_static(b"much")).is_err());
    let refused = node.propose(1, Bytes::new()).unwrap_err();
    assert_eq!(refused, RequestError::TooMany);
    abandon(&world, alone, 5000..full.unwrap());
    world.round();
    let wanted = world.propose(alone);
    assert_eq!(answer.try_recv().unwrap_err(), TryRecvError::Empty);
    rounds(&mut world, PATIENCE);
    assert_eq!(answer.try_recv().unwrap_err(), TryRecvError::Disconnected);
    come_back(&mut world);
    world.until("the wanted one", |w| w.has(alone, &wanted));
    world.agree();
    assert_eq!(world.history.len(), 1);
}
