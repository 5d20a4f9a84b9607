//! What several test modules share.
use std::path::Path;
use std::sync::Arc;

use varve_backend::Batch;
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{DynFs, Fs as _, SimFs};

#[path = "../../../backend/tests/support/engines.rs"]
mod engines;

pub(crate) use engines::*;

/// Small files and little memory: everything that takes long in a real store happens after a few commits.
pub(crate) fn tiny() -> LsmOptions {
    LsmOptions {
        segment_bytes: 8192,
        memory_bytes: 12_000,
        cache_bytes: 10_000,
        background: false,
        rewrite_bytes_per_second: None,
        ..LsmOptions::default()
    }
}

/// Revisions with values that a dictionary shrinks to a third.
pub(crate) fn orders(from: u64, to: u64) -> Batch {
    let mut batch = Batch::new();
    for n in from..to {
        let mut numbers = Numbers(n.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let item = |_| {
            let (sku, cents) = (numbers.below(99_999), numbers.below(9999));
            format!(r#"{{"sku":"SKU-{sku}","currency":"EUR","cents":{cents},"gift":false}},"#)
        };
        batch.put(
            KEY,
            revision(n),
            (0..5).map(item).collect::<String>().into(),
        );
    }
    batch
}

/// The names and contents of the files in `/db`, without the lock.
pub(crate) fn files(disk: &SimFs) -> Vec<(String, Vec<u8>)> {
    let names = disk.read_dir("/db".as_ref()).unwrap().into_iter();
    let read = |name: String| {
        (
            name.clone(),
            disk.read(&Path::new("/db").join(name)).unwrap(),
        )
    };
    names.filter(|name| name != "lock").map(read).collect()
}

pub(crate) fn open_with_dictionaries(fs: &DynFs, path: &Path, options: LsmOptions) -> LsmEngine {
    LsmEngine::open_with_dictionaries(Arc::clone(fs), path, options).unwrap()
}

pub(crate) fn open(fs: &DynFs, path: &Path, options: LsmOptions) -> LsmEngine {
    LsmEngine::open(Arc::clone(fs), path, options).unwrap()
}
