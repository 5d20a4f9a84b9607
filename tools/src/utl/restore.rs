//! `snapshot restore`: a new cluster that begins with what a snapshot holds.
use anyhow::Result;
use varve_state::{Changes, MemberPlace, create};
use varve_vfs::RealFs;

use super::args::{Restore, one_file};
use super::image;
use crate::console::Console;
use crate::dump_db::DbFile;

/// Makes the data directory of a member.
pub(super) fn run(args: &Restore, console: &mut Console<'_>) -> Result<()> {
    let from = one_file(&args.files, "snapshot restore")?;
    let changes = Changes {
        revision_bump: args.raise.revision_bump()?,
        map_bytes: args.initial_memory_map_size,
    };
    let identity = args.member.identity()?;
    let data_dir = args.data_dir();
    let place = MemberPlace::new(data_dir.clone(), args.member.wal_dir.as_deref());

    let source = DbFile::locate(from, std::time::Duration::ZERO, false)?;
    source.check_is_restorable()?;
    source.warn_of_caveats(None, console)?;
    let fs = RealFs::shared();
    place.check_is_empty(&fs)?;
    create(&fs, &place, &identity, changes, |database| {
        if let Some(engine) = source.lsm()? {
            use varve_backend::Engine as _;
            let mut progress = console.progress(engine.sizes().in_use_bytes);
            return image::export(&fs, &source, database, &mut progress);
        }
        let bytes = std::fs::metadata(&source.path)?.len();
        let mut progress = console.progress(bytes);
        let trusted = args.skip_hash_check;
        image::copy_file(&fs, &source.path, database, trusted, &mut progress)
    })?;
    console.note(&format_args!(
        "restored {} to {}",
        source.path.display(),
        data_dir.display()
    ))
}
