use super::*;

fn state(keys: u32, is_copy: bool) -> State {
    let digest = Digest {
        keys,
        ..Digest::default()
    };
    State {
        digest,
        is_copy,
        is_from_log: false,
    }
}

/// This member has the keys `1`.
fn comparison(own_is_copy: bool, peers: &[Option<(u32, bool)>]) -> Comparison {
    let states = peers
        .iter()
        .map(|peer| peer.map(|(keys, is_copy)| state(keys, is_copy)));
    Comparison {
        index: 7,
        own: state(1, own_is_copy),
        peers: (1..).zip(states).collect(),
    }
}

#[test]
fn a_copy_does_not_help_its_source_to_outvote_a_member() {
    let outvoted = |peers: &[_]| comparison(false, peers).outvoted_by(2).is_some();
    assert!(outvoted(&[Some((2, false)), Some((2, false))]));
    assert!(!outvoted(&[Some((2, false)), Some((2, true))]));
    assert!(!outvoted(&[Some((2, false)), Some((3, false))]));
    assert!(!outvoted(&[Some((2, false)), None]));
}

#[test]
fn a_donor_needs_a_second_database_that_is_not_a_copy() {
    let (same, other, copy) = (Some((1, false)), Some((2, false)), Some((2, true)));
    for (peers, donors) in [
        (&[other][..], &[][..]),
        (&[other, copy], &[]),
        (&[other, None], &[]),
        (&[other, other, same, same], &[]),
        (&[other, other], &[1, 2]),
        (&[same, other, other, copy], &[2, 3, 4]),
    ] {
        let compared = comparison(false, peers);
        let found: Vec<_> = (1..5).filter(|id| compared.is_donor(*id)).collect();
        assert_eq!(found, donors, "{peers:?}");
    }
}

#[test]
fn a_database_is_confirmed_only_by_agreement() {
    use Standing::{Confirmed, Disputed, Unconfirmed};
    let (same, copy, other) = (Some((1, false)), Some((1, true)), Some((2, false)));
    for (own_is_copy, peers, expected) in [
        (false, &[same][..], Confirmed),
        (true, &[same, same], Confirmed),
        (false, &[same, other, None], Confirmed),
        (false, &[], Unconfirmed),
        (false, &[copy], Unconfirmed),
        (true, &[same], Unconfirmed),
        (false, &[None], Unconfirmed),
        (true, &[same, None], Unconfirmed),
        (false, &[copy, None], Unconfirmed),
        (false, &[other], Disputed),
        (true, &[same, other], Disputed),
        (false, &[same, other, other], Disputed),
    ] {
        assert_eq!(
            comparison(own_is_copy, peers).standing(),
            expected,
            "{own_is_copy} {peers:?}"
        );
    }
}

#[test]
fn a_copy_is_not_confirmed_by_its_source_alone() {
    let same = Some((1, false));
    assert!(!comparison(true, &[same]).confirms_copy());
    assert!(comparison(true, &[same, same]).confirms_copy());
}
