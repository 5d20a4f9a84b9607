use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use varve_proto::etcdserverpb::RangeRequest;

use super::{Cache, CacheKey, Compacted, MAX_BYTES, MAX_ENTRIES, MAX_RANGES, overlap};

fn range(key: &str, end: &str, revision: i64) -> RangeRequest {
    RangeRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(end.as_bytes()),
        revision,
        ..RangeRequest::default()
    }
}

fn add(cache: &Cache, request: &RangeRequest, answer: &'static str) {
    let writes = cache.writes();
    cache.add(CacheKey::new(None, request), request, answer.into(), writes);
}

fn get(cache: &Cache, request: &RangeRequest) -> Result<Option<Bytes>, Compacted> {
    cache.get(&CacheKey::new(None, request), request.revision)
}

#[test]
fn a_write_forgets_what_it_touches_and_what_is_on_its_way() {
    let cache = Cache::default();
    let (point, prefix, other, old) = (
        range("b", "", 0),
        range("a", "c", 0),
        range("x", "", 0),
        range("b", "", 5),
    );
    for request in [&point, &prefix, &other, &old] {
        add(&cache, request, "1");
    }
    let writes = cache.writes();
    cache.invalidate(b"b", b"");
    assert_eq!(get(&cache, &point), Ok(None));
    assert_eq!(get(&cache, &prefix), Ok(None));
    assert_eq!(get(&cache, &other), Ok(Some("1".into())));
    assert_eq!(get(&cache, &old), Ok(Some("1".into())));
    cache.add(CacheKey::new(None, &point), &point, "old".into(), writes);
    assert_eq!(get(&cache, &point), Ok(None));
    cache.compact(6);
    assert_eq!(get(&cache, &old), Err(Compacted));
}

#[test]
fn a_negative_revision_is_the_current_one() {
    let (cache, request) = (Cache::default(), range("a", "", -1));
    add(&cache, &request, "1");
    cache.invalidate(b"a", b"");
    assert_eq!(get(&cache, &request), Ok(None));
}

#[test]
fn a_read_that_overlaps_an_unrelated_write_evicts_the_older_response() {
    let (cache, request) = (Cache::default(), range("a", "", 0));
    add(&cache, &request, "old");
    let writes = cache.writes();
    cache.invalidate(b"b", b"");
    cache.add(
        CacheKey::new(None, &request),
        &request,
        "new".into(),
        writes,
    );
    assert_eq!(get(&cache, &request), Ok(None));
}

#[test]
fn answers_belong_to_who_may_read_them() {
    let cache = Cache::default();
    let request = range("a", "", 0);
    let token = http::HeaderValue::from_static("t");
    cache.add(
        CacheKey::new(Some(&token), &request),
        &request,
        "1".into(),
        0,
    );
    assert_eq!(get(&cache, &request), Ok(None));
}

#[test]
fn the_oldest_answer_goes_first() {
    let cache = Cache::default();
    let request = |n: usize| range(&n.to_string(), "", 0);
    for n in 0..MAX_ENTRIES {
        add(&cache, &request(n), "1");
    }
    get(&cache, &request(0)).unwrap();
    add(&cache, &request(MAX_ENTRIES), "1");
    assert_eq!(cache.len(), MAX_ENTRIES);
    assert!(get(&cache, &request(0)).unwrap().is_some());
    assert!(get(&cache, &request(1)).unwrap().is_none());
}

#[test]
fn copies_for_many_tokens_stay_within_the_size_limit() {
    let (cache, request) = (Cache::default(), range("a", "", 0));
    let response = Bytes::from(vec![0; MAX_BYTES / 100]);
    for _ in 0..2 {
        for token in 0..200 {
            let key = CacheKey::new(Some(&token.into()), &request);
            cache.add(key, &request, response.clone(), cache.writes());
        }
        assert_eq!(cache.len(), 100);
        cache.invalidate(b"a", b"");
    }
}

#[test]
fn a_write_to_very_many_ranges_invalidates_all_ranges() {
    let (cache, request) = (Cache::default(), range("a", "", 0));
    add(&cache, &request, "1");
    for (ranges, left) in [(MAX_RANGES, 1), (MAX_RANGES + 1, 0)] {
        cache.invalidate_ranges(&vec![(&b"b"[..], &b""[..]); ranges]);
        assert_eq!(cache.len(), left);
    }
}

/// The keys of one or two letters that a range has.
fn keys(key: &[u8], end: &[u8]) -> BTreeSet<Vec<u8>> {
    let letters = *b"abc";
    let one = letters.iter().map(|a| vec![*a]);
    let two = letters
        .iter()
        .flat_map(|a| letters.iter().map(|b| vec![*a, *b]));
    let within = |k: &Vec<u8>| match end {
        [] => k == key,
        [0] => &k[..] >= key,
        _ => &k[..] >= key && &k[..] < end,
    };
    one.chain(two).filter(within).collect()
}

proptest! {
    #[test]
    fn ranges_that_have_a_key_in_common_overlap(
        a in "[abc]{1,2}", a_end in "[abc]{0,2}|\0", b in "[abc]{1,2}", b_end in "[abc]{0,2}|\0",
    ) {
        let (a, b) = ((a.as_bytes(), a_end.as_bytes()), (b.as_bytes(), b_end.as_bytes()));
        if !keys(a.0, a.1).is_disjoint(&keys(b.0, b.1)) {
            prop_assert!(overlap(a, b));
        }
    }
}
