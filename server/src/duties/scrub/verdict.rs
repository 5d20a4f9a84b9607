//! Decides from a comparison whether this member is [fenced](crate::member::fence).
use std::collections::{BTreeMap, BTreeSet};

use crate::duties::comparison::other_voters;
use crate::member::core::Core;
use crate::member::fence::Verdict;

/// What one voter has.
pub(super) struct Ballot<T> {
    pub(super) voter: u64,
    pub(super) hash: T,
    /// An unconfirmed copy would repeat its source's errors, so it does not count toward a quorum.
    pub(super) is_copy: bool,
}

/// The votes that fence a member. One against one decides nothing, even if the other member is the only voter.
pub(super) fn majority(core: &Core) -> usize {
    (core.cluster().read().voters().count() / 2 + 1).max(2)
}

/// Updates the fence. Voters without a ballot change nothing.
pub(super) fn decide<T: Copy + Eq>(
    core: &Core,
    own: T,
    mut ballots: Vec<Ballot<T>>,
    auth_differs: impl Fn(T) -> bool,
) {
    // The membership may have changed during the comparison.
    let voters: BTreeSet<_> = other_voters(core, None).iter().map(|it| it.id).collect();
    ballots.retain(|ballot| voters.contains(&ballot.voter));
    let is_voter = core.cluster().read().voters().count() > voters.len();
    let own_votes = usize::from(is_voter && !core.database_is_copy());
    let majority = majority(core);
    core.fence().update(|verdict| {
        *verdict = next(
            verdict.take(),
            (own, own_votes),
            &ballots,
            majority,
            auth_differs,
        );
    });
}

fn next<T: Copy + Eq>(
    current: Option<Verdict>,
    (own, own_votes): (T, usize),
    ballots: &[Ballot<T>],
    majority: usize,
    auth_differs: impl Fn(T) -> bool,
) -> Option<Verdict> {
    let holders = |hash: T| ballots.iter().filter(move |it| it.hash == hash);
    let votes = |hash: T| holders(hash).filter(|it| !it.is_copy).count();
    if own_votes + votes(own) >= majority {
        return None;
    }
    if let Some(winner) = ballots.iter().find(|it| votes(it.hash) >= majority) {
        let voters = holders(winner.hash).map(|it| it.voter).collect();
        return Some(Verdict::new(voters, auth_differs(winner.hash)));
    }
    // Without a quorum, an earlier verdict follows its data: to the voters that have replaced those that gave it.
    let mut verdict = current?;
    let hashes: BTreeMap<_, _> = ballots.iter().map(|it| (it.voter, it.hash)).collect();
    verdict.voters.retain(|id| hashes.get(id) != Some(&own));
    let theirs = verdict.voters.iter().filter_map(|id| hashes.get(id));
    let joined: Vec<_> = theirs
        .flat_map(|hash| holders(*hash))
        .map(|it| it.voter)
        .collect();
    verdict.voters.extend(joined);
    Some(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters against member 0, whose hash is `a`. `others` has each voter's hash, in upper case for a copy, or `-`.
    fn against(current: &[u64], others: &str) -> Vec<u64> {
        let compared = (1..).zip(others.chars()).filter(|(_, hash)| *hash != '-');
        let ballots: Vec<_> = compared
            .map(|(voter, hash)| Ballot {
                voter,
                hash: hash.to_ascii_lowercase(),
                is_copy: hash.is_uppercase(),
            })
            .collect();
        let current = Verdict::new(current.iter().copied().collect(), false);
        let majority = others.len().div_ceil(2) + 1;
        let verdict = next(Some(current), ('a', 1), &ballots, majority, |_| false);
        verdict.into_iter().flat_map(|it| it.voters).collect()
    }

    #[test]
    fn only_a_quorum_with_one_hash_fences() {
        assert_eq!(against(&[], "bb"), [1, 2]);
        assert_eq!(against(&[], "bbBb"), [1, 2, 3, 4]);
        for others in ["b", "b-", "bc", "bB", "ab", "--", "bba", "bbc-", "bbcc"] {
            assert_eq!(against(&[], others), [0; 0], "{others}");
        }
    }

    #[test]
    fn a_verdict_lasts_until_a_comparison_refutes_it() {
        assert_eq!(against(&[1, 2], "--"), [1, 2]);
        assert_eq!(against(&[1], "bB"), [1, 2]);
        assert_eq!(against(&[1, 2], "Ab"), [2]);
        assert_eq!(against(&[1, 2], "a-"), [0; 0]);
    }
}
