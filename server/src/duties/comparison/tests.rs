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

#[cfg(feature = "stepped")]
mod slow_peers {
    use http::StatusCode;
    use varve_raftnode::membership::to_json;

    use super::*;
    use crate::duties::corruption::HashAnswer;
    use crate::stepped;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn etcd_voters_scan_one_at_a_time_until_one_matches() {
        let (member, core) = stepped::Member::with_mock_peers();
        let own = HashAnswer::from(core.store().hash_kv(0).unwrap());
        let scan_time = core.config().request_timeout() + SECOND;
        for (matching, standing, expected) in [
            ("2", Standing::Confirmed, &[">2", "<2"][..]),
            ("3", Standing::Confirmed, &[">2", "<2", ">3", "<3"]),
            ("", Standing::Unconfirmed, &[">2", "<2", ">3", "<3"]),
        ] {
            let etcd = |url: &str, request: &http::Request<_>| {
                let hash = own.hash ^ u32::from(url != matching);
                let answer = to_json(&HashAnswer { hash, ..own });
                Some(match request.uri().path() {
                    "/members/hashkv" => (scan_time, StatusCode::OK, answer),
                    _ => (Duration::ZERO, StatusCode::NOT_FOUND, String::new()),
                })
            };
            let (found, events) = member.run_against(etcd, confirm(&core, 4));
            assert_eq!(found, standing, "{matching}");
            assert_eq!(events, expected, "{matching}");
        }
    }

    #[test]
    fn the_timeout_of_a_comparison_grows_with_the_database() {
        let (member, core) = stepped::Member::with_mock_peers();
        let state = StateResponse::State {
            digest: Digest::default(),
            is_copy: false,
            is_from_log: false,
        };
        let varve = |_: &str, _: &_| Some((HASH_TIMEOUT + SECOND, StatusCode::OK, to_json(&state)));
        let peer = &core.other_members()[0];
        let (response, _) = member.run_against(varve, ask(&core, peer, 1, Some(Speed::Full)));
        assert!(response.is_some());
    }
}
