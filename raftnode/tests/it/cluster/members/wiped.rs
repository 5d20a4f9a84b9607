//! A member that restarts without its files.
use bytes::Bytes;
use varve_proto::raftpb::ConfChangeType::{ConfChangeAddNode, ConfChangeRemoveNode};
use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::Role;
use varve_vfs::CrashRule;

use super::super::world::{ELECTION_TICKS, Settings, World, description, open_disk};

fn wipe(world: &mut World, id: u64) {
    world.add_slot(id);
    world.start(id).unwrap();
}

fn assert_no_leader(world: &mut World) {
    for _ in 0..6 * ELECTION_TICKS {
        world.round();
        assert_eq!(world.leader(), None);
    }
}

/// Only the returned members have the returned entry. They are down, and are a bare quorum.
fn with_stale_minority(size: u64, settings: Settings) -> (World, Vec<u64>, Bytes) {
    let mut world = World::new(size, settings);
    let leader = world.elect();
    world.put(leader);
    world.agree();
    let mut quorum = world.ids();
    quorum.sort_by_key(|id| *id != leader);
    let behind = quorum.split_off(quorum.len() / 2 + 1);
    for id in &behind {
        world.kill(*id);
    }
    for _ in 0..30 {
        world.put(leader);
    }
    let entry = world.put(leader);
    for id in &quorum {
        world.kill(*id);
    }
    for id in &behind {
        world.start(*id).unwrap();
    }
    (world, quorum, entry)
}

#[test]
fn it_elects_no_member_that_lacks_an_entry() {
    for size in [3, 5] {
        let (mut world, quorum, entry) = with_stale_minority(size, Settings::default());
        wipe(&mut world, quorum[0]);
        for rule in CrashRule::ALL {
            assert_no_leader(&mut world);
            world.cut_power(quorum[0], rule, 0);
            world.start(quorum[0]).unwrap();
        }
        for id in &quorum[1..] {
            world.start(*id).unwrap();
        }
        world.until("it has the entry", |w| w.has(quorum[0], &entry));
        assert!(!world.node(quorum[0]).published().abstains());
    }
}

#[test]
fn a_power_cut_at_any_step_of_catching_up_does_not_end_the_abstention() {
    for snapshot_count in [10, 1_000_000] {
        let settings = Settings {
            snapshot_count,
            ..Settings::default()
        };
        for (cut, rule) in (0..40).zip(CrashRule::ALL.into_iter().cycle()) {
            let (mut world, quorum, entry) = with_stale_minority(3, settings);
            let (wiped, intact) = (quorum[0], quorum[1]);
            world.start(intact).unwrap();
            let leader = world.elect();
            let index = world.applied(leader);
            wipe(&mut world, wiped);
            // Each round has one step of its WAL.
            for _ in 0..cut / 8 {
                world.round_without(&[(wiped, Role::Wal)]);
                world.step(wiped, Role::Wal);
            }
            world.cut_power(wiped, rule, cut);
            world.start(wiped).unwrap();
            if !world.node(wiped).published().abstains() {
                world.kill(wiped);
                assert!(open_disk(&world.slots[&wiped].fs).last_index() >= index);
                world.start(wiped).unwrap();
            }
            world.until("it has the entry", |w| w.has(wiped, &entry));
        }
    }
}

#[test]
fn it_does_not_help_a_deposed_leader_to_commit() {
    let mut world = World::new(3, Settings::default());
    let first = world.elect();
    world.put(first);
    world.agree();
    // The next leader has no acknowledgement from this member that would show the loss.
    world.kill(first);
    let deposed = world.elect();
    world.put(deposed);
    let frozen = world.slots.get_mut(&deposed).unwrap().running.take();
    world.start(first).unwrap();
    let leader = world.elect();
    let entry = world.put(leader);

    let intact = 6 - first - deposed;
    world.kill(intact);
    wipe(&mut world, first);
    world.network.lock().packets.clear();
    world.slots.get_mut(&deposed).unwrap().running = frozen;
    let stale = world.propose(deposed);
    for _ in 0..6 * ELECTION_TICKS {
        world.round();
    }
    assert!(!world.has(deposed, &stale));
    world.start(intact).unwrap();
    world.until("it has the entry", |w| w.has(first, &entry));
}

#[test]
fn a_new_voter_restores_the_quorum_of_an_even_number() {
    for size in [1, 3] {
        let mut world = World::new(size, Settings::default());
        let (leader, new) = (world.elect(), size + 1);
        world.change(leader, ConfChangeAddNode, new);
        let entry = if size == 1 {
            world.until("the change", |w| w.voters(leader).contains(&new));
            None
        } else {
            let entry = world.put(leader);
            world.agree();
            world.kill(leader);
            Some(entry)
        };
        world.until("no leader", |w| w.leader().is_none());
        wipe(&mut world, new);
        world.elect();
        world.put(new);
        assert!(entry.is_none_or(|entry| world.has(new, &entry)));
    }
}

/// The other two voters may have committed entries that this one lacks.
#[test]
fn a_voter_with_a_pending_third_is_no_witness() {
    for (change, id, is_witness) in [
        (ConfChangeAddNode, 3, false),
        (ConfChangeRemoveNode, 2, true),
    ] {
        let mut world = World::new(1, Settings::default());
        world.elect();
        world.change(1, ConfChangeAddNode, 2);
        world.until("the change", |w| w.voters(1) == [1, 2]);
        world.change(1, change, id);
        world.until("no leader", |w| w.leader().is_none());
        wipe(&mut world, 2);
        if is_witness {
            world.until("the removal", |w| w.voters(1) == [1]);
        } else {
            assert_no_leader(&mut world);
        }
    }
}

#[test]
fn a_forced_member_does_not_abstain() {
    let (mut world, quorum, _) = with_stale_minority(3, Settings::default());
    let id = quorum[0];
    wipe(&mut world, id);
    world.round();
    // A rejection takes it to a later term, whose hard state records the abstention.
    let rejection = Message {
        r#type: MessageType::MsgPreVoteResp.into(),
        from: quorum[1],
        to: id,
        term: 9,
        reject: true,
        ..Message::default()
    };
    world.node(id).receive(rejection).unwrap();
    world.round();
    assert_eq!(world.node(id).status().term, 9);
    for id in world.ids() {
        world.kill(id);
    }
    let mut boot = open_disk(&world.slots[&id].fs);
    boot.force_new_cluster(&description(id), None).unwrap();
    world.run(id, boot).unwrap();
    assert_eq!(world.elect(), id);
}
