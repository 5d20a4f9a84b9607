//! The choice of the data: a pure function.
//!
//! Raft elects the log with the highest term, and then the highest index, because it has every committed entry that the
//! others have. That holds only within one history, so the winner must also be proven to include them.

#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the tests enumerate these independent facts"
)]
pub(super) struct Facts {
    /// The term and the index of the last entry, in the last cluster that served it.
    pub(super) end: (u64, u64),
    /// The bounds of its last revision there. The lower one is 0 if it is unknown.
    pub(super) revisions: (i64, i64),
    /// False for a WAL that continues no database. It can only show a fork, or entries that the winner lacks.
    pub(super) is_usable: bool,
    /// Whether a later restore has replaced the cluster of its own log.
    pub(super) is_superseded: bool,
    /// The same for the last cluster that served it, which differs only if it is unserved.
    pub(super) is_abandoned: bool,
    /// Whether it is a recovery that has never had a leader.
    pub(super) is_unserved: bool,
    /// Whether it may not be the state that its log produced.
    pub(super) is_doubtful: bool,
}

impl Facts {
    /// Terms and indexes order only one history, so a candidate that is known to be earlier by other means ranks last. It
    /// still has to be included in the winner, or the operator chooses.
    fn rank(&self, all: &[Self]) -> (u64, u64) {
        // Revisions keep rising across recoveries. Within one history, they agree with Raft's order.
        let (min, max) = self.revisions;
        let is_later =
            |it: &Self| !it.is_doubtful && !it.is_abandoned && min > 0 && max < it.revisions.0;
        if self.is_abandoned && self.is_unserved || all.iter().any(is_later) {
            (0, 0)
        } else {
            self.end
        }
    }
}

/// How one candidate relates to the committed entries of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Includes,
    /// It ends before them.
    Behind,
    Differs,
    Unknown,
}

/// Candidates are identified by their positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    NoData,
    Superseded(usize),
    Doubtful(usize),
    /// The latest candidate, another one, and their relation.
    Conflict(usize, usize, Relation),
}

/// Of equal candidates, the first wins. `is_deliberate` means that the operator has named all of them.
pub(super) fn choose(
    candidates: &[Facts],
    relation: impl Fn(usize, usize) -> Relation,
    is_deliberate: bool,
) -> Result<usize, Stop> {
    let all = || candidates.iter().enumerate();
    let current = || all().filter(|(_, it)| is_deliberate || !it.is_superseded);
    let usable = current().filter(|(_, it)| it.is_usable);
    let order = |it: &Facts| (it.rank(candidates), !it.is_doubtful);
    let Some((best, facts)) = usable.rev().max_by_key(|(_, it)| order(it)) else {
        let abandoned = all().find(|(_, it)| it.is_usable);
        return Err(abandoned.map_or(Stop::NoData, |(at, _)| Stop::Superseded(at)));
    };
    for (other, it) in current().filter(|(at, _)| *at != best) {
        let relation = relation(best, other);
        let is_conflict = if it.is_usable {
            relation != Relation::Includes
        } else {
            matches!(relation, Relation::Behind | Relation::Differs) && !is_deliberate
        };
        if is_conflict {
            return Err(Stop::Conflict(best, other, relation));
        }
    }
    if facts.is_doubtful && !is_deliberate {
        return Err(Stop::Doubtful(best));
    }
    Ok(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELATIONS: [Relation; 4] = [
        Relation::Includes,
        Relation::Behind,
        Relation::Differs,
        Relation::Unknown,
    ];

    fn all_facts() -> Vec<Facts> {
        let ends = [(2, 10), (2, 20), (3, 15)].into_iter();
        let with_flags = |end| {
            (0..8).map(move |bits| Facts {
                end,
                revisions: (0, 0),
                is_usable: bits & 1 != 0,
                is_superseded: bits & 2 != 0,
                is_abandoned: bits & 2 != 0,
                is_unserved: false,
                is_doubtful: bits & 4 != 0,
            })
        };
        ends.flat_map(with_flags).collect()
    }

    fn check(candidates: [Facts; 3], relations: [Relation; 3], is_deliberate: bool) -> bool {
        let result = choose(&candidates, |_, other| relations[other], is_deliberate);
        let counts = |it: &Facts| is_deliberate || !it.is_superseded;
        let case = || format!("{candidates:?} {relations:?} {is_deliberate}: {result:?}");
        let Ok(best) = result else {
            let is_clear = relations == [Relation::Includes; 3]
                && candidates.iter().any(|it| it.is_usable && counts(it))
                && (is_deliberate || candidates.iter().all(|it| !it.is_doubtful));
            assert!(!is_clear, "it stops without a reason: {}", case());
            return false;
        };
        let chosen = candidates[best];
        assert!(chosen.is_usable && counts(&chosen), "{}", case());
        assert!(is_deliberate || !chosen.is_doubtful, "{}", case());
        for (at, other) in candidates
            .iter()
            .enumerate()
            .filter(|(at, it)| *at != best && counts(it))
        {
            if other.is_usable {
                assert!(
                    other.end <= chosen.end && relations[at] == Relation::Includes,
                    "{}",
                    case()
                );
                let is_equal = (other.end, other.is_doubtful) == (chosen.end, chosen.is_doubtful);
                assert!(!is_equal || best < at, "{}", case());
            } else {
                assert!(
                    is_deliberate
                        || matches!(relations[at], Relation::Includes | Relation::Unknown),
                    "{}",
                    case()
                );
            }
        }
        true
    }

    #[test]
    fn the_choice_is_the_latest_log_and_includes_every_other() {
        let (facts, mut chosen) = (all_facts(), 0);
        let digits = |number: usize, base: usize| {
            [number % base, number / base % base, number / base / base]
        };
        for candidates in 0..facts.len().pow(3) {
            let candidates = digits(candidates, facts.len()).map(|at| facts[at]);
            for relations in 0..RELATIONS.len().pow(3) {
                let relations = digits(relations, RELATIONS.len()).map(|at| RELATIONS[at]);
                chosen += usize::from(check(candidates, relations, false));
                chosen += usize::from(check(candidates, relations, true));
            }
        }
        assert!(chosen > 0);
    }

    #[test]
    fn a_longer_log_loses_only_to_proof_that_it_is_earlier() {
        let sound = all_facts()[1];
        let bounds = [(0, 5), (5, 5), (5, 9), (9, 9), (10, 12)];
        let variants = |end| {
            let with_flags = move |revisions| {
                (0..8).map(move |bits| Facts {
                    end,
                    revisions,
                    is_abandoned: bits & 1 != 0,
                    is_unserved: bits & 2 != 0,
                    is_doubtful: bits & 4 != 0,
                    ..sound
                })
            };
            bounds.into_iter().flat_map(with_flags)
        };
        let mut upsets = 0;
        for long in variants((3, 30)) {
            for short in variants((2, 10)).filter(|it| !(it.is_abandoned && it.is_unserved)) {
                let chosen = choose(&[long, short], |_, _| Relation::Includes, true);
                let is_known = long.revisions.0 > 0 && !short.is_doubtful && !short.is_abandoned;
                let is_earlier = is_known && long.revisions.1 < short.revisions.0
                    || long.is_abandoned && long.is_unserved;
                assert_eq!(chosen, Ok(usize::from(is_earlier)), "{long:?} {short:?}");
                upsets += usize::from(is_earlier);
            }
        }
        assert!(upsets > 0);
    }
}
