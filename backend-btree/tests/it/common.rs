//! What several test modules share.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::DynFs;

#[path = "../../../backend/tests/support/engines.rs"]
mod engines;

pub(crate) use engines::*;

/// Small pages make deep trees out of few keys.
pub(crate) fn small_pages() -> BtreeOptions {
    BtreeOptions {
        page_size: 512,
        initial_map_bytes: 0,
        ..BtreeOptions::default()
    }
}

/// Opens, with patience for a lock: a tool another test starts inherits our descriptors until it has
/// replaced itself, and the lock with them.
pub(crate) fn open(fs: &DynFs, path: &Path, options: BtreeOptions) -> BtreeEngine {
    let options = BtreeOptions {
        lock_wait: Duration::from_secs(30),
        ..options
    };
    BtreeEngine::open(Arc::clone(fs), path, options).unwrap()
}
