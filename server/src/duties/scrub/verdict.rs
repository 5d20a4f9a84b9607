//! Decides from a comparison whether this member is [fenced](crate::member::fence).
use crate::member::core::Core;
use crate::member::fence::Verdict;

/// What one voter has.
pub(super) struct Ballot<T> {
    pub(super) voter: u64,
    pub(super) hash: T,
    /// An unconfirmed copy would repeat its source's errors, so it does not count toward a quorum against this member.
    pub(super) is_copy: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome<T> {
    Agrees,
    OutvotedBy(T),
    Undecided,
}

/// The votes that fence a member. One against one decides nothing, even if the other member is the only voter.
pub(super) fn majority(voters: usize) -> usize {
    (voters / 2 + 1).max(2)
}

/// Updates the fence, if a quorum has one hash.
pub(super) fn decide<T: Copy + Eq>(
    core: &Core,
    own: T,
    mut ballots: Vec<Ballot<T>>,
    auth_differs: impl Fn(T) -> bool,
) {
    // The membership may have changed during the comparison.
    let voters: Vec<_> = core.cluster().read().voters().map(|it| it.id).collect();
    ballots.push(Ballot {
        voter: core.member_id(),
        hash: own,
        is_copy: false,
    });
    ballots.retain(|ballot| voters.contains(&ballot.voter));
    match count(own, &ballots, voters.len()) {
        Outcome::Agrees => core.fence().set(None),
        Outcome::OutvotedBy(theirs) => core.fence().set(Some(Verdict {
            auth_differs: auth_differs(theirs),
        })),
        Outcome::Undecided => {}
    }
}

fn count<T: Copy + Eq>(own: T, ballots: &[Ballot<T>], voters: usize) -> Outcome<T> {
    let holders = |hash: T| ballots.iter().filter(move |it| it.hash == hash);
    // A fenced member sends no snapshot, so a copy that matches it is another member's.
    if holders(own).count() > voters / 2 {
        return Outcome::Agrees;
    }
    let wins =
        |it: &&Ballot<T>| holders(it.hash).filter(|it| !it.is_copy).count() >= majority(voters);
    (ballots.iter().find(wins)).map_or(Outcome::Undecided, |it| Outcome::OutvotedBy(it.hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outcome for a member whose hash is `a`. `voters` has each voter's hash, in upper case for a copy, or `-`.
    fn outcome(voters: &str) -> Outcome<char> {
        let compared = (1..).zip(voters.chars()).filter(|(_, hash)| *hash != '-');
        let ballots: Vec<_> = compared
            .map(|(voter, hash)| Ballot {
                voter,
                hash: hash.to_ascii_lowercase(),
                is_copy: hash.is_uppercase(),
            })
            .collect();
        count('a', &ballots, voters.len())
    }

    #[test]
    fn only_a_quorum_with_one_hash_decides() {
        for voters in ["abb", "abbBb", "bb", "bb-"] {
            assert_eq!(outcome(voters), Outcome::OutvotedBy('b'), "{voters}");
        }
        for voters in ["aab", "aA-", "a", "aabAb"] {
            assert_eq!(outcome(voters), Outcome::Agrees, "{voters}");
        }
        for voters in [
            "b", "ab", "ab-", "abc", "abB", "aBB", "a--", "abba", "abbc-",
        ] {
            assert_eq!(outcome(voters), Outcome::Undecided, "{voters}");
        }
    }
}
