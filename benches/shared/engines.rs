//! The storage engines that both benchmarks measure.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Engine, MemoryEngine, Result};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::DynFs;

use super::database::Tuning;

pub(crate) struct Registered {
    pub(crate) name: &'static str,
    /// Whether its data outlives the process. The `db` benchmark measures only such engines.
    pub(crate) is_persistent: bool,
    /// Opens the engine in a directory. The default tuning stands for the server's options.
    pub(crate) open_tuned: fn(DynFs, &Path, Tuning) -> Result<Arc<dyn Engine>>,
}

impl Registered {
    pub(crate) fn open(&self, fs: DynFs, dir: &Path) -> Result<Arc<dyn Engine>> {
        (self.open_tuned)(fs, dir, Tuning::default())
    }
}

/// A new engine needs an entry here and a dependency. Ratios are relative to the first one.
pub(crate) const ALL: &[Registered] = &[
    Registered {
        name: "btree",
        is_persistent: true,
        open_tuned: open_btree,
    },
    Registered {
        name: "lsm",
        is_persistent: true,
        open_tuned: open_lsm,
    },
    Registered {
        name: "memory",
        is_persistent: false,
        open_tuned: |_, _, _| Ok(Arc::new(MemoryEngine::new())),
    },
];

fn open_btree(fs: DynFs, dir: &Path, _: Tuning) -> Result<Arc<dyn Engine>> {
    let options = BtreeOptions {
        initial_map_bytes: 10 << 30,
        sidecars: true,
        ..BtreeOptions::default()
    };
    let engine = BtreeEngine::open_with_checksums(fs, dir.join("db"), options)?;
    Ok(Arc::new(engine))
}

pub(crate) fn open_lsm(fs: DynFs, dir: &Path, tuning: Tuning) -> Result<Arc<dyn Engine>> {
    let mut options = LsmOptions::default();
    let in_memory = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    if let Some(bytes) = tuning.cache {
        options.cache_bytes = in_memory(bytes);
    }
    if let Some(bytes) = tuning.write_buffer {
        (options.memory_bytes, options.segment_bytes) = (in_memory(bytes), bytes);
    }
    Ok(Arc::new(LsmEngine::open(fs, dir.join("lsm"), options)?))
}
