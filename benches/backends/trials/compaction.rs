//! Puts at a fixed rate while a store of revisions is compacted.
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use varve_mvcc::store::Store;
use varve_vfs::RealFs;

use crate::ours;
use crate::setting::Setting;
use crate::shared::engines::Registered;
use crate::shared::latency::Latencies;
use crate::shared::table::Table;
use crate::workload::numbers;

const KEYS: u64 = 100_000;
const SUPERSEDED: u64 = 1_000_000;
const PUTS_PER_MS: u64 = 20;

pub(crate) fn run(setting: &Setting) -> Result<Table> {
    let superseded = setting.operations(SUPERSEDED);
    println!(
        "\n{PUTS_PER_MS},000 puts a second through the store of revisions, while {superseded} revisions are compacted, and \
         without that:"
    );
    let mut table = Table::new(
        "engine",
        &[
            "compaction, s",
            "a put, us: without / with",
            "slower by",
            "p99, us",
            "longest, ms",
            "reached, puts a second",
        ],
    );
    for ours in ours::persistent(setting) {
        measure(&mut table, setting, ours, superseded)?;
    }
    Ok(table)
}

fn measure(table: &mut Table, setting: &Setting, ours: &Registered, superseded: u64) -> Result<()> {
    let dir = setting.directory()?;
    let store = Store::open_engine(ours.open(RealFs::shared(), dir.path())?)?;
    let keys = setting.operations(KEYS);
    let mut places = (0..keys).chain(numbers(1, superseded, keys)).peekable();
    while places.peek().is_some() {
        let mut txn = store.write();
        for place in places.by_ref().take(1000) {
            txn.put(key(place), Bytes::from_static(&[b'v'; 64]), 0)?;
        }
        txn.end();
    }
    store.backend().force_commit()?;

    let mut places = numbers(2, u64::MAX, keys);
    let length = setting.length(5);
    let quiet = |store: &Store, places: &mut _| {
        let began = Instant::now();
        puts(store, places, || began.elapsed() >= length)
    };
    let before = quiet(&store, &mut places)?;
    let revision = store.revision();
    let mut txn = store.write();
    txn.compact(revision)?;
    txn.end();
    let during = puts(&store, &mut places, || store.compaction_done(revision))?;
    let after = quiet(&store, &mut places)?;
    let without = f64::midpoint(before.times.mean_us(), after.times.mean_us());
    table.row(
        ours.name,
        &[
            format!("{:.1}", during.took.as_secs_f64()),
            format!("{without:.2} / {:.2}", during.times.mean_us()),
            format!("{:+.1} %", (during.times.mean_us() / without - 1.0) * 100.0),
            format!(
                "{:.0} / {:.0}",
                before.times.quantile_us(990),
                during.times.quantile_us(990)
            ),
            format!(
                "{:.1} / {:.1}",
                before.times.longest_us() / 1e3,
                during.times.longest_us() / 1e3
            ),
            format!("{:.0} / {:.0}", before.rate(), during.rate()),
        ],
    );
    Ok(store.close()?)
}

/// A name as Kubernetes makes them.
fn key(n: u64) -> Bytes {
    format!("/registry/pods/namespace-{:03}/pod-{n:012}-x", n % 100).into()
}

struct Puts {
    times: Latencies,
    took: Duration,
}

impl Puts {
    /// Puts in a second.
    fn rate(&self) -> f64 {
        crate::shared::figures::ratio(self.times.count(), 1) / self.took.as_secs_f64()
    }
}

/// Puts at the fixed rate until `is_over`, for a millisecond at least. Waiting for locks is part of a put's time.
fn puts(
    store: &Store,
    places: &mut impl Iterator<Item = u64>,
    is_over: impl Fn() -> bool,
) -> Result<Puts> {
    let mut times = Latencies::default();
    let began = Instant::now();
    let mut due = began;
    loop {
        for place in places.take(usize::try_from(PUTS_PER_MS)?) {
            let key = key(place);
            let asked = Instant::now();
            let mut txn = store.write();
            txn.put(key, Bytes::from_static(&[b'w'; 64]), 0)?;
            txn.end();
            times.push(asked.elapsed());
        }
        // A pause that came late is not made up for: no burst follows it.
        due = (due + Duration::from_millis(1)).max(Instant::now());
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if is_over() {
            let took = began.elapsed();
            return Ok(Puts { times, took });
        }
    }
}
