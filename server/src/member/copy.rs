//! The file `member/snap/db.copied`. It exists while the database is another member's copy that no third member has
//! confirmed. Such a database would repeat its source's errors, so it has no vote in a comparison.
use std::io;
use std::path::Path;

use varve_state::database::check_received;
use varve_state::layout::COPIED_MARKER;
use varve_vfs::{DynFs, durable, parent_dir};

/// Call this before the copy becomes the database.
pub(crate) fn mark(fs: &DynFs, snap_dir: &Path) -> io::Result<()> {
    durable::write_file(&**fs, &snap_dir.join(COPIED_MARKER), &[], 0o600)
}

/// Verifies a database that the leader has sent to `path`, and marks it.
pub(crate) fn accept(fs: &DynFs, path: &Path) -> Result<(), String> {
    check_received(fs, path)?;
    mark(fs, &parent_dir(path)).map_err(|error| error.to_string())
}

pub(crate) fn is_marked(fs: &DynFs, snap_dir: &Path) -> bool {
    fs.exists(&snap_dir.join(COPIED_MARKER)).unwrap_or(true)
}

/// A failure leaves the mark for the next comparison.
pub(crate) fn confirm(fs: &DynFs, snap_dir: &Path) {
    drop(fs.remove_file(&snap_dir.join(COPIED_MARKER)));
}
