//! What several test modules share.
use std::path::Path;
use std::sync::Arc;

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

pub(crate) fn open(fs: &DynFs, path: &Path, options: BtreeOptions) -> BtreeEngine {
    BtreeEngine::open_unverified(Arc::clone(fs), path, options).unwrap()
}
