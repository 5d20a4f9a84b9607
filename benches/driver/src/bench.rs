//! The benchmarks. Each has a help text, which defines its options, and a function.

mod auth;
mod calibrate;
mod catch_up;
mod compare;
mod corruption;
mod gateway;
mod go_client;
mod kubernetes;
mod large;
mod learners;
mod lists;
mod outages;
mod restore;
mod shapes;
mod sites;
mod slow_disk;
mod small_device;
mod soak;
mod start;
mod v2;

/// Keeps etcd's log small, and makes a member that falls behind need a snapshot.
const SHORT_LOG: &str = "--snapshot-count=100 --snapshot-catchup-entries=100";

type Benchmark = fn(&crate::args::Args) -> anyhow::Result<()>;

pub(crate) const ALL: &[(&str, &str, Benchmark)] = &[
    ("go-client", go_client::HELP, go_client::run),
    ("compare", compare::HELP, compare::run),
    ("kubernetes", kubernetes::HELP, kubernetes::run),
    ("large", large::HELP, large::run),
    ("calibrate", calibrate::HELP, calibrate::run),
    ("outages", outages::HELP, outages::run),
    ("slow-network", outages::NETWORK_HELP, outages::slow_network),
    ("corruption", corruption::HELP, corruption::run),
    ("sites", sites::HELP, sites::run),
    ("learners", learners::HELP, learners::run),
    ("catch-up", catch_up::HELP, catch_up::run),
    ("slow-disk", slow_disk::HELP, slow_disk::run),
    ("small-device", small_device::HELP, small_device::run),
    ("soak", soak::HELP, soak::run),
    ("shapes", shapes::HELP, shapes::run),
    ("lists", lists::HELP, lists::run),
    ("start", start::HELP, start::run),
    ("restore", restore::HELP, restore::run),
    ("users", auth::HELP, auth::run),
    ("instructions", auth::COUNT_HELP, auth::count),
    ("v2", v2::HELP, v2::run),
    ("gateway", gateway::HELP, gateway::run),
];

fn random_bytes(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::fill(&mut bytes);
    bytes
}
