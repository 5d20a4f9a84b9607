//! Reads a compressed snapshot through a temporary copy.
use std::path::Path;

use anyhow::Result;
use varve_state::directory::locate::Located;
use varve_state::directory::packed;
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::DynFs;

use super::temp::TempFile;
use crate::console::Progress;

/// Returns a file system in which the path leads to the database that the file contains.
///
/// The whole file is read first, so that its checksum is verified before anything is printed or restored.
pub(super) fn unpack(given: &Located, temp_dir: Option<&Path>, watched: bool) -> Result<DynFs> {
    let mut progress = Progress::new(watched, given.path.metadata()?.len());
    let copy = TempFile::create(temp_dir)?;
    packed::unpack(
        given,
        &mut |bytes| progress.advance(bytes),
        &mut |block, offset| copy.write_at(block, offset),
    )?;
    Ok(copy.mount(ReadOnlyFs::real(), &given.path))
}
