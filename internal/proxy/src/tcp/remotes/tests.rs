use varve_rpc::dns::Target;

use super::Remotes;

/// Members by priority and weight.
fn remotes(members: &[(u16, u16)]) -> Remotes {
    let target = |(at, (priority, weight)): (usize, &(u16, u16))| {
        let mut target = Target::new(&format!("h{at}"), 1);
        (target.priority, target.weight) = (*priority, *weight);
        target
    };
    Remotes::new(members.iter().enumerate().map(target).collect())
}

#[test]
fn members_without_weight_take_turns_within_the_least_priority() {
    let remotes = remotes(&[(1, 0), (0, 0), (0, 0), (2, 9)]);
    let picks: Vec<usize> = (0..4).map(|_| remotes.pick().unwrap()).collect();
    assert_eq!(picks, [1, 2, 1, 2]);
    remotes.failed(1);
    remotes.failed(2);
    assert_eq!(remotes.pick(), Some(0));
    remotes.reached(2);
    assert_eq!(remotes.pick(), Some(2));
    assert_eq!(remotes.inactive(), [1]);
}

#[test]
fn weight_is_a_share() {
    let remotes = remotes(&[(0, 1), (0, 3), (0, 0)]);
    let all = [0, 1, 2];
    // Every number that can be drawn; the first draw says whether those without weight have their chance.
    let drawn = |number| remotes.choose(&all, |below| if below == 100 { 1 } else { number });
    let shares: Vec<_> = (0..4).map(|number| drawn(number).unwrap()).collect();
    assert_eq!(shares, [0, 1, 1, 1]);
    assert_eq!(remotes.choose(&all, |_| 0), Some(2));
}

#[test]
fn when_nobody_answers_each_has_one_more_chance() {
    let remotes = remotes(&[(0, 0), (0, 0)]);
    remotes.failed(0);
    remotes.failed(1);
    for _ in 0..2 {
        let mut tried = Vec::new();
        while let Some(at) = remotes.pick() {
            tried.push(at);
            remotes.failed(at);
        }
        tried.sort_unstable();
        assert_eq!(tried, [0, 1]);
    }
}
