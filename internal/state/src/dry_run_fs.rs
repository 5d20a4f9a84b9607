//! The former name of [`ReadOnlyFs::dry_run`].
use std::io;
use std::path::Path;

use varve_vfs::DynFs;

use crate::directory::read_only::ReadOnlyFs;

#[derive(Debug)]
pub struct DryRunFs;

impl DryRunFs {
    pub fn shared(real: DynFs, frozen_dir: &Path) -> io::Result<DynFs> {
        ReadOnlyFs::dry_run(real, frozen_dir)
    }
}
