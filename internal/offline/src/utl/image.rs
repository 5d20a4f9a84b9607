//! Copies a snapshot into a new data directory, and rejects one that the checking commands reject.
use std::io;
use std::panic::resume_unwind;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use varve_backend::Engine as _;
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_state::layout;
use varve_vfs::{DynFs, File, OpenOptions};

use crate::console::{Console, Progress};
use crate::dump_db::{DbFile, Digest, Verdict};

const BLOCK_BYTES: usize = 1 << 20;

/// Copies the snapshot `from` to `to` without its digest. Syncs the file, but not its directory.
///
/// # Errors
/// The database is corrupt, or its digest is missing or wrong and `skip_digest` is not set.
pub(super) fn copy_file(
    fs: &DynFs,
    from: &DbFile,
    to: &Path,
    skip_digest: bool,
    progress: &mut Progress,
) -> Result<()> {
    let source = from.open()?;
    ensure!(
        skip_digest || Digest::is_in_file_of(source.len()?),
        "snapshot missing hash but --skip-hash-check=false"
    );
    let target = create(fs, to)?;
    let digest = Digest::copy(&*source, &mut |block| append(&*target, to, block, progress))?;
    // The check runs while the disk writes the copy.
    std::thread::scope(|scope| {
        let syncing = scope.spawn(|| target.sync_data());
        let checked = check_copy(fs, from, to, digest, skip_digest);
        let synced = syncing.join().unwrap_or_else(|panic| resume_unwind(panic));
        synced.with_context(|| format!("failed to sync {}", to.display()))?;
        checked
    })
}

fn check_copy(
    fs: &DynFs,
    from: &DbFile,
    to: &Path,
    digest: Digest,
    skip_digest: bool,
) -> Result<()> {
    let check_file = |file: &DbFile| check(file, &from.path, skip_digest);
    match digest {
        Digest::Good => check_file(from),
        Digest::Mismatch { stored, found } if !skip_digest => {
            let path = from.path.display();
            bail!("{path} is corrupt: expected sha256 {stored}, got {found}")
        }
        // Only the source has page checksums, and only the copy shows whether a running member changed the source.
        _ => {
            if fs
                .exists(&layout::checksums_of(&from.path))
                .unwrap_or(false)
            {
                check_file(from)?;
            }
            check_file(&DbFile::locate(to, Duration::ZERO, false)?)
        }
    }
}

/// Writes an LSM database to `to` as a B+tree file. Syncs the file, but not its directory.
pub(super) fn export(
    fs: &DynFs,
    from: &DbFile,
    to: &Path,
    skip_hash_check: bool,
    progress: &mut Progress,
) -> Result<()> {
    check(from, &from.path, skip_hash_check)?;
    let engine = from.lsm()?.context("only LSM databases can be exported")?;
    let (mut image, target) = (engine.export()?, create(fs, to)?);
    let mut block = vec![0; BLOCK_BYTES];
    while let read @ 1.. = image.read(&mut block)? {
        append(&*target, to, &block[..read], progress)?;
    }
    Ok(target.sync_data()?)
}

/// Checks `database`, which is `source` or its copy.
fn check(database: &DbFile, source: &Path, skip_hash_check: bool) -> Result<()> {
    let mut verdict = Verdict::without_digest(database)?;
    if skip_hash_check {
        verdict.apply_override();
    }
    if let Some(error) = verdict.error() {
        let backup = Subject {
            data_dir: source.to_owned(),
            ..Subject::default()
        };
        bail!(
            "{} is corrupt: {error}. Use another backup, or recover what is readable with: {}",
            source.display(),
            Remedy::Salvage.command(&backup)
        );
    }
    verdict.warn_of_faults(&mut Console::new(&mut io::sink(), &mut io::stderr()))
}

fn create(fs: &DynFs, path: &Path) -> Result<Box<dyn File>> {
    let file = fs.open(path, OpenOptions::create_new().with_mode(0o600));
    file.with_context(|| format!("failed to create {}", path.display()))
}

fn append(file: &dyn File, path: &Path, block: &[u8], progress: &mut Progress) -> Result<()> {
    progress.advance(block.len() as u64);
    let written = file.len().and_then(|end| file.write_all_at(block, end));
    written.with_context(|| format!("failed to write {}", path.display()))
}
