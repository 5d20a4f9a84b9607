#![expect(clippy::indexing_slicing, reason = "the bytes are the test's own")]
use super::*;

fn sample() -> State {
    let part = |file: u64| PartState {
        file,
        extent: Extent {
            offset: 4096,
            len: 100,
        },
        entries: 7,
        raw_bytes: 700,
        stored_bytes: 800,
        dead: 2,
        dead_bytes: 200,
        first: "a".into(),
        last: "b".into(),
    };
    let bucket = |id, name: &'static str, runs| BucketState {
        id,
        name: name.into(),
        greatest: "z".into(),
        runs,
    };
    State {
        replay_from: 5,
        next_file: 9,
        next_bucket: 4,
        clean_end: CleanEnd {
            end: 77,
            log: 5,
            commits: 12,
        },
        untested_from: 0,
        files: [(4, true, 0), (6, false, 280)]
            .map(|(number, is_log, dictionary_span)| FileState {
                number,
                len: 5000,
                is_log,
                dictionary_span,
            })
            .into(),
        buckets: vec![
            bucket(3, "key", vec![vec![part(1), part(4)], vec![]]),
            bucket(2, "meta", vec![vec![]]),
        ],
    }
}

#[test]
fn a_state_comes_back() {
    for state in [State::default(), sample()] {
        let mut body = Vec::new();
        state.encode(&mut body);
        assert_eq!(State::decode(&body).unwrap(), state);
    }
}

/// The numbers behind them are counted up.
#[test]
fn a_state_without_a_next_bucket_or_file_is_damage() {
    let of = |next_bucket, next_file| State {
        next_file,
        next_bucket,
        ..sample()
    };
    for (state, is_read) in [
        (of(MOST_BUCKETS, MOST_FILES), true),
        (of(MOST_BUCKETS + 1, 9), false),
        (of(u32::MAX, 9), false),
        (of(4, u64::MAX), false),
    ] {
        let mut body = Vec::new();
        state.encode(&mut body);
        assert_eq!(State::decode(&body).is_some(), is_read, "{state:?}");
    }
}

/// What a log says of a bucket names it by its number.
#[test]
fn two_buckets_of_one_number_are_damage() {
    for (id, is_read) in [(2, true), (0, true), (3, false), (4, false)] {
        let mut state = sample();
        state.buckets[1].id = id;
        let mut body = Vec::new();
        state.encode(&mut body);
        assert_eq!(State::decode(&body).is_some(), is_read, "{id}");
    }
    let mut state = sample();
    state.buckets[1].name = "key".into();
    let mut body = Vec::new();
    state.encode(&mut body);
    assert_eq!(State::decode(&body), None, "two of one name");
}

#[test]
fn damaged_states_are_refused_or_read_as_others() {
    let mut good = Vec::new();
    sample().encode(&mut good);
    for len in 0..good.len() {
        assert_eq!(State::decode(&good[..len]), None);
    }
    for at in 0..good.len() {
        for wrong in [0, 0x7f, 0xff] {
            let mut bad = good.clone();
            bad[at] = wrong;
            // No panic, and no memory for what a count claims.
            drop(State::decode(&bad));
        }
    }
}
