//! The steps of a key-value workload, and the contents that they must leave.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use varve_mvcc::backend::bytes::Bytes;

pub(crate) type Rows = BTreeMap<Bytes, Bytes>;

/// One transaction. A key without a value is deleted.
pub(crate) type Changes = Vec<(Bytes, Option<Bytes>)>;

pub(crate) enum Step {
    Open,
    Write(Changes),
    /// A write that is only acknowledged by a later step.
    Buffer(Changes),
    /// Discards history, repacks pages and shrinks the files.
    Reclaim,
    Backup,
    Close,
}

fn key(number: usize) -> Bytes {
    format!("key/{number:05}").into()
}

/// Puts incompressible values of `len` bytes, which differ for each seed.
pub(crate) fn put(keys: impl IntoIterator<Item = usize>, len: usize, seed: u64) -> Changes {
    let mut random = fastrand::Rng::with_seed(seed);
    let row = |number| {
        let mut value = vec![0; len];
        random.fill(&mut value);
        (key(number), Some(value.into()))
    };
    keys.into_iter().map(row).collect()
}

/// Deletes three of every four keys below `end`, which leaves each page sparse and none empty.
pub(crate) fn thin_out(end: usize) -> Changes {
    let numbers = (0..end).filter(|number| number % 4 != 0);
    numbers.map(|number| (key(number), None)).collect()
}

/// Fails unless `found` is exactly the result of the first `at_least` steps, or of more of them.
pub(crate) fn check(found: &Rows, steps: &[Step], at_least: usize) -> Result<()> {
    let mut rows = Rows::new();
    let mut matched = found.is_empty().then_some(0);
    for (done, step) in (1..).zip(steps) {
        if let Step::Write(changes) | Step::Buffer(changes) = step {
            for (key, value) in changes {
                match value {
                    Some(value) => rows.insert(key.clone(), value.clone()),
                    None => rows.remove(key),
                };
            }
        }
        if rows == *found {
            matched = Some(done);
        }
    }
    match matched {
        Some(done) if done >= at_least => Ok(()),
        Some(done) => bail!("acknowledged writes are lost: the data is that of step {done}"),
        None => bail!("no step left these {} keys and values", found.len()),
    }
}
