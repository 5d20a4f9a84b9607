use bytes::Bytes;
use varve_proto::etcdserverpb::{LeaseTimeToLiveResponse, RangeRequest, ResponseHeader};

use super::{Keys as _, Scope};
use crate::requests::range::{get, range_prefix};

/// Key and end of a request that entered the namespace `ns/`.
fn entered(mut request: RangeRequest) -> (Bytes, Bytes) {
    request.enter(b"ns/");
    (request.key, request.range_end)
}

#[test]
fn ranges_end_with_their_namespace() {
    assert_eq!(entered(get("a")), ("ns/a".into(), Bytes::new()));
    assert_eq!(entered(range_prefix("a")), ("ns/a".into(), "ns/b".into()));
    // All keys, which is from the smallest one to no end.
    assert_eq!(entered(range_prefix("")), ("ns/\0".into(), "ns0".into()));
    // No key is refused by the server, and does not become the namespace itself.
    assert_eq!(entered(get("")), (Bytes::new(), Bytes::new()));
}

#[test]
fn a_lease_shows_the_keys_of_the_namespace_alone() {
    let mut answer = LeaseTimeToLiveResponse {
        keys: vec!["ns/a".into(), "other".into(), "n".into()],
        ..Default::default()
    };
    answer.leave(b"ns/");
    assert_eq!(answer.keys, ["a"]);
}

#[test]
fn an_answer_is_refused_after_a_newer_one() {
    let mut scope = Scope::default();
    let header = |revision| ResponseHeader {
        revision,
        ..Default::default()
    };
    let in_order =
        |scope: &Scope| [3, 3, 5, 4, 5].map(|r| scope.is_in_order(Some(&header(r)), scope.floor()));
    assert_eq!(in_order(&scope), [true; 5]);
    scope.order = Some(std::sync::Arc::default());
    assert_eq!(in_order(&scope), [true, true, true, false, true]);
}
