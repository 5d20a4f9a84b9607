//! Compares random queries on a store of several index levels with a plain list of its versions.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Backend, BackendOptions, Engine, MemoryEngine};

use super::*;
use crate::store::{KeyField, SortOrder, SortTarget, Store, StoreOptions};

const KEYS: i64 = 3000;
const LEASE: i64 = 7;

type ReadField = fn(&Pair) -> i64;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: i64) -> i64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33).cast_signed() % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let len = i64::try_from(choices.len()).unwrap();
        choices[usize::try_from(self.below(len)).unwrap()]
    }

    fn range(&mut self) -> (Bytes, Bytes) {
        let first = self.below(KEYS);
        match self.below(6) {
            0 => (name(first), Bytes::new()),
            1 => (name(first), Bytes::from_static(b"\0")),
            2 => (name(0), name(KEYS)),
            3 => (name(first), name(first + self.below(100))),
            _ => (name(first), name(self.below(KEYS))),
        }
    }
}

fn name(n: i64) -> Bytes {
    format!("/k/{n:05}").into()
}

fn contains(key: &Bytes, end: &Bytes, candidate: &Bytes) -> bool {
    match &end[..] {
        [] => candidate == key,
        [0] => candidate >= key,
        _ => key <= candidate && candidate < end,
    }
}

/// Each key's writes: the revision, and the pair unless it was a deletion.
#[derive(Default)]
struct Model(BTreeMap<Bytes, Vec<(i64, Option<Pair>)>>);

impl Model {
    fn pairs(&self, key: &Bytes, end: &Bytes, at: i64) -> Vec<Pair> {
        let inside = self.0.iter().filter(|(k, _)| contains(key, end, k));
        inside
            .filter_map(|(_, writes)| writes.iter().rfind(|w| w.0 <= at)?.1.clone())
            .collect()
    }

    /// etcd's algorithm.
    fn range(&self, o: &RangeOptions, at: i64) -> (Vec<Pair>, usize, bool) {
        let mut pairs = self.pairs(&o.key, &o.end, at);
        let (count, limit) = (pairs.len(), usize::try_from(o.limit).unwrap());
        if o.count_only {
            return (Vec::new(), count, false);
        }
        if limit > 0 && o.sort == SortOrder::None && !o.is_filtered() {
            pairs.truncate(limit + 1);
        }
        let within = |n, min, max| (min == 0 || n >= min) && (max == 0 || n <= max);
        pairs.retain(|p| {
            within(p.mod_revision, o.min_mod_revision, o.max_mod_revision)
                && within(
                    p.create_revision,
                    o.min_create_revision,
                    o.max_create_revision,
                )
        });
        pairs.sort_by(|a, b| {
            let order = match o.target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            if o.sort == SortOrder::Descend {
                order.reverse()
            } else {
                order
            }
        });
        let more = limit > 0 && pairs.len() > limit;
        if more {
            pairs.truncate(limit);
        }
        if o.keys_only {
            for pair in &mut pairs {
                pair.value = Bytes::new();
            }
        }
        (pairs, count, more)
    }
}

fn write(store: &Store, model: &mut Model, random: &mut Random) {
    let mut txn = store.write();
    let main = txn.revision() + 1;
    let first = random.below(KEYS);
    if random.below(8) == 0 {
        let (key, end) = (name(first), name(first + random.pick(&[1, 30, 200, 2000])));
        let doomed = model.pairs(&key, &end, main);
        let deleted = txn.delete_range(&key, &end).unwrap();
        assert_eq!(usize::try_from(deleted).unwrap(), doomed.len());
        for pair in doomed {
            model.0.get_mut(&pair.key).unwrap().push((main, None));
        }
    } else {
        let stride = random.pick(&[1, 1, 7]);
        for n in 0..random.pick(&[1, 3, 40, 400]) {
            let key = name((first + n * stride) % KEYS);
            let value = Bytes::from(random.below(50).to_string());
            let lease = random.pick(&[0, 0, 0, LEASE]);
            txn.put(key.clone(), value, lease).unwrap();
            let pair = txn.get(&key).unwrap();
            model.0.entry(key).or_default().push((main, pair));
        }
    }
    txn.end();
}

fn check_range(store: &Store, model: &Model, random: &mut Random) {
    let view = store.read();
    let (oldest, newest) = (view.compact_revision().max(1), view.revision());
    let (key, end) = random.range();
    let past = oldest + random.below(newest - oldest + 1);
    // Revisions repeat, so that cached counts are used.
    let at = random.pick(&[newest, past, oldest, oldest.max(newest / 16 * 16)]);
    let mut filter = || {
        if random.below(6) == 0 {
            random.below(newest + 2)
        } else {
            0
        }
    };
    let options = RangeOptions {
        min_mod_revision: filter(),
        max_mod_revision: filter(),
        min_create_revision: filter(),
        max_create_revision: filter(),
        key,
        end,
        revision: at,
        limit: random.pick(&[0, 1, 1, 5, 100]),
        count_only: random.below(8) == 0,
        skip_count: false,
        keys_only: random.below(2) == 0,
        sort: random.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        target: random.pick(&[
            SortTarget::Key,
            SortTarget::Key,
            SortTarget::Version,
            SortTarget::Create,
            SortTarget::Mod,
            SortTarget::Value,
        ]),
    };
    let found = view.range(&options).unwrap();
    let actual = (
        found.pairs().unwrap(),
        usize::try_from(found.count).unwrap(),
        found.more,
    );
    assert!(actual == model.range(&options, at), "{options:?}");
    let mut stored = Vec::new();
    let rows = view.locate(&options).unwrap().revisions;
    view.load_each(&rows, options.keys_only, &mut |kv| stored.push(kv))
        .unwrap();
    assert!(
        found.kvs == stored,
        "the bytes differ from the stored ones: {options:?}"
    );
}

fn check_comparison(store: &Store, model: &Model, random: &mut Random) {
    let view = store.read();
    let (key, end) = random.range();
    let fields: [(KeyField, ReadField); 3] = [
        (KeyField::Version, |pair| pair.version),
        (KeyField::CreateRevision, |pair| pair.create_revision),
        (KeyField::ModRevision, |pair| pair.mod_revision),
    ];
    let (field, of) = random.pick(&fields);
    let mut numbers: Vec<i64> = model.pairs(&key, &end, i64::MAX).iter().map(of).collect();
    if numbers.is_empty() {
        numbers.push(0);
    }
    let (min, max) = (
        *numbers.iter().min().unwrap(),
        *numbers.iter().max().unwrap(),
    );
    for operand in [
        min - 1,
        min,
        random.pick(&numbers),
        i64::midpoint(min, max),
        max,
        max + 1,
    ] {
        for accepts in [
            Ordering::is_eq,
            Ordering::is_ne,
            Ordering::is_lt,
            Ordering::is_gt,
        ] {
            let comparison = Comparison::new(field, accepts, operand);
            let expected = numbers.iter().all(|number| accepts(number.cmp(&operand)));
            assert_eq!(
                view.compare(&key, &end, &comparison),
                expected,
                "{key:?} {end:?} {comparison:?}"
            );
        }
    }
}

#[test]
fn queries_match_a_list_of_versions_across_compactions_and_restarts() {
    for seed in 0..6 {
        let mut random = Random(seed);
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let open = || {
            let backend = Backend::open(Arc::clone(&engine), BackendOptions::manual());
            let options = StoreOptions {
                manual: true,
                ..StoreOptions::default()
            };
            Store::open(backend.unwrap(), options).unwrap()
        };
        let (mut store, mut model) = (open(), Model::default());
        let mut txn = store.write();
        txn.lease_grant(LEASE, 1000).unwrap();
        txn.end();
        for _ in 0..150 {
            write(&store, &mut model, &mut random);
            match random.below(40) {
                0 | 1 => {
                    let mut txn = store.write();
                    let at = txn.revision() - random.below(30);
                    if at > txn.compact_revision().max(0) {
                        txn.compact(at).unwrap();
                    }
                    txn.end();
                }
                2 => {
                    store.close().unwrap();
                    drop(store);
                    store = open();
                }
                _ => drop(store.step_compaction().unwrap()),
            }
            for _ in 0..4 {
                check_range(&store, &model, &mut random);
            }
            check_comparison(&store, &model, &mut random);
        }
    }
}

struct NoRows;

impl Rows for NoRows {
    fn row(&self, _: &[u8]) -> Result<Option<Bytes>> {
        panic!("a row was read");
    }
}

#[test]
fn keys_without_leases_are_listed_from_the_index() {
    let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
    let mut txn = store.write();
    for n in 0..100 {
        txn.put(name(n), "value".into(), 0).unwrap();
    }
    let revision = txn.end();
    let view = store.read();
    let query = Query {
        index: &view.published.index,
        rows: &NoRows,
        revision,
        compacted: -1,
    };
    let options = RangeOptions {
        keys_only: true,
        ..RangeOptions::prefix("/k/")
    };
    assert_eq!(query.range(&options).unwrap().kvs.len(), 100);
}
