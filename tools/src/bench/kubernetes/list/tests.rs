use varve_client::proto::etcdserverpb::ResponseHeader;
use varve_client::proto::mvccpb::KeyValue;

use super::*;

fn page(numbers: &[usize], count: i64, mod_revision: i64) -> RangeResponse {
    let pair = |number| KeyValue {
        key: format!("pods/{number:010}").into(),
        mod_revision,
        ..KeyValue::default()
    };
    RangeResponse {
        header: Some(ResponseHeader {
            revision: 9,
            ..ResponseHeader::default()
        }),
        kvs: numbers.iter().map(pair).collect(),
        more: count > 2,
        count,
    }
}

fn after_first_page() -> List {
    let mut list = List::new("pods/".into(), 0, 2, 10);
    list.add(&page(&[0, 1], 4, 5)).unwrap();
    list
}

#[test]
fn later_pages_are_pinned_to_the_first_revision() {
    let mut list = after_first_page();
    assert_eq!(list.request.revision, 9);
    assert_eq!(list.request.key, "pods/0000000001\0");
    list.add(&page(&[2, 3], 2, 9)).unwrap();
    assert_eq!((list.remaining, list.objects.digest().count), (Some(0), 4));
}

#[test]
fn inconsistent_pages_are_rejected() {
    for (wrong, message) in [
        (page(&[2, 3], 3, 5), "count is 3"),
        (page(&[2], 2, 5), "a page has 1 keys"),
        (page(&[1, 2], 2, 5), "out of order"),
        (page(&[3, 2], 2, 5), "out of order"),
        (page(&[2, 3], 2, 10), "has revision 10"),
    ] {
        let error = after_first_page().add(&wrong).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}
