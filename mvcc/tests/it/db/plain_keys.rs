//! The methods of `Db`, and of its transactions, snapshots and batches, never see or change a keyspace.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fastrand::Rng;
use futures_util::FutureExt as _;
use varve_mvcc::{Db, Error, Result, WatchOptions, WriteBatch};

use super::support::{ENGINES, Fixture, batch_of, ready, texts};

const NAMES: [&str; 3] = ["", "a", "b"];
const INNER: [&[u8]; 3] = [b"\0", b"k", b"\xff\xff"];
/// Ascending, and before, between and after the keyspaces. Most of them resemble a keyspace's key.
const PLAIN: [&[u8]; 11] = [
    b"a",
    b"\xffkr",
    b"\xffks",
    b"\xffksa",
    b"\xffksa\xff",
    b"\xffksb",
    b"\xffksb\xff",
    b"\xffks\xc3\xffk",
    b"\xffks\xff",
    b"\xffkt",
    b"\xff\xff",
];

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

fn fill_keyspaces(db: &Db) {
    for (name, key) in NAMES.iter().flat_map(|name| INNER.map(|key| (name, key))) {
        db.keyspace(name).put(key, name).unwrap();
    }
}

/// A bound can also lie inside a keyspace.
fn random_bounds(db: &Db, rng: &mut Rng) -> Bounds {
    let mut bound = || {
        let key = if rng.bool() {
            rng.choice(PLAIN).unwrap().to_vec()
        } else {
            let space = db.keyspace(rng.choice(NAMES).unwrap());
            space.key(rng.choice(INNER).unwrap())
        };
        match rng.u8(..3) {
            0 => Bound::Included(key),
            1 => Bound::Excluded(key),
            _ => Bound::Unbounded,
        }
    };
    (bound(), bound())
}

/// Reads from randomly chosen ends.
fn keys_of(
    mut pairs: impl DoubleEndedIterator<Item = Result<(Bytes, Bytes)>>,
    rng: &mut Rng,
) -> Vec<Vec<u8>> {
    let mut ends = [Vec::new(), Vec::new()];
    loop {
        let end = rng.usize(..2);
        let pair = if end == 0 {
            pairs.next()
        } else {
            pairs.next_back()
        };
        let Some(pair) = pair else {
            let [front, back] = ends;
            return front.into_iter().chain(back.into_iter().rev()).collect();
        };
        ends[end].push(pair.unwrap().0.to_vec());
    }
}

#[test]
fn plain_ranges_match_a_set_that_lacks_the_keyspaces() {
    for seed in 0..40 {
        let rng = &mut Rng::with_seed(seed);
        let db = Fixture::new(ENGINES[0]).paging(seed % 4 == 0).open();
        fill_keyspaces(&db);
        let mut model = BTreeSet::<Vec<u8>>::new();
        let within = |model: &BTreeSet<Vec<u8>>, bounds: &Bounds| -> Vec<_> {
            let keys = model.iter().filter(|key| bounds.contains(*key));
            keys.cloned().collect()
        };
        for _ in 0..6 {
            let mut tx = db.begin().unwrap();
            for _ in 0..12 {
                let (key, bounds) = (rng.choice(PLAIN).unwrap(), random_bounds(&db, rng));
                let space = db.keyspace(rng.choice(NAMES).unwrap());
                match rng.u8(..8) {
                    0 => assert_eq!(
                        tx.delete_range(bounds.clone()).unwrap(),
                        model.extract_if(.., |it| bounds.contains(it)).count()
                    ),
                    1 => assert_eq!(
                        tx.delete_prefix(key).unwrap(),
                        model.extract_if(.., |it| it.starts_with(key)).count()
                    ),
                    2 => space.in_transaction(&mut tx).put("k", "new").unwrap(),
                    _ => {
                        tx.put(key, "").unwrap();
                        model.insert(key.to_vec());
                    }
                }
                let bounds = random_bounds(&db, rng);
                let expected = within(&model, &bounds);
                assert_eq!(tx.range(bounds.clone()).unwrap().count(), expected.len());
                assert_eq!(keys_of(tx.range(bounds).unwrap(), rng), expected);
                let view = space.in_transaction_ref(&tx);
                assert_eq!(keys_of(view.range(..).unwrap(), rng), INNER, "seed {seed}");
            }
            tx.commit().unwrap();

            let (bounds, snapshot) = (random_bounds(&db, rng), db.snapshot().unwrap());
            let (expected, mut visited) = (within(&model, &bounds), Vec::new());
            assert_eq!(keys_of(db.range(bounds.clone()).unwrap(), rng), expected);
            assert_eq!(
                snapshot.range(bounds.clone()).keys().count(),
                expected.len()
            );
            let visit = |key: &[u8], _: &[u8]| {
                visited.push(key.to_vec());
                Ok::<_, Error>(())
            };
            snapshot.range(bounds).visit(99, visit).unwrap();
            assert_eq!(visited, expected);
            assert_eq!(db.len().unwrap(), model.len());
        }
    }
}

#[test]
fn emptying_the_database_leaves_its_keyspaces() {
    let calls: [fn(&Db) -> Result<usize>; 4] = [
        |db| Ok(std::iter::from_fn(|| db.pop_first().unwrap()).count()),
        |db| db.retain(|_, _| false),
        |db| db.delete_range("a"..),
        |db| db.delete_prefix(""),
    ];
    for call in calls {
        let db = Db::in_memory().unwrap();
        let mut live = db.watch_prefix("").unwrap();
        fill_keyspaces(&db);
        for key in PLAIN {
            db.put(key, "").unwrap();
        }
        assert_eq!(call(&db).unwrap(), PLAIN.len());
        assert!(db.is_empty().unwrap());
        assert_eq!((db.first().unwrap(), db.last().unwrap()), (None, None));
        for name in NAMES {
            assert_eq!(db.keyspace(name).len().unwrap(), INNER.len());
        }

        let expected = [PLAIN, PLAIN].concat();
        let events = ready(&mut live).into_iter().map(|(_, key, _)| key);
        assert_eq!(events.collect::<Vec<_>>(), expected);
        let replayed = db.watch_with(WatchOptions::prefix("").since(1)).unwrap();
        let events = replayed.map(|event| event.unwrap().key().clone());
        assert_eq!(events.take(expected.len()).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_run_of_overdue_plain_keys_hides_no_keyspace() {
    let fixture = Fixture::new(ENGINES[0]);
    let (db, ttl) = (fixture.open(), Duration::from_secs(1));
    fill_keyspaces(&db);
    for key in (0..30).flat_map(|n| [[b'a', n], [0xff, 0xd0 + n]]) {
        db.put_with_ttl(key, "", ttl).unwrap();
    }
    for n in 0..30 {
        db.keyspace("a").put_with_ttl([0, n], "", ttl).unwrap();
    }
    let _delays_expiry = db.begin().unwrap();
    fixture.clock.advance_ms(1000);
    let snapshot = db.snapshot().unwrap();
    assert!(snapshot.range(..).next().is_none());
    assert_eq!(snapshot.range(..).keys().count(), 0);
    let view = db.keyspace("a").in_snapshot(&snapshot);
    assert_eq!(view.range(..).unwrap().count(), INNER.len());
}

#[test]
fn a_plain_call_rejects_the_stored_key_of_a_keyspace() {
    let db = Db::in_memory().unwrap();
    let (users, hour) = (db.keyspace("users"), Duration::from_hours(1));
    let revision = users.put("ada", "admin").unwrap();
    let (key, later) = (&users.key("ada"), SystemTime::now() + hour);
    let deletion = || {
        let mut batch = batch_of("other", "");
        batch.delete(key);
        batch
    };
    let snapshot = db.snapshot().unwrap();
    let mut results = vec![
        db.get(key).map(drop),
        db.get_with(key, <[u8]>::len).map(drop),
        db.get_pair(key).map(drop),
        db.contains_key(key).map(drop),
        db.ttl(key).map(drop),
        db.deadline(key).map(drop),
        db.history(key).map(drop),
        db.watch(key).map(drop),
        db.put(key, "").map(drop),
        db.put_with_ttl(key, "", hour).map(drop),
        db.put_with_deadline(key, "", later).map(drop),
        db.put_if_absent(key, "").map(drop),
        db.replace_value(key, "").map(drop),
        db.compare_and_swap(key, "admin", "").map(drop),
        db.compare_and_delete(key, "admin").map(drop),
        db.delete(key).map(drop),
        db.write(deletion()).map(drop),
        db.write_async(deletion()).now_or_never().unwrap().map(drop),
        WriteBatch::new().put(key, ""),
        snapshot.get(key).map(drop),
        snapshot.get_with(key, <[u8]>::len).map(drop),
        snapshot.get_pair(key).map(drop),
        snapshot.contains_key(key).map(drop),
        snapshot.history(key).next().unwrap().map(drop),
    ];
    let mut tx = db.begin().unwrap();
    results.extend([
        tx.get(key).map(drop),
        tx.get_pair(key).map(drop),
        tx.contains_key(key).map(drop),
        tx.ttl(key).map(drop),
        tx.deadline(key).map(drop),
        tx.put(key, ""),
        tx.put_with_ttl(key, "", hour),
        tx.put_with_deadline(key, "", later),
        tx.replace_value(key, "").map(drop),
        tx.delete(key).map(drop),
    ]);
    assert_eq!(tx.commit().unwrap(), revision);
    for (n, result) in results.iter().enumerate() {
        assert!(
            matches!(result, Err(Error::KeyspaceKey { keyspace, .. }) if keyspace == "users"),
            "call {n}: {result:?}"
        );
    }
    assert_eq!(texts(users.range(..).unwrap()), ["ada=admin"]);
}

#[test]
fn a_keyspace_does_not_reach_the_plain_key_that_equals_its_prefix() {
    let db = Db::in_memory().unwrap();
    let space = db.keyspace("a");
    db.put(space.key(""), "plain").unwrap();
    assert_eq!(space.get("").unwrap(), None);
    assert_eq!(space.history("").unwrap().count(), 0);
    assert!(!space.delete("").unwrap() && !space.compare_and_delete("", "plain").unwrap());
    assert_eq!(space.clear().unwrap(), 0);
    assert!(!db.drop_keyspace("a").unwrap());
    assert_eq!(db.get(space.key("")).unwrap().unwrap(), "plain");
}
