//! Listing, dropping and watching keyspaces, and their views.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use varve_mvcc::{
    Db, EngineKind, Error, Event, KeySource, KeyspaceView, Result, WatchOptions, WriteBatch,
};
use varve_vfs::Fault;

use super::support::{ENGINES, Fixture, ready, texts};

/// Names whose prefixes are adjacent, or extend each other.
const NAMES: [&str; 5] = ["", "a", "a\0", "ab", "b"];

type Model = BTreeMap<Vec<u8>, Vec<u8>>;
type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

fn random_key(rng: &mut Rng, min_len: usize) -> Vec<u8> {
    let len = rng.usize(min_len..3);
    (0..len).map(|_| [0, b'a', 0xff][rng.usize(..3)]).collect()
}

fn random_bounds(rng: &mut Rng) -> Bounds {
    let mut bound = || match rng.u8(..3) {
        0 => Bound::Included(random_key(rng, 0)),
        1 => Bound::Excluded(random_key(rng, 0)),
        _ => Bound::Unbounded,
    };
    (bound(), bound())
}

fn contains(bounds: &Bounds, key: &Vec<u8>) -> bool {
    std::ops::RangeBounds::contains(bounds, key)
}

fn remove_if(model: &mut Model, matches: impl Fn(&Vec<u8>) -> bool) -> usize {
    model.extract_if(.., |key, _| matches(key)).count()
}

fn assert_matches(view: &KeyspaceView<impl KeySource>, model: &Model, rng: &mut Rng) {
    let plain = |pair: Result<(Bytes, Bytes)>| {
        let (key, value) = pair.unwrap();
        (key.to_vec(), value.to_vec())
    };
    let matching = |matches: &dyn Fn(&Vec<u8>) -> bool| -> Vec<_> {
        let pairs = model.clone().into_iter();
        pairs.filter(|(key, _)| matches(key)).collect()
    };
    let (bounds, key) = (random_bounds(rng), random_key(rng, 0));
    let found: Vec<_> = view.range(bounds.clone()).unwrap().map(plain).collect();
    assert_eq!(found, matching(&|key| contains(&bounds, key)));
    let mut found: Vec<_> = view.prefix(&key).unwrap().rev().map(plain).collect();
    found.reverse();
    assert_eq!(found, matching(&|other| other.starts_with(&key)));
    assert_eq!(
        view.get(&key).unwrap().map(Vec::from).as_ref(),
        model.get(&key)
    );
    assert_eq!(view.contains_key(&key).unwrap(), model.contains_key(&key));
    assert_eq!(view.len().unwrap(), model.len());
    assert_eq!(view.is_empty().unwrap(), model.is_empty());
    assert_eq!(
        view.first().transpose().map(plain),
        model.clone().pop_first()
    );
    assert_eq!(view.last().transpose().map(plain), model.clone().pop_last());
}

#[test]
fn views_match_separate_maps() {
    for seed in 0..20 {
        let (db, mut rng) = (Db::in_memory().unwrap(), Rng::with_seed(seed));
        let outside = [
            &b"\xffks"[..],
            b"\xffksa",
            b"\xffksb",
            b"\xffkt",
            b"\xff\xff",
        ];
        db.transaction(|tx| outside.iter().try_for_each(|key| tx.put(key, "")))
            .unwrap();
        let spaces = NAMES.map(|name| db.keyspace(name));
        let mut models = NAMES.map(|_| Model::new());
        let names = |models: &[Model]| -> Vec<_> {
            let used = NAMES
                .iter()
                .zip(models)
                .filter(|(_, model)| !model.is_empty());
            used.map(|(name, _)| *name).collect()
        };
        for _ in 0..10 {
            let (snapshot, before) = (db.snapshot().unwrap(), models.clone());
            let mut tx = db.begin().unwrap();
            for step in 0..40_u8 {
                let at = rng.usize(..NAMES.len());
                let (mut view, model) = (spaces[at].in_transaction(&mut tx), &mut models[at]);
                let (key, bounds) = (random_key(&mut rng, 1), random_bounds(&mut rng));
                match rng.u8(..24) {
                    0 => assert_eq!(view.clear().unwrap(), remove_if(model, |_| true)),
                    1 => assert_eq!(
                        view.delete_range(bounds.clone()).unwrap(),
                        remove_if(model, |key| contains(&bounds, key))
                    ),
                    2 => assert_eq!(
                        view.delete_prefix(&key).unwrap(),
                        remove_if(model, |other| other.starts_with(&key))
                    ),
                    3 => assert_eq!(
                        view.retain(|key, _| key.len() == 1).unwrap(),
                        remove_if(model, |key| key.len() != 1)
                    ),
                    4 => assert_eq!(
                        view.pop_first().unwrap().map(|(key, _)| key.to_vec()),
                        model.pop_first().map(|(key, _)| key)
                    ),
                    5..8 => assert_eq!(view.delete(&key).unwrap(), model.remove(&key).is_some()),
                    _ => {
                        view.put(&key, [step]).unwrap();
                        model.insert(key, vec![step]);
                    }
                }
                assert_matches(&view, model, &mut rng);
                assert_eq!(tx.keyspaces().unwrap(), names(&models), "seed {seed}");
            }
            for (space, model) in spaces.iter().zip(&models) {
                assert_matches(&space.in_transaction_ref(&tx), model, &mut rng);
            }
            tx.commit().unwrap();
            for (space, model) in spaces.iter().zip(&before) {
                assert_matches(&space.in_snapshot(&snapshot), model, &mut rng);
            }
            assert_eq!(snapshot.keyspaces().unwrap(), names(&before));
            assert_eq!(db.keyspaces().unwrap(), names(&models));
            assert_eq!(db.len().unwrap(), outside.len());
        }
    }
}

#[test]
fn the_list_omits_expired_keys_and_keys_that_only_resemble_a_keyspace() {
    let fixture = Fixture::new(ENGINES[0]);
    let db = fixture.open();
    let foreign = [&b"\xffksbare\xff"[..], b"\xffks\xc3\xffkey", b"\xffksopen"];
    for key in foreign.into_iter().chain([&b"\xffksreal\xff"[..]]) {
        db.put(key, "").unwrap();
    }
    db.keyspace("real").put("key", "").unwrap();
    let sessions = db.keyspace("sessions");
    sessions
        .put_with_ttl("ada", "", Duration::from_secs(1))
        .unwrap();
    assert_eq!(db.keyspaces().unwrap(), ["real", "sessions"]);
    assert_eq!(sessions.ttl("ada").unwrap(), Some(Duration::from_secs(1)));

    // The transaction delays the deletion.
    let tx = db.begin().unwrap();
    fixture.clock.advance_ms(1000);
    assert_eq!(db.keyspaces().unwrap(), ["real"]);
    assert_eq!(sessions.in_transaction_ref(&tx).len().unwrap(), 0);
    drop(tx);

    db.run_maintenance().unwrap();
    assert!(db.drop_keyspace("real").unwrap() && !db.drop_keyspace("real").unwrap());
    assert_eq!(db.len().unwrap(), foreign.len() + 1);
}

#[test]
fn released_databases_list_their_keyspaces() {
    let path = "/../dev/released/7470a41/embedded/databases.tar.zst";
    let archive = std::fs::File::open(env!("CARGO_MANIFEST_DIR").to_owned() + path).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut archive = tar::Archive::new(zstd::Decoder::new(archive).unwrap());
    archive.unpack(dir.path()).unwrap();
    for name in ["btree-closed", "btree-killed", "lsm-closed", "lsm-killed"] {
        let db = Db::open(dir.path().join(name)).unwrap();
        assert_eq!(
            db.keyspaces().unwrap(),
            ["gr\u{f6}\u{df}e", "user", "users"]
        );
        let rest = || [db.len().unwrap(), db.keyspace("users").len().unwrap()];
        let before = rest();
        assert!(db.drop_keyspace("user").unwrap());
        assert_eq!(db.keyspaces().unwrap(), ["gr\u{f6}\u{df}e", "users"]);
        assert_eq!(rest(), before, "{name}");
    }
}

fn fill(db: &Db, name: &str, count: u32, key_len: usize) {
    let (space, mut batch) = (db.keyspace(name), WriteBatch::new());
    for n in 0..count {
        let mut key = n.to_be_bytes().to_vec();
        key.resize(key_len, 0);
        space.in_batch(&mut batch).put(key, "").unwrap();
    }
    db.write(batch).unwrap();
}

#[test]
fn a_drop_commits_in_bounded_steps() {
    for (count, key_len, steps) in [(1, 4, 1), (9000, 4, 3), (20, 64 << 10, 3)] {
        let db = Db::in_memory().unwrap();
        fill(&db, "a", count, key_len);
        fill(&db, "ab", 1, 4);
        fill(&db, "b", 1, 4);
        let before = db.snapshot().unwrap();
        assert!(db.drop_keyspace("a").unwrap());
        assert_eq!(db.revision() - before.revision(), steps);
        assert_eq!(db.keyspaces().unwrap(), ["ab", "b"]);
        let kept = db.keyspace("a").in_snapshot(&before).len().unwrap();
        assert_eq!(kept, count as usize);
    }
}

#[test]
fn an_interrupted_drop_leaves_the_last_keys_and_can_be_repeated() {
    for engine in ENGINES {
        let original = Fixture::new(engine);
        let db = original.open();
        fill(&db, "a", 9000, 4);
        fill(&db, "b", 1, 4);
        db.close().unwrap();

        let fixture = original.crashed();
        let db = fixture.open();
        let first = fixture.disk.op_count();
        db.drop_keyspace("a").unwrap();
        let operations = fixture.disk.op_count() - first;

        for part in 1..4 {
            let fixture = original.crashed();
            let db = fixture.open();
            let at = fixture.disk.op_count() + operations * part / 4;
            fixture.disk.fail_at(at, Fault::Crash);
            let is_acknowledged = db.drop_keyspace("a").is_ok();

            let db = fixture.crashed().open();
            let space = db.keyspace("a");
            let left = u32::try_from(space.len().unwrap()).unwrap();
            assert!(left == 0 || !is_acknowledged);
            let first = space.first().unwrap().map(|(key, _)| key.to_vec());
            assert_eq!(
                first,
                (left > 0).then(|| (9000 - left).to_be_bytes().into())
            );
            assert_eq!(db.drop_keyspace("a").unwrap(), left > 0);
            assert_eq!(db.keyspaces().unwrap(), ["b"]);
        }
    }
}

#[test]
fn a_drop_frees_a_full_disk() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        fill(&db, "a", 6000, 100);
        drop(db);
        let db = fixture.open();
        fixture.disk.limit_space(Some(fixture.disk.used_bytes()));
        // A small LSM database reserves as much space as its data takes.
        assert!(engine == EngineKind::Lsm || db.keyspace("a").clear().unwrap_err().is_shortage());
        let mut left = 6000;
        while let Err(error) = db.drop_keyspace("a") {
            let now_left = db.keyspace("a").len().unwrap();
            assert!(error.is_shortage() && now_left < left, "{engine}: {error}");
            left = now_left;
            db.compact(db.revision()).unwrap();
            db.reclaim().unwrap();
        }
        assert!(db.keyspaces().unwrap().is_empty());
    }
}

#[test]
fn watchers_and_history_stay_inside_the_keyspace() {
    let db = Db::in_memory().unwrap();
    let space = db.keyspace("a");
    let range = |key: &'static str, end: &'static str| {
        space.watch_with(WatchOptions {
            end: end.into(),
            ..WatchOptions::key(key)
        })
    };
    let mut watchers = [
        space.watch_prefix(""),
        space.watch_prefix(b"\xff"),
        space.watch("k"),
        range("k", "\0"),
        range("", "k"),
    ]
    .map(Result::unwrap);
    for name in NAMES {
        for key in [&b"\0"[..], b"k", b"\xff\xff"] {
            db.keyspace(name).put(key, name).unwrap();
        }
    }
    db.put(space.key(""), "").unwrap();
    db.put("k", "").unwrap();
    let keys = watchers.each_mut().map(|watcher| {
        let pairs = ready(watcher).into_iter();
        texts(pairs.map(|(_, key, value)| Ok((key, value.unwrap())))).join(" ")
    });
    let expected = [
        r"\x00=a k=a \xff\xff=a",
        r"\xff\xff=a",
        "k=a",
        r"k=a \xff\xff=a",
        r"\x00=a",
    ];
    assert_eq!(keys, expected);
    assert!(matches!(space.watch(""), Err(Error::EmptyKey)));
    assert!(matches!(range("k", "a"), Err(Error::InvalidWatch { .. })));

    let put = space.get_pair("k").unwrap().unwrap();
    assert_eq!(put.key, "k");
    db.drop_keyspace("a").unwrap();
    let options = WatchOptions {
        prev_kv: true,
        ..WatchOptions::key("k").since(db.revision())
    };
    let deletion = |previous| Event::Delete {
        key: "k".into(),
        revision: db.revision(),
        previous,
    };
    let event = space.watch_with(options).unwrap().next().unwrap().unwrap();
    assert_eq!(event, deletion(Some(put.clone())));
    let history: Vec<_> = space.history("k").unwrap().map(Result::unwrap).collect();
    let put = Event::Put {
        pair: put,
        previous: None,
    };
    assert_eq!(history, [put, deletion(None)]);
}

#[test]
fn conditional_writes_and_batches_stay_inside_the_keyspace() {
    let db = Db::in_memory().unwrap();
    let (a, b) = (db.keyspace("a"), db.keyspace("b"));
    db.put("k", "root").unwrap();
    assert!(a.put_if_absent("k", "1").unwrap() && b.put_if_absent("k", "2").unwrap());
    assert!(!a.put_if_absent("k", "3").unwrap());
    assert!(!a.compare_and_swap("k", "2", "3").unwrap());
    assert!(a.compare_and_swap("k", "1", "3").unwrap());
    assert!(!b.compare_and_delete("k", "3").unwrap() && b.compare_and_delete("k", "2").unwrap());

    let (mut batch, hour) = (WriteBatch::new(), Duration::from_hours(1));
    b.in_batch(&mut batch).put_with_ttl("t", "", hour).unwrap();
    b.in_batch(&mut batch).delete("k");
    let rejected = [
        a.put_if_absent("", "").map(drop),
        a.compare_and_swap("", "", "").map(drop),
        a.in_batch(&mut batch).put("", ""),
        db.transaction(|tx| a.in_transaction(tx).put_with_ttl("", "", hour)),
    ];
    assert!(
        rejected
            .iter()
            .all(|result| matches!(result, Err(Error::EmptyKey)))
    );
    db.write(batch).unwrap();
    assert!(b.ttl("t").unwrap().is_some());
    assert_eq!(texts(a.range(..).unwrap()), ["k=3"]);
    assert_eq!(
        (a.delete_range(..).unwrap(), b.delete_prefix("").unwrap()),
        (1, 1)
    );
    assert_eq!(texts(db.range(..).unwrap()), ["k=root"]);
}
