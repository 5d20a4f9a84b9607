//! What the benchmarks compute themselves. `cargo test` also runs each benchmark once, on a little data.
#![expect(dead_code, reason = "the tests use a part of each module")]
#![expect(clippy::print_stdout, reason = "the benchmark's modules print")]

#[path = "../db/cgroup.rs"]
mod cgroup;
#[path = "../db/client.rs"]
mod client;
#[path = "../db/data.rs"]
mod data;
#[path = "../db/model.rs"]
mod model;
#[path = "../backends/pods.rs"]
mod pods;
#[path = "../shared/shared.rs"]
mod shared;

use std::path::PathBuf;

use serde_json::Value;

use cgroup::Version;
use client::Client;
use data::{Generator, Order, Values, Zipf, permute};
use model::{Keys, Model, Shape};
use shared::database::Commit;
use shared::figures::{figure, median, ratio};

#[test]
fn a_pod_is_a_function_of_its_number_and_keeps_its_name_through_its_stages() {
    let parse = |n| -> Value { serde_json::from_slice(&pods::write(n)).unwrap() };
    let names: Vec<Value> = (0..400)
        .map(|n| parse(n)["metadata"]["name"].clone())
        .collect();
    for pod in names.chunks(4) {
        assert!(pod.iter().all(|name| *name == pod[0]));
    }
    let mut different: Vec<String> = names.iter().map(Value::to_string).collect();
    different.sort_unstable();
    different.dedup();
    assert_eq!(different.len(), 100);
    assert_eq!(pods::write(7), pods::write(7));
    assert_eq!(parse(4)["status"]["phase"], "Pending");
    assert_eq!(parse(7)["status"]["phase"], "Running");
}

#[test]
fn a_row_shows_the_value_in_the_middle() {
    assert!((median(vec![3.0, 1.0, 200.0]) - 3.0).abs() < f64::EPSILON);
    assert!(median(Vec::new()).is_nan());
    assert_eq!(figure(ratio(10, 4)), "2.50");
    assert_eq!(figure(ratio(1234, 100)), "12.3");
    assert_eq!(figure(ratio(1_234_567, 10)), "123457");
}

#[test]
fn reads_fail_if_the_database_differs_from_the_model() {
    let layouts = [
        Keys::Table(Order::Random),
        Keys::Table(Order::Sequential),
        Keys::Integers,
        Keys::Series(4),
    ];
    for keys in layouts {
        let model = Model::new(Shape {
            keys,
            values: Values::Random(20),
            len: 40,
        });
        let db = varve_mvcc::Db::in_memory().unwrap();
        let mut client = Client::new(&db, &model, 0);
        client.insert(40, 0, Commit::Durable).unwrap();
        assert_eq!(client.scan_all().unwrap(), 40);

        for id in (0..40).map(|number| model.id(number)) {
            let key = model.key(id).to_vec();
            let value = db.get(&key).unwrap().unwrap();
            let mut flipped = value.to_vec();
            flipped[19] ^= 1;
            let stale = Generator::new(model.shape.values).value(id, 9).to_vec();
            for wrong in [Some(flipped), Some(stale), None] {
                match wrong {
                    Some(wrong) => db.put(&key, wrong).map(drop).unwrap(),
                    None => db.delete(&key).map(drop).unwrap(),
                }
                client.get(id).unwrap_err();
                client.scan(id, 3).unwrap_err();
                client.scan_all().unwrap_err();
            }
            db.put(&key, value).unwrap();
            client.get(id).unwrap();
            client.scan(id, 3).unwrap();

            let extra = [&key[..], b"+"].concat();
            db.put(&extra, "").unwrap();
            client.scan_all().unwrap_err();
            db.delete(&extra).unwrap();
        }
    }
}

#[test]
fn a_permutation_has_each_number_once() {
    for len in [1, 2, 3, 64, 65, 1000] {
        let mut numbers: Vec<u64> = (0..len).map(|index| permute(index, len, len)).collect();
        assert!(len < 64 || !numbers.is_sorted());
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..len));
    }
}

#[test]
fn zipfian_ranks_have_the_expected_skew() {
    let (zipf, mut rng) = (Zipf::new(1000), fastrand::Rng::with_seed(1));
    let ranks: Vec<u64> = (0..10_000).map(|_| zipf.rank(&mut rng)).collect();
    let below = |limit| ranks.iter().filter(|rank| **rank < limit).count();
    // The exact shares are 12.9% and 68.5%.
    assert!((1200..1400).contains(&below(1)));
    assert!((6600..7100).contains(&below(100)));
    assert_eq!(below(1000), ranks.len());
}

#[test]
fn json_values_parse() {
    let mut generator = Generator::new(Values::Json);
    let value = generator.value(1, 1).to_vec();
    assert_eq!(value.len(), 553);
    let items: Vec<Value> = serde_json::from_slice(&value).unwrap();
    assert_ne!(items[0], items[1]);
    assert_ne!(generator.value(1, 2), value);
    assert_eq!(generator.value(1, 1), value);
}

#[test]
fn the_memory_cgroup_is_found_in_either_hierarchy() {
    let v1 = "7 1 0:3 / /cg/cpu rw - cgroup cgroup rw,cpu\n8 1 0:4 /pod /cg/memory rw - cgroup cgroup rw,memory\n";
    let v2 = "9 1 0:5 / /cg/unified rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    let found = |version, path| Some((version, PathBuf::from(path)));
    assert_eq!(
        cgroup::locate("4:memory:/pod/a\n1:cpu:/\n0::/b\n", &[v2, v1].concat()),
        found(Version::V1, "/cg/memory/a")
    );
    assert_eq!(
        cgroup::locate("0::/user/b\n", v2),
        found(Version::V2, "/cg/unified/user/b")
    );
    // The mount does not show the process's own cgroup.
    assert_eq!(cgroup::locate("4:memory:/other\n", v1), None);
    assert_eq!(cgroup::locate("0::/../b\n", v2), None);
}
