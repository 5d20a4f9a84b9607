use super::{Outcome, Peer, Stage, choose};

fn outcome(number: usize) -> Outcome {
    Outcome {
        revision: number.try_into().unwrap(),
        cluster_id: 100 - number as u64,
    }
}

/// Every list whose element at each position is one of that position's choices.
fn product<T: Copy>(choices: impl Iterator<Item = Vec<T>>) -> Vec<Vec<T>> {
    choices.fold(vec![Vec::new()], |lists, choices| {
        let extend = |list: &Vec<T>| {
            let longer = choices.iter().map(|last| [&list[..], &[*last]].concat());
            longer.collect::<Vec<_>>()
        };
        lists.iter().flat_map(extend).collect()
    })
}

#[test]
fn a_member_follows_a_quorum_or_a_later_result_and_never_passes_over_one_that_has_served() {
    let own = outcome(1);
    let mut kinds = vec![Peer::Absent, Peer::Same];
    for stage in [
        Stage::Unserved,
        Stage::Served,
        Stage::Leaderless,
        Stage::Serving,
    ] {
        kinds.extend([0, 2].map(|number| Peer::Other(outcome(number), stage)));
    }
    let views = (1..5).flat_map(|peers| product(std::iter::repeat_n(kinds.clone(), peers)));
    for peers in views {
        for has_voted in [false, true] {
            let has = |outcome, stage| peers.contains(&Peer::Other(outcome, stage));
            let has_quorum = [0, 2].iter().any(|it| has(outcome(*it), Stage::Serving));
            let has_served =
                |it| has(outcome(it), Stage::Served) || has(outcome(it), Stage::Leaderless);
            let is_right = match choose(own, has_voted, &peers) {
                Some(chosen) if has_quorum => has(chosen, Stage::Serving),
                Some(chosen) if has_served(0) || has_served(2) => {
                    chosen > own && has(chosen, Stage::Leaderless)
                }
                Some(chosen) => chosen > own && has(chosen, Stage::Unserved),
                None => !has_quorum && !has(outcome(2), Stage::Leaderless),
            };
            assert!(is_right, "{peers:?}, voted: {has_voted}");
        }
    }
}

/// Each member's result, and whether it has voted.
type Members = Vec<(usize, bool)>;

/// Every state before an election. Member `n` was restored with result `n`, and may have adopted any later one.
fn states(size: usize) -> Vec<Members> {
    let voted_or_not = |result| [(result, false), (result, true)];
    product((0..size).map(|own| (own..size).flat_map(voted_or_not).collect()))
}

/// What the member `at` adopts if it reaches the members in the bit set `reached`.
fn step(members: &Members, at: usize, reached: u32) -> Option<usize> {
    let (own, has_voted) = members[at];
    let others = (0..members.len()).filter(|other| *other != at);
    let peers = others.map(|other| match members[other].0 {
        _ if reached & (1 << other) == 0 => Peer::Absent,
        result if result == own => Peer::Same,
        result => Peer::Other(outcome(result), Stage::Unserved),
    });
    let chosen = choose(outcome(own), has_voted, &peers.collect::<Vec<_>>())?;
    chosen.revision.try_into().ok()
}

#[test]
fn no_voter_leaves_a_result_that_may_have_elected_a_leader() {
    for size in 2..=5 {
        for members in states(size) {
            let is_elector = |at: &usize| {
                let equal = members.iter().filter(|it| **it == members[*at]);
                members[*at].1 && equal.count() > size / 2
            };
            for at in (0..size).filter(is_elector) {
                for reached in 0..1 << size {
                    assert_eq!(step(&members, at, reached), None, "{members:?}");
                }
            }
        }
    }
}

/// Lets the members in `present` choose until nothing changes. Returns whether a quorum of them has one result.
fn converges(mut members: Members, present: u32) -> bool {
    let size = members.len();
    let running = || (0..size).filter(|at| present & (1 << at) != 0);
    while let Some((at, result)) = running().find_map(|at| Some((at, step(&members, at, present)?)))
    {
        members[at].0 = result;
    }
    (0..size).any(|result| running().filter(|at| members[*at].0 == result).count() > size / 2)
}

#[test]
fn all_members_always_reach_a_quorum_and_so_does_any_majority_that_has_not_voted() {
    for size in 2..=5 {
        for members in states(size) {
            assert!(converges(members.clone(), u32::MAX), "{members:?}");
            if members.iter().any(|(_, has_voted)| *has_voted) {
                continue;
            }
            let majorities = (0..1u32 << size).filter(|it| it.count_ones() as usize > size / 2);
            for present in majorities {
                assert!(
                    converges(members.clone(), present),
                    "{members:?} {present:b}"
                );
            }
        }
    }
}
