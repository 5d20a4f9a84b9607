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
        let version = fixture.take();
        fixture.taken(version, "a");
        assert_eq!(fixture.read(), Step::Known(answer("a", 0)));
        fixture
    }

    fn read(&mut self) -> Step {
        self.owned.read(&self.key, &self.reader, true, self.now)
    }

    /// Starts to acquire the key.
    fn take(&mut self) -> Version {
        match self.read() {
            Step::Take {
                lease: LEASE,
                version,
            } => version,
            step => panic!("{step:?} does not acquire the key"),
        }
    }

    fn taken(&mut self, version: Version, value: &'static str) {
        let (answer, reader) = (answer(value, 0), self.reader.clone());
        self.owned.taken(&self.key, version, 3, &answer, reader);
    }

    /// Completes a read at the cluster.
    fn learn(&mut self, step: &Step, answer: &RangeResponse) {
        if let Step::Ask(Some(version)) = step {
            self.owned
                .learn(&self.key, *version, answer, self.reader.clone());
        }
    }
}

#[test]
fn nothing_is_known_once_the_lease_may_have_ended() {
    let mut fixture = Fixture::new();
    fixture.now += Duration::from_secs(8);
    assert_eq!(fixture.read(), Step::Ask(None));
}

#[test]
fn an_answer_from_before_the_end_of_a_write_is_not_remembered() {
    let mut fixture = Fixture::new();
    fixture.reader = "new".into();
    let before = fixture.read();
    let write = fixture.owned.begin_write(&fixture.key).unwrap();
    assert_eq!(write.revision, 3);
    let meanwhile = fixture.read();
    for asked in [&before, &meanwhile] {
        fixture.learn(asked, &answer("old", 0));
        assert_eq!(fixture.read(), Step::Ask(None));
    }
    fixture.owned.end_write(&fixture.key, write);
    for asked in [&before, &meanwhile] {
        fixture.learn(asked, &answer("old", 0));
    }
    let after = fixture.read();
    assert!(matches!(after, Step::Ask(Some(_))), "{after:?}");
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
    assert_eq!(fixture.read(), Step::Ask(None));
    fixture.now += PAUSE;
    let version = fixture.take();
    // Wanted before the cluster's answer is here: it counts for nothing.
    fixture.owned.let_go(&key, now);
    fixture.taken(version, "b");
    fixture.take();
}

#[test]
fn no_key_is_acquired_in_the_range_of_a_pending_write() {
    let mut fixture = Fixture::new();
    let ranges = [("a".into(), "z".into())];
    assert_eq!(fixture.owned.keys_in(&ranges[0]), ["k"]);
    fixture.key = "new".into();
    fixture.owned.reserve(&ranges);
    fixture.owned.reserve(&ranges);
    for _ in 0..2 {
        assert_eq!(fixture.read(), Step::Ask(None));
        fixture.owned.unreserve(&ranges);
    }
    fixture.take();
}

#[test]
fn a_response_from_an_earlier_ownership_is_not_cached() {
    let mut fixture = Fixture::new();
    fixture.reader = "new".into();
    let read = fixture.read();
    let [first, second] = [(); 2].map(|()| {
        fixture.owned.let_go(&fixture.key, fixture.now);
        fixture.now += PAUSE;
        fixture.take()
    });
    fixture.taken(first, "old");
    assert_eq!(fixture.read(), Step::Ask(None));
    fixture.taken(second, "new");
    fixture.learn(&read, &answer("old", 0));
    assert_eq!(fixture.read(), Step::Known(answer("new", 0)));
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

#[test]
fn the_tokens_of_past_logins_do_not_accumulate() {
    let mut fixture = Fixture::new();
    for login in 0..2 * MAX_READERS {
        fixture.reader = login.to_string().into();
        let step = fixture.read();
        fixture.learn(&step, &answer("a", 0));
        assert_eq!(fixture.read(), Step::Known(answer("a", 0)));
    }
    assert!(fixture.owned.keys[&fixture.key].readers.len() <= MAX_READERS);
}
