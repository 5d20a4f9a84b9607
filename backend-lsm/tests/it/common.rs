//! What several test modules share.
use std::path::Path;
use std::sync::Arc;

use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::DynFs;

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

pub(crate) fn open(fs: &DynFs, path: &Path, options: LsmOptions) -> LsmEngine {
    LsmEngine::open(Arc::clone(fs), path, options).unwrap()
}
