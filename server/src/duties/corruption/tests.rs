//! Properties of the comparisons, on made-up hashes.
use super::*;

fn own(hash: u32, revision: i64, compact: i64) -> HashKv {
    HashKv {
        hash,
        compact_revision: compact,
        hash_revision: revision,
        current_revision: revision,
    }
}

fn answer(hash: u32, revision: i64, compact: i64) -> Option<HashAnswer> {
    Some(own(hash, revision, compact).into())
}

#[test]
fn equal_contents_raise_nothing_and_silence_proves_nothing() {
    let hash = own(7, 10, 4);
    assert_eq!(
        first_mismatch((1, &hash, &hash), &[(2, answer(7, 10, 4)), (3, None)]),
        None
    );
    let all = [(2, answer(7, 10, 4)), (3, answer(7, 10, 4))];
    assert_eq!(verdict(1, &hash, &all), Verdict::Equal);
    let some = [(2, answer(7, 10, 4)), (3, None)];
    assert_eq!(verdict(1, &hash, &some), Verdict::Incomplete);
    // Another compaction cannot be compared.
    let other = [(2, answer(9, 10, 5)), (3, answer(7, 10, 4))];
    assert_eq!(verdict(1, &hash, &other), Verdict::Incomplete);
}

#[test]
fn the_member_that_cannot_be_right_is_named() {
    let hash = own(7, 10, 4);
    let first = |answer| first_mismatch((1, &hash, &hash), &[(2, answer)]);
    assert_eq!(first(answer(8, 10, 4)), Some(2));
    assert_eq!(first(answer(7, 11, 4)), Some(2));
    assert_eq!(first(answer(7, 10, 5)), Some(2));
    // Behind the leader's compaction: nothing to compare.
    assert_eq!(first(answer(8, 10, 3)), None);
    let changed = own(8, 10, 4);
    assert_eq!(first_mismatch((1, &hash, &changed), &[]), Some(1));
    let moved_on = own(8, 11, 4);
    assert_eq!(first_mismatch((1, &hash, &moved_on), &[]), None);
}

#[test]
fn a_majority_convicts_and_without_one_the_whole_cluster_is_in_doubt() {
    let hash = own(7, 10, 4);
    let peers = [(2, answer(7, 10, 4)), (3, answer(8, 10, 4))];
    assert_eq!(verdict(1, &hash, &peers), Verdict::Corrupt(vec![3]));
    let peers = [(2, answer(8, 10, 4)), (3, answer(8, 10, 4))];
    assert_eq!(verdict(1, &hash, &peers), Verdict::Corrupt(vec![1]));
    let peers = [(2, answer(8, 10, 4)), (3, answer(9, 10, 4))];
    assert_eq!(verdict(1, &hash, &peers), Verdict::Corrupt(vec![0]));
    let peers = [(2, answer(8, 10, 4))];
    assert_eq!(verdict(1, &hash, &peers), Verdict::Corrupt(vec![0]));
}

#[test]
fn requests_and_answers_are_go_s_json() {
    let text = |value: &HashRequest| serde_json::to_string(value).unwrap();
    assert_eq!(text(&HashRequest { revision: 0 }), "{}");
    assert_eq!(text(&HashRequest { revision: 5 }), r#"{"revision":5}"#);
    let mut answer = HashAnswer::from(own(7, 10, -1));
    assert_eq!(
        serde_json::to_string(&answer).unwrap(),
        r#"{"header":{"revision":10},"hash":7,"compact_revision":-1,"hash_revision":10}"#
    );
    // What etcd 3.5.1 answers.
    let text = r#"{"header":{"cluster_id":3,"revision":10},"hash":7,"compact_revision":-1}"#;
    answer.hash_revision = 0;
    assert_eq!(serde_json::from_str::<HashAnswer>(text).unwrap(), answer);
}

#[cfg(feature = "stepped")]
mod slow_peers {
    use varve_raftnode::membership::to_json;

    use super::*;
    use crate::stepped;

    #[test]
    fn the_periodic_check_waits_for_a_slow_scan_and_a_start_does_not() {
        let (member, core) = stepped::Member::with_mock_peers();
        let mut theirs = HashAnswer::from(core.store().hash_kv(0).unwrap());
        theirs.hash ^= 1;
        let scan_time = core.config().request_timeout() + Duration::from_secs(1);
        let peers = |_: &str, request: &http::Request<_>| {
            let scans = u32::from(request.uri().path() == "/members/hashkv");
            Some((scan_time * scans, StatusCode::OK, to_json(&theirs)))
        };
        let own = core.store().hash_kv(0).unwrap();
        let periodic = hashes_to_compare(&core, &own, core.scan_allowance());
        let (hashes, _) = member.run_against(peers, periodic);
        assert_eq!(hashes, [(2, Some(theirs)), (3, Some(theirs))]);
        // Their hashes differ, so it would fail if it waited for them.
        member.run_against(peers, initial(&core)).0.unwrap();
    }

    #[test]
    fn a_frozen_peer_does_not_get_the_time_for_a_scan() {
        let (member, core) = stepped::Member::with_mock_peers();
        let (result, events) = member.run_against(|_, _| None, initial(&core));
        result.unwrap();
        assert!(events.is_empty(), "{events:?}");
    }

    #[test]
    fn a_peer_that_is_still_scanning_gets_no_request_for_an_older_compaction() {
        let (member, core) = stepped::Member::with_mock_peers();
        let peers = |url: &str, request: &http::Request<_>| {
            let responds = url == "2" || request.uri().path() != "/members/hashkv";
            responds.then(|| (Duration::ZERO, StatusCode::BAD_REQUEST, String::new()))
        };
        let round = async {
            let mut silent = Vec::new();
            peer_hashes(&core, 9, Duration::ZERO, &mut silent).await;
            peer_hashes(&core, 5, Duration::ZERO, &mut silent).await
        };
        let (hashes, events) = member.run_against(peers, round);
        assert_eq!(hashes, [(2, None), (3, None)]);
        assert_eq!(events, [">2", ">3", "<2", ">2", "<2"]);
    }
}
