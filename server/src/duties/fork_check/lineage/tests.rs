use Relation::{Different, Doubtful, Same, Unknown};

use super::*;

/// A member that has run up to `applied` in term 2.
fn member(id: Option<u64>, is_restored: bool, applied: u64) -> Summary {
    Summary {
        lineage: Lineage { id, is_restored },
        has_run: true,
        applied,
        applied_term: 2,
        term: 2,
        ..Summary::default()
    }
}

fn fresh() -> Summary {
    Summary {
        id: 7,
        has_run: false,
        applied_term: 1,
        term: 1,
        ..member(None, true, 3)
    }
}

fn exchange(own: &Summary, theirs: &Summary) -> Exchange {
    Exchange {
        before: own.clone(),
        theirs: theirs.clone(),
        after: own.clone(),
    }
}

/// The relation of two members whose logs do not overlap. Both must find the same one.
fn relation(a: &Summary, b: &Summary) -> Relation {
    let [ab, ba] = [exchange(a, b), exchange(b, a)]
        .map(|exchange| (exchange.relation()).unwrap_or_else(|| exchange.without_overlap()));
    assert_eq!(ab, ba);
    ab
}

#[test]
fn only_a_restore_separates_two_lineages() {
    let restored = member(Some(1), true, 10);
    assert_eq!(relation(&restored, &member(Some(1), true, 9999)), Same);
    for is_restored in [false, true] {
        let old = member(Some(2), is_restored, 9999);
        assert_eq!(exchange(&restored, &old).relation(), None);
        assert_eq!(relation(&restored, &old), Different);
    }
    let bootstrapped = member(Some(1), false, 10);
    assert_eq!(
        relation(&bootstrapped, &member(Some(2), false, 99)),
        Unknown
    );
}

#[test]
fn a_member_of_unknown_lineage_differs_only_if_it_is_ahead_of_a_restored_quorum() {
    let lagging = member(Some(1), true, 10);
    let current = Summary {
        is_current: true,
        ..lagging.clone()
    };
    let in_later_term = Summary {
        applied_term: 3,
        term: 3,
        ..member(None, false, 5)
    };
    for ahead in [member(None, false, 9999), in_later_term] {
        assert_eq!(relation(&lagging, &ahead), Doubtful);
        assert_eq!(relation(&current, &ahead), Different);
    }
    assert_eq!(relation(&current, &member(None, false, 10)), Unknown);
    assert_eq!(relation(&current, &Summary::default()), Unknown);
}

#[test]
fn progress_during_the_exchange_proves_nothing() {
    let theirs = Summary {
        is_current: true,
        ..member(Some(1), true, 20)
    };
    let exchange = Exchange {
        before: member(None, false, 10),
        theirs,
        after: member(None, false, 30),
    };
    assert_eq!(exchange.without_overlap(), Unknown);
}

#[test]
fn a_member_that_was_just_restored_joins_only_a_restore_in_which_it_has_not_run() {
    let running = member(Some(1), true, 9999);
    assert_eq!(relation(&fresh(), &running), Unknown);
    assert_eq!(relation(&fresh(), &member(None, true, 5)), Unknown);
    assert_eq!(relation(&fresh(), &fresh()), Unknown);
    assert_eq!(relation(&fresh(), &member(Some(2), false, 5)), Different);
    for old in [running, member(None, false, 9999)] {
        let started = vec![fresh().id];
        assert_eq!(relation(&fresh(), &Summary { started, ..old }), Different);
    }
}

#[test]
fn an_earlier_restore_stays_different_between_the_first_leader_and_the_first_request() {
    let old = Summary {
        started: vec![fresh().id],
        ..member(Some(1), true, 9999)
    };
    let (first, mut excluded) = (exchange(&fresh(), &old), Excluded::default());
    assert_eq!(excluded.note(&first, first.relation().unwrap()), Different);
    let led = member(None, true, 4);
    for _ in 0..2 {
        assert_eq!(excluded.without_overlap(&exchange(&led, &old)), Different);
    }
    // The peer has since been restored too.
    for id in [None, Some(2)] {
        let restored = exchange(&led, &member(id, true, 9));
        assert_eq!(excluded.without_overlap(&restored), Unknown);
    }
}

#[test]
fn members_with_matching_logs_settle_on_one_lineage() {
    let prefers =
        |own, theirs| exchange(&member(own, true, 9), &member(theirs, true, 9)).prefers_theirs();
    assert!(prefers(None, Some(2)) && prefers(Some(2), Some(1)));
    assert!(!prefers(Some(1), Some(2)) && !prefers(Some(1), None) && !prefers(None, None));
}
