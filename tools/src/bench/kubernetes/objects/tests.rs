use clap::Parser as _;

use super::*;
use crate::bench::args::{Cli, Command};

pub(crate) fn objects() -> Objects {
    objects_with(&[])
}

fn objects_with(flags: &[&str]) -> Objects {
    let cli = Cli::parse_from([&["varve-bench", "kubernetes", "--nodes", "1"], flags].concat());
    let Command::Kubernetes(args) = cli.command else {
        panic!("parsed another command");
    };
    Objects::new(&args, &mut Random::new(Some(1)))
}

#[test]
fn keys_and_values_identify_the_write() {
    let objects = objects();
    let due = Duration::from_micros(1_234_567);
    for (resource, size) in Resource::ALL.into_iter().zip([600, 10_000, 4000, 600]) {
        let key = objects.key(resource, 4711);
        assert!(key.starts_with(&objects.directory(resource)));
        assert_eq!(number_of(&key), Some(4711));
        let value = objects.value(resource, 4711, due);
        assert_eq!((value.len(), due_of(&value)), (size, Some(due)));
        for other in [
            objects.value(resource, 4712, due),
            objects.value(resource, 4711, Duration::ZERO),
        ] {
            assert_ne!(fingerprint(&value), fingerprint(&other));
        }
    }
}

#[test]
fn real_keys_are_not_mistaken_for_generated_ones() {
    let objects = objects();
    assert!(objects.is_generated(&objects.compaction_key()));
    for resource in Resource::ALL {
        assert!(objects.is_generated(&objects.key(resource, 7)));
    }
    for name in ["minions/worker-1", "minions/worker-0000000007", ""] {
        assert!(!objects.is_generated(&objects.named(name)), "{name}");
    }
}

#[test]
fn values_compress_like_real_objects() {
    let objects = objects_with(&["--pod-size=15000"]);
    // `benches/run calibrate` measures 74% for a lease, 36% for a node and 22% for a pod of this size.
    for (resource, percent) in [
        (Resource::Lease, 50..90),
        (Resource::Node, 25..50),
        (Resource::Pod, 21..27),
    ] {
        let value = objects.value(resource, 1, Duration::from_secs(1));
        let compressed = zstd::bulk::compress(&value, 3).unwrap();
        let actual = compressed.len() * 100 / value.len();
        assert!(percent.contains(&actual), "{resource:?}: {actual}%");
    }
}
