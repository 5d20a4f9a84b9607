use super::super::queue::Queue;
use super::*;

/// Feeds with one receiver each, oldest first, that have passed these revisions.
fn feeds(positions: [i64; 2]) -> State {
    let feeds = (0..).zip(positions).map(|(id, seen)| {
        let queue = Arc::new(Queue::new().0);
        let member = Member {
            receiver: Receiver::new(0, &WatchCreateRequest::default(), queue),
            token: None,
        };
        Feed {
            id,
            start: 0,
            seen: Some(seen),
            receivers: HashMap::from([(WatcherId(id), member)]),
            task: None,
        }
    });
    State {
        feeds: feeds.collect(),
        ..State::default()
    }
}

fn receivers(state: &State) -> Vec<usize> {
    let feeds = state.feeds.iter();
    feeds.map(|feed| feed.receivers.len()).collect()
}

#[test]
fn receivers_stay_when_a_newer_feed_lags() {
    let mut state = feeds([9, 4]);
    merge(&mut state, 0, 9);
    assert_eq!(receivers(&state), [1, 1]);
}

#[test]
fn a_newer_feed_merges_once_it_has_caught_up() {
    for (seen, expected) in [(8, [1, 1]), (9, [2, 0]), (10, [2, 0])] {
        let mut state = feeds([9, seen]);
        merge(&mut state, 1, seen);
        assert_eq!(receivers(&state), expected);
    }
}
