//! When an answer may come from memory.
use varve_proto::mvccpb::KeyValue;

use super::*;

const LEASE: i64 = 7;

fn answer(value: &'static str, lease: i64) -> RangeResponse {
    RangeResponse {
        kvs: vec![KeyValue {
            value: value.into(),
            mod_revision: 5,
            lease,
            ..KeyValue::default()
        }],
        count: 1,
        ..RangeResponse::default()
    }
}

/// A key that was read and taken.
struct Fixture {
    owned: Owned,
    now: Instant,
    key: Bytes,
    reader: Bytes,
}

impl Fixture {
    fn new() -> Self {
        let now = Instant::now();
        let mut fixture = Self {
            owned: Owned::default(),
            now,
            key: "k".into(),
            reader: Bytes::new(),
        };
        fixture.owned.keep(LEASE, now + Duration::from_secs(8), now);
        assert_eq!(fixture.read(), Step::Take { lease: LEASE });
        let reader = fixture.reader.clone();
        fixture
            .owned
            .taken(&fixture.key, LEASE, 3, &answer("a", 0), reader);
        assert_eq!(fixture.read(), Step::Known(answer("a", 0)));
        fixture
    }

    fn read(&mut self) -> Step {
        self.owned.read(&self.key, &self.reader, true, self.now)
    }

    fn learn(&mut self, step: &Step, answer: &RangeResponse) {
        let Step::Ask {
            writes: Some(writes),
        } = step
        else {
            panic!("{step:?} is not remembered");
        };
        self.owned
            .learn(&self.key, *writes, answer, self.reader.clone());
    }
}

#[test]
fn nothing_is_known_once_the_lease_may_have_ended() {
    let mut fixture = Fixture::new();
    fixture.now += Duration::from_secs(8);
    assert_eq!(fixture.read(), Step::Ask { writes: None });
}

#[test]
fn an_answer_from_before_the_end_of_a_write_is_not_remembered() {
    let mut fixture = Fixture::new();
    let before = Step::Ask { writes: Some(0) };
    let write = fixture.owned.begin_write(&fixture.key).unwrap();
    assert_eq!(write.revision, 3);
    let meanwhile = fixture.read();
    for asked in [&before, &meanwhile] {
        fixture.learn(asked, &answer("old", 0));
        assert_eq!(fixture.read(), Step::Ask { writes: Some(1) });
    }
    fixture.owned.end_write(&fixture.key, write);
    fixture.learn(&before, &answer("old", 0));
    let after = fixture.read();
    assert_eq!(after, Step::Ask { writes: Some(1) });
    // What hangs on a lease may go at any time.
    fixture.learn(&after, &answer("leased", 1));
    assert_eq!(fixture.read(), after);
    fixture.learn(&after, &answer("new", 0));
    assert_eq!(fixture.read(), Step::Known(answer("new", 0)));
}

#[test]
fn a_key_that_others_want_is_left_to_them_for_a_while() {
    let mut fixture = Fixture::new();
    let (key, now) = (fixture.key.clone(), fixture.now);
    fixture.owned.let_go(&key, now);
    assert_eq!(fixture.read(), Step::Ask { writes: None });
    fixture.now += PAUSE;
    assert_eq!(fixture.read(), Step::Take { lease: LEASE });
    // Wanted before the cluster's answer is here: it counts for nothing.
    fixture.owned.let_go(&key, now);
    fixture
        .owned
        .taken(&key, LEASE, 9, &answer("b", 0), Bytes::new());
    assert_eq!(fixture.read(), Step::Take { lease: LEASE });
}

#[test]
fn whoever_has_not_read_a_key_yet_asks_the_cluster() {
    let mut fixture = Fixture::new();
    fixture.reader = "somebody".into();
    let step = fixture.read();
    fixture.learn(&step, &answer("a", 0));
    assert_eq!(fixture.read(), Step::Known(answer("a", 0)));
}

#[test]
fn a_request_selects_as_at_a_server() {
    let check = |request: RangeRequest, expected: Option<&str>| {
        let selected = selected(answer("a", 0), &request);
        let value = selected.kvs.first().map(|kv| kv.value.clone());
        assert_eq!(
            value,
            expected.map(|text| text.to_owned().into()),
            "{request:?}"
        );
        assert_eq!(selected.count, 1);
    };
    check(RangeRequest::default(), Some("a"));
    let keys_only = true;
    check(
        RangeRequest {
            keys_only,
            ..RangeRequest::default()
        },
        Some(""),
    );
    let count_only = true;
    check(
        RangeRequest {
            count_only,
            ..RangeRequest::default()
        },
        None,
    );
    for (revision, least, greatest) in [(4, true, false), (5, true, true), (6, false, true)] {
        let min_mod_revision = revision;
        let request = RangeRequest {
            min_mod_revision,
            ..RangeRequest::default()
        };
        check(request, least.then_some("a"));
        let max_mod_revision = revision;
        let request = RangeRequest {
            max_mod_revision,
            ..RangeRequest::default()
        };
        check(request, greatest.then_some("a"));
    }
}
