//! Typed keyspaces: the encoding of keys, ranges, codecs and the detection of other types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds as _};
use std::time::Duration;

use fastrand::Rng;
use serde::{Deserialize, Serialize};
use varve_mvcc::{AsKey, Cbor, Db, Error, Result, TypedKey, WriteBatch};

use super::any_key::try_keys;

/// Generates keys that often are equal, extend each other or lie at the limits of the encoding.
trait Sample: TypedKey + AsKey<Self> + Ord + Clone + Debug {
    fn sample(rng: &mut Rng) -> Self;
}

macro_rules! sample_integers {
    ($($type:ident),*) => {$(
        impl Sample for $type {
            fn sample(rng: &mut Rng) -> Self {
                let special = [Self::MIN, Self::MAX, 0, 1, !0, rng.$type(..), rng.$type(..) >> rng.u32(..Self::BITS)];
                special[rng.usize(..special.len())]
            }
        }
    )*};
}

sample_integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

impl Sample for Vec<u8> {
    fn sample(rng: &mut Rng) -> Self {
        let len = rng.usize(..4);
        (0..len)
            .map(|_| [0, 1, 2, 3, 0xff][rng.usize(..5)])
            .collect()
    }
}

impl Sample for String {
    fn sample(rng: &mut Rng) -> Self {
        let (len, chars) = (rng.usize(..4), ['\0', '\x01', '\x02', 'a', char::MAX]);
        (0..len).map(|_| chars[rng.usize(..5)]).collect()
    }
}

macro_rules! sample_tuple {
    ($($element:ident)*) => {
        impl<$($element: Sample),*> Sample for ($($element,)*) {
            fn sample(rng: &mut Rng) -> Self {
                ($($element::sample(rng),)*)
            }
        }
    };
}

sample_tuple!(A B);
sample_tuple!(A B C);
sample_tuple!(A B C D);
sample_tuple!(A B C D E);

fn bound<K>(rng: &mut Rng, key: K) -> Bound<K> {
    match rng.u8(..5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(key),
        _ => Bound::Excluded(key),
    }
}

fn bounds<K: Sample>(rng: &mut Rng) -> (Bound<K>, Bound<K>) {
    let keys = (K::sample(rng), K::sample(rng));
    (bound(rng, keys.0), bound(rng, keys.1))
}

fn keys<K, V>(pairs: Result<impl Iterator<Item = Result<(K, V)>>>) -> Vec<K> {
    pairs.unwrap().map(|pair| pair.unwrap().0).collect()
}

fn check_order<K: Sample>(db: &Db, seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let space = db.keyspace(&seed.to_string()).typed::<K, ()>();
    let (mut model, mut batch) = (BTreeSet::new(), WriteBatch::new());
    for _ in 0..200 {
        let key = K::sample(&mut rng);
        space.in_batch(&mut batch).unwrap().put(&key, &()).unwrap();
        model.insert(key);
    }
    db.write(batch).unwrap();
    assert_eq!(
        keys(space.range(..)),
        Vec::from_iter(model.clone()),
        "seed {seed}"
    );
    for _ in 0..30 {
        let range = bounds::<K>(&mut rng);
        let expected: Vec<_> = model
            .iter()
            .filter(|key| range.contains(*key))
            .cloned()
            .collect();
        assert_eq!(keys(space.range(range)), expected, "seed {seed}");
    }
}

#[test]
fn keys_round_trip_and_sort_like_their_types() {
    let checks = [
        check_order::<u8>,
        check_order::<u16>,
        check_order::<u32>,
        check_order::<u64>,
        check_order::<u128>,
        check_order::<i8>,
        check_order::<i16>,
        check_order::<i32>,
        check_order::<i64>,
        check_order::<i128>,
        check_order::<String>,
        check_order::<Vec<u8>>,
        check_order::<(Vec<u8>, u8)>,
        check_order::<(String, String, i8)>,
        check_order::<(i8, (Vec<u8>, u8), String, Vec<u8>)>,
        check_order::<(u8, u8, String, i8, u8)>,
    ];
    let db = Db::in_memory().unwrap();
    for (seed, check) in (0..48).zip(checks.iter().cycle()) {
        check(&db, seed);
    }
}

#[test]
fn prefixes_and_partial_bounds_select_leading_elements() {
    let (db, mut rng) = (Db::in_memory().unwrap(), Rng::with_seed(1));
    let tuples = db.keyspace("tuples").typed::<(Vec<u8>, u8, String), ()>();
    let strings = db.keyspace("strings").typed::<String, ()>();
    let model: BTreeSet<(Vec<u8>, u8, String)> =
        (0..500).map(|_| Sample::sample(&mut rng)).collect();
    for key in &model {
        tuples.put(key, &()).unwrap();
        strings.put(&key.2, &()).unwrap();
    }
    let all_strings: BTreeSet<_> = model.iter().map(|key| key.2.clone()).collect();
    let matching = |matches: &dyn Fn(&Vec<u8>, u8) -> bool| -> Vec<_> {
        model
            .iter()
            .filter(|key| matches(&key.0, key.1))
            .cloned()
            .collect()
    };
    for _ in 0..100 {
        let (a, b, text): (Vec<u8>, u8, String) = Sample::sample(&mut rng);
        assert_eq!(keys(tuples.prefix((&a,))), matching(&|x, _| *x == a));
        assert_eq!(
            keys(tuples.prefix((&a, b))),
            matching(&|x, y| (x, y) == (&a, b))
        );
        let range = bounds::<(Vec<u8>, u8)>(&mut rng);
        let expected = matching(&|x, y| range.contains(&(x.clone(), y)));
        assert_eq!(keys(tuples.range(range)), expected);
        let expected = all_strings.iter().filter(|key| key.starts_with(&text));
        assert!(keys(strings.prefix(&text)).iter().eq(expected));
    }
    let empty_first = matching(&|x, _| x.is_empty()).len();
    assert_eq!(tuples.delete_prefix((b"",)).unwrap(), empty_first);
    assert_eq!(
        tuples.delete_range(..=([0xff; 3],)).unwrap(),
        model.len() - empty_first
    );
}

/// These bytes are in `docs/formats/keyspaces.md`, and must never change.
#[test]
fn the_stored_format_is_version_1() {
    let db = Db::in_memory().unwrap();
    let typed = db.keyspace("a").typed::<(String, i16), u32>();
    typed.put(("x\0", -2), &7).unwrap();
    let key = b"\xffksa\xff\x81\x42\x31\x21u32\0x\x01\x01\0\x7f\xfe";
    let (found, value) = typed.untyped().first().unwrap().unwrap();
    assert_eq!(typed.untyped().key(found), key);
    assert_eq!(value, [0, 0, 0, 7][..]);

    let space = db.keyspace("b");
    let wide = space
        .typed::<(u8, u16, u32, u64, u128), String>()
        .encode_key((1, 0, 0, 0, 0));
    assert!(wide.starts_with(b"\x81\x45\x10\x11\x12\x13\x14str\0\x01\0"));
    let wide = space
        .typed::<(i8, i32, i64, i128), Vec<u8>>()
        .encode_key((1, 0, 0, 0));
    assert!(wide.starts_with(b"\x81\x44\x20\x22\x23\x24bytes\0\x81\x80"));
    let bytes = space.typed::<Vec<u8>, Cbor<u8>>().encode_key([1, 2]);
    assert_eq!(bytes, b"\x81\x30cbor\0\x01\x02\x02\0");
}

#[test]
fn mutated_keys_are_rejected_or_canonical() {
    let db = Db::in_memory().unwrap();
    let inputs: [&[u8]; 4] = [
        b"\x04a\x01\x01\0a\x01\x02\0",
        b"\x04\x01\x01\0\x80\0\xff",
        b"\x08\x07a\0\0\0\0\0\x01\x07a\0\x01\x02\0\0\0\0\x01",
        b"\x0c\x81\x42\x30\x20()\0a\0\x80..\x81\x43\x10\x42\x31\x30\x12str\0",
    ];
    let mutated = inputs
        .iter()
        .flat_map(|valid| varve_testkit::mutations(valid, 1500));
    let valid: usize = mutated.map(|input| try_keys(&db, &input)).sum();
    assert!(valid > 1000, "{valid}");
    try_keys(&db, &[&[0, 0x81][..], &vec![0x42; 1 << 20]].concat());
}

#[test]
fn every_operation_rejects_a_keyspace_of_another_type() {
    let db = Db::in_memory().unwrap();
    let space = db.keyspace("a");
    let typed = space.typed::<u32, String>();
    let others: [(&dyn Fn() -> Result<i64>, &str); 5] = [
        (&|| space.typed::<u64, String>().put(1, ""), "u64 -> str"),
        (
            &|| space.typed::<(i32, String), ()>().put((1, ""), &()),
            "(i32, String) -> ()",
        ),
        (
            &|| space.typed::<u32, Vec<u8>>().put(1, b""),
            "u32 -> bytes",
        ),
        (&|| space.put([0, 0, 0, 1], ""), "untyped bytes"),
        (&|| space.put([0xff], ""), "untyped bytes"),
    ];
    for (write_other, found) in others {
        let revision = write_other().unwrap();
        let (snapshot, hour) = (db.snapshot().unwrap(), Duration::from_hours(1));
        let results = [
            typed.get(1).map(drop),
            typed.contains_key(1).map(drop),
            typed.ttl(1).map(drop),
            typed.range(5..6).map(drop),
            typed.prefix(1).map(drop),
            typed.len().map(drop),
            typed.is_empty().map(drop),
            typed.first().map(drop),
            typed.last().map(drop),
            typed.put(1, "").map(drop),
            typed.put_with_ttl(1, "", hour).map(drop),
            typed.put_if_absent(1, "").map(drop),
            typed.compare_and_swap(1, "", "").map(drop),
            typed.compare_and_delete(1, "").map(drop),
            typed.delete(1).map(drop),
            typed.delete_range(..).map(drop),
            typed.delete_prefix(1).map(drop),
            typed.pop_first().map(drop),
            typed.watch(1).map(drop),
            typed.watch_prefix(1).map(drop),
            typed.in_batch(&mut WriteBatch::new()).map(drop),
            db.transaction(|tx| typed.in_transaction_ref(tx).map(drop)),
        ];
        let message = format!("failed to use keyspace \"a\" as u32 -> str: it contains {found}");
        for (at, result) in results.into_iter().enumerate() {
            let error = result.unwrap_err();
            assert!(matches!(error, Error::WrongType { .. }) && !error.is_corruption());
            assert!(error.to_string().starts_with(&message), "{at}: {error}");
        }
        assert_eq!(db.revision(), revision);

        // One transaction changes the type, and the earlier revision keeps its own.
        db.transaction(|tx| {
            space.in_transaction(tx).clear()?;
            typed.in_transaction(tx)?.put(1, "one")?;
            assert!(space.typed::<u8, ()>().in_transaction(tx).is_err());
            Ok(())
        })
        .unwrap();
        assert_eq!(typed.pop_first().unwrap(), Some((1, "one".to_owned())));
        assert!(matches!(
            typed.in_snapshot(&snapshot),
            Err(Error::WrongType { .. })
        ));
    }
}

#[test]
fn an_undecodable_pair_is_reported_and_kept() {
    let db = Db::in_memory().unwrap();
    let typed = db.keyspace("a").typed::<u8, u32>();
    let mut watcher = typed.untyped().watch_prefix("").unwrap();
    let long_key = [typed.encode_key(2), vec![0]].concat();
    typed.untyped().put(typed.encode_key(1), "short").unwrap();
    typed.untyped().put(long_key, [0; 4]).unwrap();
    typed.put(3, &30).unwrap();

    let error = typed.get(1).unwrap_err().to_string();
    assert!(
        error.ends_with("in keyspace \"a\": expected 4 bytes, found 5"),
        "{error}"
    );
    assert!(matches!(typed.pop_first(), Err(Error::Decode { .. })));
    let pairs: Vec<_> = typed.range(..).unwrap().map(Result::ok).collect();
    assert_eq!(pairs, [None, None, Some((3, 30))]);
    typed.delete(3).unwrap();
    let events = watcher
        .by_ref()
        .take(4)
        .map(|event| typed.decode_event(&event.unwrap()).ok());
    assert!(events.eq([None, None, Some((3, Some(30))), Some((3, None))]));
}

#[test]
fn conditional_writes_compare_decoded_values() {
    let db = Db::in_memory().unwrap();
    let typed = db.keyspace("a").typed::<i64, String>();
    let mut watcher = typed.watch(-1).unwrap();
    assert!(typed.put_if_absent(1, "other").unwrap() && typed.put_if_absent(-1, "a").unwrap());
    assert!(!typed.put_if_absent(-1, "b").unwrap());
    assert!(!typed.compare_and_swap(-1, "b", "c").unwrap());
    assert!(typed.compare_and_swap(-1, "a", "c").unwrap());
    assert!(!typed.compare_and_delete(-1, "a").unwrap());
    assert!(typed.compare_and_delete(-1, "c").unwrap());
    let value = |event: Result<_>| typed.decode_event(&event.unwrap()).unwrap().1;
    let values: Vec<_> = watcher.by_ref().take(3).map(value).collect();
    assert_eq!(values, [Some("a".to_owned()), Some("c".to_owned()), None]);

    typed.put_with_ttl(2, "", Duration::from_hours(1)).unwrap();
    assert!(typed.ttl(2).unwrap().is_some() && typed.ttl(1).unwrap().is_none());
}

#[test]
fn cbor_values_round_trip_and_reject_other_types() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Reading {
        value: f64,
        by_site: BTreeMap<(u8, u8), i128>,
        note: Option<String>,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct User {
        name: String,
    }
    let db = Db::in_memory().unwrap();
    let space = db.keyspace("a");
    let readings = space.typed::<u8, Cbor<Reading>>();
    let reading = Reading {
        value: f64::INFINITY,
        by_site: [((1, 2), i128::MIN)].into(),
        note: Some("x".repeat(10_000)),
    };
    readings.put(1, &reading).unwrap();
    assert_eq!(readings.get(1).unwrap(), Some(reading));

    let error = space.typed::<u8, Cbor<User>>().get(1).unwrap_err();
    assert!(
        error.to_string().ends_with("missing field `name`"),
        "{error}"
    );
    assert!(matches!(
        space.typed::<u8, Cbor<u64>>().get(1),
        Err(Error::Decode { .. })
    ));
    let stored = space.first().unwrap().unwrap();
    for value in [&stored.1[..20], &[&stored.1[..], &[0]].concat()] {
        space.put(&stored.0, value).unwrap();
        assert!(matches!(readings.get(1), Err(Error::Decode { .. })));
    }

    // Serde cannot serialize a time before the epoch.
    let (times, revision) = (db.keyspace("b").typed::<u8, Cbor<_>>(), db.revision());
    let rejected = times.put(1, &(std::time::UNIX_EPOCH - Duration::from_secs(1)));
    assert!(matches!(rejected, Err(Error::Encode { .. })));
    assert_eq!(db.revision(), revision);
}

#[test]
fn a_cbor_value_that_could_not_be_read_back_is_not_written() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Job {
        Sleep { seconds: u8 },
        Cancel { id: u128 },
        Ping { host: std::net::IpAddr },
    }
    let db = Db::in_memory().unwrap();
    let jobs = db.keyspace("jobs").typed::<u8, Cbor<Job>>();
    jobs.put(1, &Job::Sleep { seconds: 1 }).unwrap();
    let host = [192, 0, 2, 1].into();
    for job in [Job::Cancel { id: 1 }, Job::Ping { host }] {
        let error = jobs.put(1, &job).unwrap_err();
        assert!(matches!(error, Error::Encode { .. }), "{error}");
        assert!(error.to_string().contains("read back"), "{error}");
    }
    assert_eq!(jobs.get(1).unwrap(), Some(Job::Sleep { seconds: 1 }));
}

#[test]
fn a_cbor_value_that_would_be_read_back_differently_is_not_written() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Peer {
        host: std::net::IpAddr,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Node {
        tags: std::collections::HashSet<u32>,
        // Serde turns any error in a flattened `Option` into `None`.
        #[serde(flatten)]
        peer: Option<Peer>,
    }
    let db = Db::in_memory().unwrap();
    let nodes = db.keyspace("nodes").typed::<u8, Cbor<Node>>();
    // Each set has its own order.
    let node = |peer| Node {
        tags: (0..300).collect(),
        peer,
    };
    nodes.put(1, &node(None)).unwrap();
    let host = [192, 0, 2, 1].into();
    let error = nodes.put(1, &node(Some(Peer { host }))).unwrap_err();
    assert!(matches!(error, Error::Encode { .. }), "{error}");
    assert!(error.to_string().contains("a different value"), "{error}");
    assert_eq!(nodes.get(1).unwrap(), Some(node(None)));
}

#[test]
fn flags_arrays_and_floats_have_the_documented_format() {
    let db = Db::in_memory().unwrap();
    let table = db.keyspace("a").typed::<(bool, [u8; 2]), f32>();
    table.put((true, [0, 1]), &-2.0).unwrap();
    let (key, value) = table.untyped().first().unwrap().unwrap();
    assert_eq!(key, &b"\x81\x42\x33\x32\x02f32\0\x01\0\x01"[..]);
    assert_eq!(value, &b"\xc0\0\0\0"[..]);
    assert_eq!(table.first().unwrap(), Some(((true, [0, 1]), -2.0)));
    let longer = db.keyspace("a").typed::<(bool, [u8; 3]), f32>();
    let error = longer.len().unwrap_err().to_string();
    assert!(
        error.contains("it contains (bool, [u8; 2]) -> f32"),
        "{error}"
    );
}

#[test]
fn a_custom_key_rejects_what_it_cannot_convert() {
    #[derive(Debug, PartialEq)]
    struct Letter(char);
    varve_mvcc::typed_key!(Letter as u32, |letter| letter.0.into(), |code| {
        char::from_u32(code).map(Letter)
    });

    let space = Db::in_memory().unwrap().keyspace("a");
    let letters = space.typed::<Letter, bool>();
    letters.put(Letter('a'), &true).unwrap();
    space.typed::<u32, bool>().put(u32::MAX, &false).unwrap();
    assert_eq!(letters.first().unwrap(), Some((Letter('a'), true)));
    assert!(matches!(letters.last(), Err(Error::Decode { .. })));

    space.put(letters.encode_key(Letter('a')), [2]).unwrap();
    let error = anyhow::Error::from(letters.first().unwrap_err());
    assert_eq!(format!("{error:#}"), error.to_string());
    let first_key = letters.range(..).unwrap().keys().next();
    assert_eq!(first_key.unwrap().unwrap(), Letter('a'));
}

#[test]
fn tuples_are_values_and_a_whole_keyspace_can_be_iterated_and_watched() {
    type Row = (String, (u16, ()), Vec<u8>);
    assert_eq!(
        <Row as varve_mvcc::ValueCodec>::NAME,
        "(str,(u16,()),bytes)"
    );
    let db = Db::in_memory().unwrap();
    let table = db.keyspace("a").typed::<(u8, u8), Row>();
    let mut watcher = table.watch_all().unwrap();
    let row: Row = ("x".into(), (258, ()), vec![9]);
    db.keyspace("b").put("other", "").unwrap();
    table.put((1, 2), &row).unwrap();
    let event = watcher.next().unwrap().unwrap();
    assert_eq!(
        table.decode_event(&event).unwrap(),
        ((1, 2), Some(row.clone()))
    );
    let pairs: Vec<_> = table.iter().unwrap().map(Result::unwrap).collect();
    assert_eq!(pairs, [((1, 2), row)]);

    let stored = event.value().unwrap();
    assert_eq!(stored[..], *b"\0\0\0\x01x\0\0\0\x06\0\0\0\x02\x01\x02\x09");
    for len in 0..stored.len() - 1 {
        table.untyped().put(event.key(), &stored[..len]).unwrap();
        assert!(
            matches!(table.get((1, 2)), Err(Error::Decode { .. })),
            "{len}"
        );
    }
    let swapped = db
        .keyspace("a")
        .typed::<(u8, u8), (Vec<u8>, (u16, ()), String)>();
    assert!(matches!(swapped.iter(), Err(Error::WrongType { .. })));
    assert!(matches!(swapped.watch_all(), Err(Error::WrongType { .. })));
}
