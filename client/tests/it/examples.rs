//! The examples do what they say.

use std::path::Path;
use std::process::Command;

use crate::cluster::{Cluster, test_each_server, with_cluster};

/// Each example and what it prints.
const EXAMPLES: [(&str, &[&str]); 8] = [
    ("put_get", &["the sky is b\"blue\"", "2 keys deleted"]),
    (
        "watch",
        &["b\"jobs/1\" is b\"done\"", "b\"jobs/1\" is gone"],
    ),
    ("lease", &["[b\"guests/anna\"] stay", "its keys are gone"]),
    ("keep_alive", &["more seconds", "the lease has ended"]),
    ("lock", &["is ours", "written: true"]),
    ("transaction", &["is new: true", "ben has 130"]),
    (
        "services",
        &["billing/host-1 is at 10.0.0.1:8080", "0 endpoints"],
    ),
    ("cached", &["is b\"on\" now", "on 1000000 times"]),
];

fn every_example_runs(server: &Path) {
    with_cluster(server, 1, &[], async |cluster: Cluster| {
        for (name, expected) in EXAMPLES {
            let program = varve_testkit::example(name);
            let output = Command::new(program).args(cluster.urls()).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            let complaint = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{name}: {said}{complaint}");
            for line in expected {
                assert!(said.contains(line), "{name}: no {line:?} in {said}");
            }
        }
    });
}
test_each_server!(every_example_runs);
