//! A snapshot on its way into a data directory.
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use sha2::{Digest as _, Sha256};
use varve_backend::{Engine as _, Export};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{DynFs, File, OpenOptions};

use crate::console::Progress;
use crate::dump_db::DbFile;
use crate::dump_wal::hex;
use crate::look_fs::LookFs;

/// A saved snapshot ends in a digest; the database before it has a length that is a multiple of this.
const SECTOR_BYTES: u64 = 512;
const DIGEST_BYTES: u64 = 32;
/// Copied at a time.
const BLOCK_BYTES: usize = 1 << 20;

/// Copies the snapshot `from` to `to`, durably but for the name, and leaves out the digest at its end.
///
/// # Errors
/// The digest is missing or wrong, and `trusted` does not say that it may be; a trusted file is no sound database.
pub(super) fn copy_file(
    fs: &DynFs,
    from: &Path,
    to: &Path,
    trusted: bool,
    progress: &mut Progress,
) -> Result<()> {
    let source = fs.open(from, OpenOptions::read_only());
    let source = source.with_context(|| format!("failed to open {}", from.display()))?;
    let len = source.len()?;
    let digest_bytes = match len % SECTOR_BYTES {
        DIGEST_BYTES => DIGEST_BYTES,
        _ if trusted => 0,
        _ => bail!("snapshot missing hash but --skip-hash-check=false"),
    };
    let end = len - digest_bytes;
    let (mut hasher, mut at) = (Sha256::new(), 0);
    copy(fs, to, &mut |block| {
        let wanted = usize::try_from(end - at).unwrap_or(usize::MAX);
        let wanted = wanted.min(block.len());
        source.read_exact_at(&mut block[..wanted], at)?;
        if !trusted {
            hasher.update(&block[..wanted]);
        }
        at += wanted as u64;
        progress.advance(wanted as u64);
        Ok(wanted)
    })?;
    if trusted {
        return check(fs, from, to);
    }
    let mut stored = [0; 32];
    source.read_exact_at(&mut stored, end)?;
    let found = hasher.finalize();
    if found[..] != stored {
        let (path, stored, found) = (from.display(), hex(&stored), hex(&found));
        bail!("{path} is corrupt: expected sha256 {stored}, got {found}");
    }
    Ok(())
}

/// Writes the database of another member's directory to `to`, durably but for the name.
pub(super) fn export(fs: &DynFs, from: &DbFile, to: &Path, progress: &mut Progress) -> Result<()> {
    let engine = from.lsm()?.context("only LSM databases can be exported")?;
    let mut image: Box<dyn Export> = engine.export()?;
    copy(fs, to, &mut |block| {
        let read = image.read(block)?;
        progress.advance(read as u64);
        Ok(read)
    })
}

/// Has `next` fill blocks, until it has nothing more.
fn copy(fs: &DynFs, to: &Path, next: &mut dyn FnMut(&mut [u8]) -> Result<usize>) -> Result<()> {
    let target: Box<dyn File> = fs
        .open(to, OpenOptions::create_new().with_mode(0o600))
        .with_context(|| format!("failed to create {}", to.display()))?;
    let (mut block, mut at) = (vec![0; BLOCK_BYTES], 0);
    loop {
        let read = next(&mut block)?;
        if read == 0 {
            break;
        }
        let written = target.write_all_at(&block[..read], at);
        written.with_context(|| format!("failed to write {}", to.display()))?;
        at += read as u64;
    }
    target.sync_data()?;
    Ok(())
}

/// Nobody vouches for the file: it is read whole before a member is made of it.
fn check(fs: &DynFs, from: &Path, copied: &Path) -> Result<()> {
    let options = BtreeOptions {
        read_only: true,
        ..BtreeOptions::default()
    };
    let damaged = || format!("{} is corrupt", from.display());
    // A member's own database has checksums next to it, which the copy lacks.
    let has_checksums = fs
        .exists(&from.with_added_extension("sums"))
        .unwrap_or(false);
    let path = if has_checksums { from } else { copied };
    let engine = BtreeEngine::open_with_checksums(
        if has_checksums {
            LookFs::shared()
        } else {
            fs.clone()
        },
        path,
        options,
    )
    .with_context(damaged)?;
    match engine.check().errors.into_iter().next() {
        Some(error) => Err(error).with_context(damaged),
        None => Ok(()),
    }
}
