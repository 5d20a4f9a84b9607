//! The rows of a plain `cargo bench`. Each has a fixed amount of work, on data that is several times the buffers.
//!
//! Unless a row states otherwise, keys are 24 random bytes and values are 84 incompressible bytes. N is the number of
//! keys, 100,000 by default. These rows have the prefix `headline/`:
//!
//! - `insert`: 2N keys in durable batches of 1,000. `Db`'s index grows to about ten times its budget.
//! - `get`, `range`, `readers`: On that database: 0.6N gets; 0.15N ranges of 10; 0.6N gets shared by four threads.
//! - `cold-get`: Gets of one key in 500, after flushing memtables and evicting the files from the page cache.
//! - `overwrite`: 2N overwrites of randomly drawn keys, in durable batches of 1,000.
//! - `resident-get`, `resident-range`, `resident-overwrite`: The same data, with `Db`'s default index budget and caches
//!   that hold the other stores' data: 3N gets; N/2 ranges of 10; 2N overwrites.
//! - `age`: N/4 pairs of 1 KiB are overwritten three times. Here and in YCSB, `Db`'s index and the other stores' data
//!   fit in their caches.
//! - `cached-get`: 3N random gets on that aged database.
//! - `ycsb-e`, `ycsb-a`: 0.15N and 1.3N Zipfian operations on it, with buffered writes. E's inserts fill no write
//!   buffer.
//! - `put-durable`: N/25 overwrites among N/40 keys, one per transaction. Values have 4 KB, so that these few commits
//!   fill the buffers several times.
//! - `series-append`, `series-read`: 1.4N points of 16 + 16 B in 100 series: 1.5N appends that each delete the oldest
//!   point; N/20 reads of the newest 100.
//! - `history-put`, `history-get`: 2,000 buffered transactions that each write the same 75 keys and keep all versions;
//!   N/40 gets of a random version.
//! - `ttl`: 0.75N keys with distinct deadlines are inserted in buffered batches of 100, and expire on a simulated
//!   clock. A third are live at a time.
//!
//! These test the layers below `Db`:
//!
//! - `engines/ascending-insert`, `engines/random-insert`: 2N keys in durable batches of 10,000. Varve's engines run
//!   behind a `Backend`, without revisions.
//! - `engines/ascending-get`, `engines/random-get`: N/2 random gets after each of those loads.
//! - `engines/overwrite`, `engines/range`: After the random load, N/2 overwrites in durable batches of 1,000, and then
//!   0.15N ranges of 10.
//! - `wal/append`, `wal/batch`: Durable appends of 1 KB: N/10 single ones, and N/2 in batches of 100.
//! - `wal/replay`: Opening the log and reading those N/2 entries.
use super::{KIB_VALUES, row, scenario, setup};
use crate::data::{Order, Values};
use crate::model::Keys;
use crate::settings::Settings;
use crate::shared::database::Tuning;
use crate::step::Action::{self, Fresh, Warm};
use crate::step::Metric::{Cpu, Disk, Memory, P99, P999, Read, Slowest, Written};
use crate::step::{Cache, Scenario};
use crate::workloads::{self as run, SERIES};

const RANDOM: Keys = Keys::Table(Order::Random);
/// With its key, such a value takes 108 B.
const VALUES: Values = Values::Random(84);
/// `Db` keeps values of up to 12 B in its index, which would make these rows a special case.
const POINTS: Values = Values::Random(16);
const MAX_VERSIONS: u64 = 2000;

fn scaled(settings: &Settings) -> Tuning {
    let bytes = Some(settings.buffer_bytes());
    Tuning {
        cache: bytes,
        write_buffer: bytes,
        ..Tuning::default()
    }
}

#[rustfmt::skip]
pub(super) fn headline(settings: &Settings) -> Vec<Scenario> {
    let (n, scaled) = (settings.keys, scaled(settings));
    let (keys, points) = (2 * n, (n * 7 / 5).next_multiple_of(10 * SERIES));
    // With its default budget, `Db` checkpoints less often. The memtables then match its batches of 8 MiB.
    let resident = Tuning { write_buffer: Some(settings.buffer_bytes() * 4), ..Tuning::default() };
    vec![
        scenario(RANDOM, VALUES, keys, vec![
            row("insert", format!("Insert {keys} random keys in durable batches of 1,000"), Fresh(run::load_without_rewrite))
                .required().per_key().show(&[Cpu, Written, Memory]),
            row("get", "Get", Warm(run::get)).work(n * 3 / 5).show(&[Cpu, P99]),
            row("range", "Range of 10", Warm(run::range)).work(n * 3 / 20).show(&[Cpu]),
            row("readers", "Get on 4 threads", Warm(run::concurrent_gets)).work(n * 3 / 5).show(&[P99]),
            row("cold-get", "Cold get", Fresh(run::get_few)).cache(Cache::Cold).show(&[Read]),
            row("overwrite", "Durable batches of 1,000 overwrites", Fresh(run::overwrite_batches))
                .work(keys).per_key().show(&[Cpu, Written, Disk, Memory, P99]),
        ]).tuned(scaled),
        scenario(RANDOM, VALUES, keys, vec![
            setup("load", run::load_without_rewrite),
            row("resident-get", "The same data, large caches: get", Warm(run::get)).work(n * 3).show(&[Cpu]),
            row("resident-range", "Then a range of 10", Warm(run::range)).work(n / 2).show(&[Cpu]),
            row("resident-overwrite", "Then durable batches of 1,000 overwrites", Warm(run::overwrite_batches))
                .work(keys).per_key().show(&[Cpu, Written]),
        ]).tuned(resident),
        scenario(RANDOM, KIB_VALUES, n / 4, vec![
            setup("load", run::load),
            row("age", "Pairs of 1 KiB, large caches: overwrite three times the data", Fresh(run::age))
                .required().per_key().show(&[Written]),
            row("cached-get", "Then gets", Warm(run::get)).work(n * 3),
            row("ycsb-e", "Then YCSB E: 95% ranges of 1 to 100, 5% inserts", Warm(run::ycsb::<'E'>)).work(n * 3 / 20).show(&[Cpu, Written]),
            row("ycsb-a", "Then YCSB A: 50% gets, 50% overwrites", Warm(run::ycsb::<'A'>)).work(n * 13 / 10).show(&[Cpu, P999, Slowest]),
        ]).tuned(resident),
        scenario(RANDOM, Values::Random(4000), n / 40, vec![
            setup("load", run::load),
            row("put-durable", "Durable overwrite of 4 KB", Warm(run::put_durable)).work(n / 25).show(&[P99]),
        ]).tuned(scaled),
        scenario(Keys::Series(SERIES), POINTS, points, vec![
            setup("load", run::load),
            row("series-append", "Time series of 16 B values: buffered append and expiry", Fresh(run::append_points))
                .required().work(n * 3 / 2).per_key().show(&[Cpu]),
            row("series-read", "Newest 100 points of a series", Warm(run::newest_points)).work(n / 20),
        ]).tuned(scaled),
        history(n).tuned(Tuning { keeps_all_history: true, ..scaled }),
        scenario(RANDOM, VALUES, n * 3 / 4, vec![
            row("ttl", "Buffered insert with a TTL, and its expiry", Fresh(run::expire_keys)).required().per_key().show(&[Cpu, Memory]),
        ]).tuned(Tuning { has_ttls: true, ..scaled }),
    ]
}

#[rustfmt::skip]
fn history(n: u64) -> Scenario {
    let versions = (n / 50).min(MAX_VERSIONS);
    let keys = n * 3 / 2 / versions;
    let mut history = scenario(RANDOM, VALUES, keys, vec![
        row("history-put", format!("Keep {versions} versions of {keys} keys: buffered put"), Fresh(run::add_versions))
            .required().work(keys * versions).per_key().show(&[Cpu, Written]),
        row("history-get", "Get of a random version", Fresh(run::get_versions)).required().work(n / 40),
    ]);
    // The gets replace the final scan, which would see each emulated version as a key.
    history.steps.pop();
    history
}

/// Commits have 10,000 keys, which is the default size of a `Backend`'s batches.
#[rustfmt::skip]
pub(super) fn engines(settings: &Settings) -> Vec<Scenario> {
    let (n, keys) = (settings.keys, 2 * settings.keys);
    let ordered = |order, word: &str, [insert, get]: [&'static str; 2]| scenario(Keys::Table(order), VALUES, keys, vec![
        row(insert, format!("Insert {keys} {word} keys in durable batches of 10,000"), Fresh(run::load_by::<10_000>))
            .required().per_key().show(&[Cpu, Written]),
        row(get, format!("Random get after {word} inserts"), Warm(run::get)).work(n / 2),
    ]).tuned(scaled(settings));
    let mut random = ordered(Order::Random, "random", ["random-insert", "random-get"]);
    // The last step checks the data.
    let last = random.steps.len() - 1;
    random.steps.splice(last..last, [
        row("overwrite", "Then durable batches of 1,000 overwrites", Fresh(run::overwrite_batches))
            .work((n / 2).next_multiple_of(keys.min(1000))).per_key().show(&[Cpu]),
        row("range", "Then a range of 10", Warm(run::range)).work(n * 3 / 20),
    ]);
    vec![
        ordered(Order::Presorted, "ascending", ["ascending-insert", "ascending-get"]),
        random,
    ]
}

#[rustfmt::skip]
pub(super) fn wal(settings: &Settings) -> Vec<Scenario> {
    vec![
        scenario(Keys::Integers, KIB_VALUES, settings.keys / 10, vec![
            row("append", "Durable append of 1 KB", Fresh(run::load_by::<1>)).required().show(&[Written, P99]),
        ]).tuned(scaled(settings)),
        scenario(Keys::Integers, KIB_VALUES, settings.keys / 2, vec![
            row("batch", "Durable batches of 100 appends", Fresh(run::load_by::<100>)).required().per_key().show(&[Written, P99]),
            row("replay", "Open and read all entries", Action::Replay).per_key(),
        ]).tuned(scaled(settings)),
    ]
}
