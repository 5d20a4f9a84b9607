//! The database of a member that does not run, opened for writing.
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::DynFs;

use crate::dump_db::newest_store;

/// Opens the database of a data directory, of the engine that it has, and waits for up to `timeout` while another process
/// has it; 0 is for ever.
///
/// # Errors
/// There is none, somebody has it, or it is damaged.
pub(super) fn open(fs: &DynFs, data_dir: &Path, timeout: Duration) -> Result<Box<dyn Engine>> {
    let lock_wait = if timeout.is_zero() {
        Duration::MAX
    } else {
        timeout
    };
    if let Some(store) = newest_store(data_dir)? {
        let options = LsmOptions {
            lock_wait,
            background: false,
            ..LsmOptions::default()
        };
        return Ok(Box::new(LsmEngine::open(fs.clone(), store, options)?));
    }
    let path = data_dir.join("member/snap/db");
    // Opening makes what is not there.
    fs.metadata(&path)
        .with_context(|| format!("stat {}", path.display()))?;
    let options = BtreeOptions {
        lock_wait,
        ..BtreeOptions::default()
    };
    Ok(Box::new(BtreeEngine::open_with_checksums(
        fs.clone(),
        path,
        options,
    )?))
}
