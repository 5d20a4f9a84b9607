//! A long run of overwrites: whether speed, written bytes and files stay as they are at the beginning.
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use varve_backend::{Batch, Engine};
use varve_vfs::RealFs;

use super::bed::{PAIR_LEN, VALUE_LEN, file_bytes, fill, mib, value};
use crate::ours::{self, KEY};
use crate::setting::Setting;
use crate::shared::figures::ratio;
use crate::shared::latency::Latencies;
use crate::shared::meter::Meter;
use crate::shared::table::Table;
use crate::workload::{Values, numbers, revision};

/// Puts of one commit.
const PER_COMMIT: usize = 100;

/// Each engine has a line for each part of the run.
const PARTS: u32 = 5;

/// What it is to overwrite a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A new revision comes, the old one goes: what a server does whose history is compacted all the time.
    Revision,
    /// The pair itself gets another value: what a server does with leases and users.
    InPlace,
}

pub(crate) fn of_revisions(setting: &Setting) -> Result<Table> {
    run(setting, Kind::Revision)
}

pub(crate) fn in_place(setting: &Setting) -> Result<Table> {
    run(setting, Kind::InPlace)
}

fn run(setting: &Setting, kind: Kind) -> Result<Table> {
    let keys = setting.data_bytes(64) / PAIR_LEN;
    let length = setting.length(30);
    println!(
        "\n{keys} keys overwritten at random for {} s, {VALUE_LEN} B, commits of {PER_COMMIT}{}:",
        length.as_secs_f64(),
        match kind {
            Kind::Revision => ", each a new revision in the place of an old one",
            Kind::InPlace => ", in place",
        }
    );
    let mut table = Table::new(
        "engine",
        &[
            "until, s",
            "puts a second",
            "commits: p99, us",
            "longest, ms",
            "written per byte put",
            "files per live byte: at the end",
            "at most",
        ],
    );
    for ours in ours::persistent(setting) {
        let dir = setting.directory()?;
        let engine = ours.open(RealFs::shared(), dir.path())?;
        fill(&*engine, keys, |_| {})?;
        let mut work = Work::new(kind, keys);
        let began = Instant::now();
        for part in 1..=PARTS {
            let until = length * part / PARTS;
            let meter = Meter::start();
            let done = work.overwrite(&*engine, || began.elapsed() >= until)?;
            let cost = meter.stop();
            let puts = done.commits.count() * PER_COMMIT as u64;
            table.row(
                ours.name,
                &[
                    format!("{:.1}", began.elapsed().as_secs_f64()),
                    format!(
                        "{:.0}",
                        ratio(puts, 1) / cost.wall.max(Duration::from_nanos(1)).as_secs_f64()
                    ),
                    format!("{:.0}", done.commits.quantile_us(990)),
                    format!("{:.1}", done.commits.longest_us() / 1e3),
                    format!(
                        "{:.2}",
                        ratio(cost.written.unwrap_or_default(), (puts * PAIR_LEN).max(1))
                    ),
                    format!("{:.2}", ratio(file_bytes(dir.path()), keys * PAIR_LEN)),
                    format!("{:.2}", ratio(done.most_bytes, keys * PAIR_LEN)),
                ],
            );
        }
        println!(
            "\n{} MiB live there, in files of {} MiB.\n",
            mib(keys * PAIR_LEN),
            mib(file_bytes(dir.path()))
        );
    }
    Ok(table)
}

struct Work {
    kind: Kind,
    /// The revision that each key has.
    revisions: Vec<u64>,
    next: u64,
    places: Box<dyn Iterator<Item = u64>>,
    values: Values,
}

#[derive(Default)]
struct Done {
    commits: Latencies,
    /// The largest that the store was after a commit.
    most_bytes: u64,
}

impl Work {
    fn new(kind: Kind, keys: u64) -> Self {
        Self {
            kind,
            revisions: (0..keys).collect(),
            next: keys,
            places: Box::new(numbers(1, u64::MAX, keys)),
            values: Values::new(),
        }
    }

    /// Commits until `is_over`, at least once.
    fn overwrite(&mut self, engine: &dyn Engine, is_over: impl Fn() -> bool) -> Result<Done> {
        let mut done = Done::default();
        loop {
            let batch = self.batch();
            let began = Instant::now();
            engine.commit(&batch)?;
            done.commits.push(began.elapsed());
            done.most_bytes = done.most_bytes.max(engine.sizes().total_bytes);
            if is_over() {
                return Ok(done);
            }
        }
    }

    fn batch(&mut self) -> Batch {
        let mut batch = Batch::new();
        for place in self.places.by_ref().take(PER_COMMIT) {
            let held = &mut self.revisions[usize::try_from(place).unwrap_or_default()];
            if self.kind == Kind::Revision {
                batch.delete(KEY, Bytes::copy_from_slice(&revision(*held)));
                *held = self.next;
            }
            let value = value(&self.values, self.next);
            batch.put(KEY, Bytes::copy_from_slice(&revision(*held)), value);
            self.next += 1;
        }
        batch
    }
}
