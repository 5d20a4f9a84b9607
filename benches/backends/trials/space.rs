//! What files take after nine tenths of a store were deleted, and how long puts wait meanwhile.
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use varve_backend::{Backend, BackendOptions};
use varve_vfs::RealFs;

use super::bed::{PAIR_LEN, VALUE_LEN, file_bytes, fill, mib, value};
use crate::ours::{self, KEY};
use crate::setting::Setting;
use crate::shared::engines::Registered;
use crate::shared::figures::ratio;
use crate::shared::latency::Latencies;
use crate::shared::table::Table;
use crate::workload::{Values, revision};

/// Revisions of one write, as a compaction takes them.
const STEP: u64 = 500;

/// How often the files are measured after the deletes.
const PARTS: u32 = 5;

pub(crate) fn run(setting: &Setting) -> Result<Table> {
    let revisions = setting.data_bytes(512) / PAIR_LEN;
    let length = setting.length(10);
    println!(
        "\n{revisions} revisions of {VALUE_LEN} B, nine of ten deleted, then a put every 2 ms. Bytes of the files \
         per live byte:"
    );
    let first = ["files before, MiB", "live after, MiB", "once deleted"];
    let mut columns = first.map(String::from).to_vec();
    let later = |part: u32| format!("{:.1} s later", (length * part / PARTS).as_secs_f64());
    columns.extend((1..=PARTS).map(later));
    columns.push("longest put, ms".into());
    let mut table = Table::new("engine", &columns);
    for ours in ours::persistent(setting) {
        measure(&mut table, setting, ours, revisions, length)?;
    }
    Ok(table)
}

fn measure(
    table: &mut Table,
    setting: &Setting,
    ours: &Registered,
    revisions: u64,
    length: Duration,
) -> Result<()> {
    let dir = setting.directory()?;
    let engine = ours.open(RealFs::shared(), dir.path())?;
    fill(&*engine, revisions, |_| {})?;
    let files = file_bytes(dir.path());
    let backend = Backend::open(engine, BackendOptions::default())?;
    for first in (0..revisions).step_by(usize::try_from(STEP)?) {
        let mut guard = backend.begin();
        (first..revisions.min(first + STEP))
            .filter(|n| n % 10 != 0)
            .for_each(|n| guard.delete(KEY, Bytes::copy_from_slice(&revision(n))));
        guard.end();
    }
    backend.force_commit()?;

    let values = Values::new();
    let (mut live, mut next) = (revisions.div_ceil(10), revisions);
    let mut waits = Latencies::default();
    let mut per_live = vec![ratio(file_bytes(dir.path()), live * PAIR_LEN)];
    let began = Instant::now();
    for part in 1..=PARTS {
        while began.elapsed() < length * part / PARTS {
            let value = value(&values, next);
            let asked = Instant::now();
            let mut guard = backend.begin();
            guard.put(KEY, Bytes::copy_from_slice(&revision(next)), value);
            guard.end();
            waits.push(asked.elapsed());
            (live, next) = (live + 1, next + 1);
            std::thread::sleep(Duration::from_millis(2));
        }
        per_live.push(ratio(file_bytes(dir.path()), live * PAIR_LEN));
    }
    let mut cells = vec![mib(files).to_string(), mib(live * PAIR_LEN).to_string()];
    cells.extend(per_live.iter().map(|r| format!("{r:.2}")));
    cells.push(format!("{:.1}", waits.longest_us() / 1e3));
    table.row(ours.name, &cells);
    Ok(backend.close()?)
}
