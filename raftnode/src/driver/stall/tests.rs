use super::*;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn append(index: u64) -> [Message; 1] {
    let entry = Entry {
        index,
        data: Some(vec![0; 1000].into()),
        ..Entry::default()
    };
    [Message {
        entries: vec![entry],
        ..Message::default()
    }]
}

#[test]
fn a_write_is_slow_only_compared_with_the_quorum() {
    for (commit_ms, now_ms, expected) in [
        (Some(2), 400, true),
        (Some(2), 40, false),
        (Some(400), 800, false),
        (Some(400), 1700, true),
        (None, 60_000, false),
    ] {
        let mut watch = StallWatch::default();
        watch.handed(ms(0), &append(7));
        watch.committed(ms(1), 6);
        if let Some(at) = commit_ms {
            watch.committed(ms(at), 7);
        }
        assert_eq!(watch.tick(ms(now_ms)), expected, "{commit_ms:?} {now_ms}");
    }
}

#[test]
fn slow_ticks_add_up_until_a_write_is_fast() {
    let mut watch = StallWatch::default();
    for (index, began) in [(1, 0), (2, 1000)] {
        watch.handed(ms(began), &append(index));
        watch.committed(ms(began + 1), index);
        watch.tick(ms(began + 100));
        watch.synced(ms(began + 150), 1);
    }
    assert_eq!(watch.slow_ticks(), 2);
    watch.handed(ms(2000), &append(3));
    watch.synced(ms(2001), 1);
    assert_eq!(watch.slow_ticks(), 0);
}

#[test]
fn age_and_memory_follow_the_writes_in_flight() {
    let mut watch = StallWatch::default();
    watch.handed(ms(10), &append(1));
    watch.handed(ms(30), &append(2));
    assert!(watch.unsynced_bytes() > 2000);
    assert_eq!(watch.age(ms(50)), Some(ms(40)));
    watch.synced(ms(50), 1);
    assert_eq!(watch.age(ms(50)), Some(ms(20)));
    watch.synced(ms(60), 1);
    assert_eq!((watch.age(ms(60)), watch.unsynced_bytes()), (None, 0));
}
