use MessageType::{MsgApp, MsgHeartbeat, MsgSnap, MsgVote, MsgVoteResp};

use super::*;

/// Member 1 of three, whose log is committed to its end at index 10.
fn gate(is_suspect: bool, peers: [Peer; 2]) -> Gate {
    let mut gate = Gate::new(1, 10, 10, is_suspect);
    gate.set_voters(&[1, 2, 3]);
    gate.update(2, peers[0]);
    gate.update(3, peers[1]);
    gate
}

fn at(index: u64, matches: bool) -> Peer {
    Peer::Compared {
        matches,
        committed: index,
        last_index: index,
    }
}

fn admits(gate: &mut Gate, from: u64, kind: MessageType, index: u64) -> bool {
    gate.admits(&Message {
        r#type: kind.into(),
        from,
        index,
        ..Message::default()
    })
}

#[test]
fn any_responding_voter_gives_a_healthy_member_its_quorum() {
    for peer in [
        Peer::Etcd,
        Peer::Failing,
        at(10, true),
        at(5, true),
        at(5, false),
    ] {
        let mut gate = gate(false, [peer, Peer::Down]);
        assert!(admits(&mut gate, 2, MsgVoteResp, 0), "{peer:?}");
        assert_eq!(gate.outcome(false), Outcome::Open);
    }
    assert!(admits(
        &mut gate(false, [at(99, false), Peer::Down]),
        2,
        MsgSnap,
        0
    ));
    assert_eq!(
        gate(false, [Peer::Etcd; 2]).outcome(true),
        Outcome::Confirmed
    );
}

#[test]
fn only_heartbeats_pass_before_the_comparison() {
    let mut gate = gate(false, [Peer::Unasked, at(10, true)]);
    assert!(admits(&mut gate, 2, MsgHeartbeat, 0));
    assert!(!admits(&mut gate, 2, MsgApp, 0));
    assert!(!admits(&mut gate, 3, MsgVote, 10));
}

#[test]
fn a_suspect_member_needs_a_match() {
    for peer in [Peer::Etcd, at(5, false), at(99, false)] {
        let mut gate = gate(true, [peer, Peer::Down]);
        assert!(!admits(&mut gate, 2, MsgVoteResp, 0) && !admits(&mut gate, 2, MsgSnap, 0));
        assert_eq!(gate.outcome(false), Outcome::Open);
        gate.update(3, peer);
        assert_eq!(gate.outcome(false), Outcome::Unprovable);
    }
    assert!(admits(
        &mut gate(true, [at(5, true), Peer::Down]),
        2,
        MsgVoteResp,
        0
    ));
}

#[test]
fn no_leader_lacks_what_a_voter_committed_alone() {
    let mut gate = gate(false, [at(10, true), at(40, true)]);
    assert_eq!(gate.outcome(false), Outcome::Open);
    assert!(!admits(&mut gate, 2, MsgVote, 10) && !admits(&mut gate, 2, MsgVoteResp, 0));
    assert!(admits(&mut gate, 3, MsgVote, 40));
    assert_eq!(gate.outcome(true), Outcome::Confirmed);
}

#[test]
fn a_difference_outlasts_a_purge() {
    let mut gate = gate(false, [Peer::Different, Peer::Down]);
    gate.update(2, at(99, false));
    assert!(!admits(&mut gate, 2, MsgSnap, 0));
    gate.update(3, Peer::Different);
    assert_eq!(gate.outcome(false), Outcome::Forked);
}
