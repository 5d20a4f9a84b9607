//! `snapshot restore`: a new cluster that begins with what a snapshot holds.
use std::path::Path;

use anyhow::{Context as _, Result};
use varve_backend::Engine as _;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::CompatVersion;
use varve_machine::apply::compat::check_cluster_version;
use varve_machine::apply::downgrade::Downgrade;
use varve_mvcc::schema;
use varve_state::layout::{DB, MEMBER, SNAP};
use varve_state::{Changes, create};
use varve_vfs::{DynFs, owner};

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
    let to = args.member.destination(args.data_dir.as_deref())?;
    let data_dir = to.data_dir();

    let source = DbFile::locate(from, std::time::Duration::ZERO, false)?;
    source.check_is_restorable()?;
    source.warn_of_caveats(None, console)?;
    let fs = owner::preserving_fs();
    to.place.check_is_empty(&fs)?;
    create(&fs, &to.place, &to.identity, changes, |database| {
        copy(&fs, &source, database, args.skip_hash_check, console)
    })?;
    // Only a warning, because the etcd release that saved the snapshot can use the directory.
    if let Err(error) = check_version(&data_dir.join(MEMBER).join(SNAP).join(DB)) {
        console.warn(&format_args!("{error:#}"))?;
    }
    console.note(&format_args!(
        "restored {} to {}",
        source.path.display(),
        data_dir.display()
    ))?;
    to.finish(console)
}

/// Writes `source` to `to` as a B+tree file.
pub(super) fn copy(
    fs: &DynFs,
    source: &DbFile,
    to: &Path,
    skip_hash_check: bool,
    console: &Console<'_>,
) -> Result<()> {
    if let Some(engine) = source.lsm()? {
        let mut progress = console.progress(engine.sizes().in_use_bytes);
        return image::export(fs, source, to, skip_hash_check, &mut progress);
    }
    let mut progress = console.progress(source.open()?.len()?);
    image::copy_file(fs, source, to, skip_hash_check, &mut progress)
}

/// Fails if the database is from a newer etcd release than Varve supports.
fn check_version(database: &Path) -> Result<()> {
    let options = BtreeOptions {
        read_only: true,
        ..BtreeOptions::default()
    };
    let version = BtreeEngine::open_unverified(owner::preserving_fs(), database, options)
        .and_then(|engine| engine.snapshot()?.get(schema::CLUSTER, b"clusterVersion"))
        .context("failed to read the cluster version")?;
    if let Some(version) = version {
        let [.., newest] = CompatVersion::ALL;
        check_cluster_version(
            newest,
            &String::from_utf8_lossy(&version),
            &Downgrade::default(),
        )?;
    }
    Ok(())
}
