//! Keyspaces, counts, queues, and keys that are past their deadline.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use varve_mvcc::{Db, Error, WatchOptions};

use super::support::{ENGINES, Fixture, ready, texts};

#[test]
fn keyspaces_do_not_see_each_other() {
    let db = Db::in_memory().unwrap();
    let spaces = ["", "a", "ab", "b"].map(|name| db.keyspace(name));
    db.put("root", "").unwrap();
    for (n, space) in spaces.iter().enumerate() {
        for key in [&b"\0"[..], b"b", b"\xff\xff"] {
            space.put(key, n.to_string()).unwrap();
        }
    }
    for (n, space) in spaces.iter().enumerate() {
        let expected = ["\\x00", "b", "\\xff\\xff"].map(|key| format!("{key}={n}"));
        assert_eq!(texts(space.range(..).unwrap()), expected);
        assert_eq!(texts(space.range("a".."c").unwrap()), expected[1..2]);
        assert_eq!(texts(space.prefix(b"\xff").unwrap()), expected[2..]);
        assert_eq!(space.last().unwrap().unwrap().0, &b"\xff\xff"[..]);
        assert!(matches!(space.put("", ""), Err(Error::EmptyKey)));
    }
    assert_eq!(spaces[0].pop_first().unwrap().unwrap().0, "\0");
    assert_eq!(spaces[1].retain(|key, _| key == b"b").unwrap(), 2);
    assert_eq!(spaces[2].clear().unwrap(), 3);
    assert_eq!(
        spaces.each_ref().map(|space| space.len().unwrap()),
        [2, 1, 0, 3]
    );
    assert_eq!(db.len().unwrap(), 1);
}

#[test]
fn an_overdue_key_is_hidden_while_a_transaction_delays_its_deletion() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        for n in 0..100_u8 {
            db.put_with_ttl([b'b', n], "", Duration::from_secs(1))
                .unwrap();
        }
        db.put("a", "").unwrap();
        db.put_with_ttl("c", "", Duration::from_secs(2)).unwrap();
        let (earlier, mut tx) = (db.snapshot().unwrap(), db.begin().unwrap());
        fixture.clock.advance_ms(1000);

        assert_eq!(
            (db.get(b"b\0").unwrap(), db.ttl(b"b\0").unwrap()),
            (None, None)
        );
        assert!(!db.contains_key(b"b\0").unwrap());
        assert_eq!(texts(db.range(..).unwrap()), ["a=", "c="]);
        assert_eq!(
            db.range(..).unwrap().keys().rev().collect::<Vec<_>>(),
            ["c", "a"]
        );
        assert_eq!(db.len().unwrap(), 2);
        assert_eq!(earlier.range(..).keys().count(), 102);
        assert!(!tx.delete(b"b\0").unwrap());
        assert_eq!(texts(tx.range(..).unwrap()), ["a=", "c="]);
    }
}

/// A quadratic implementation needs over a billion steps here.
#[test]
fn a_transaction_drains_a_large_queue_from_both_ends() {
    let db = Db::in_memory().unwrap();
    db.transaction(|tx| (0..50_000_u32).try_for_each(|n| tx.put(n.to_be_bytes(), "")))
        .unwrap();
    let mut tx = db.begin().unwrap();
    for n in 0..25_000_u32 {
        let first = tx.range(..).unwrap().next().unwrap().unwrap().0;
        let last = tx.range(..).unwrap().next_back().unwrap().unwrap().0;
        assert_eq!(
            (&first[..], &last[..]),
            (&n.to_be_bytes()[..], &(49_999 - n).to_be_bytes()[..])
        );
        assert!(tx.delete(first).unwrap() && tx.delete(last).unwrap());
    }
    assert_eq!(tx.range(..).unwrap().count(), 0);
}

#[test]
fn iterators_that_skip_deleted_ranges_match_a_set() {
    for seed in 0..100 {
        let (db, mut rng) = (Db::in_memory().unwrap(), Rng::with_seed(seed));
        let mut model: BTreeSet<u8> = (0..40).filter(|_| rng.u8(..4) > 0).collect();
        db.transaction(|tx| model.iter().try_for_each(|key| tx.put([*key], "")))
            .unwrap();
        let mut tx = db.begin().unwrap();
        for _ in 0..200 {
            let key = rng.u8(..40);
            if rng.u8(..5) == 0 {
                tx.put([key], "").unwrap();
                model.insert(key);
            } else {
                assert_eq!(tx.delete([key]).unwrap(), model.remove(&key));
            }
            let (start, len) = (rng.u8(..40), rng.u8(..40));
            let (mut actual, mut expected) = (
                tx.range([start]..[start + len]).unwrap(),
                model.range(start..start + len),
            );
            for _ in 0..rng.u8(..12) {
                let (found, wanted) = if rng.bool() {
                    (actual.next(), expected.next())
                } else {
                    (actual.next_back(), expected.next_back())
                };
                assert_eq!(
                    found.map(|pair| pair.unwrap().0[0]),
                    wanted.copied(),
                    "seed {seed}"
                );
            }
        }
    }
}

/// Such a transaction packs its rows and creates no events.
#[test]
fn a_large_unwatched_transaction_has_its_rows_and_its_history() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let mut elsewhere = db.watch("z").unwrap();
        for round in 0..2_u32 {
            db.transaction(|tx| {
                (0..5000_u32).try_for_each(|n| match n % 3 {
                    0 if round == 1 => tx.delete(n.to_be_bytes()).map(drop),
                    _ => tx.put(n.to_be_bytes(), (n + round).to_be_bytes()),
                })
            })
            .unwrap();
        }
        db.put("z", "").unwrap();
        assert_eq!(ready(&mut elsewhere).len(), 1);
        let check = |db: &Db| {
            let expected = (0..5000_u32)
                .filter(|n| n % 3 > 0)
                .map(|n| (n + 1).to_be_bytes());
            assert!(
                db.range(.."z")
                    .unwrap()
                    .map(|pair| pair.unwrap().1.to_vec())
                    .eq(expected.map(Vec::from))
            );
            let events = db
                .watch_with(WatchOptions::prefix("").since(3))
                .unwrap()
                .take(5000);
            assert_eq!(
                events
                    .filter(|event| event.as_ref().unwrap().value().is_none())
                    .count(),
                1667
            );
        };
        check(&db);
        db.close().unwrap();
        check(&fixture.open());
    }
}
