//! Finding out what a file is: creation, lock, page size, metas.
//!
//! Called by the engine when it opens a path, on the caller's thread.
//!
//! # Failure model
//! Creation writes four pages and syncs them. A crash in between leaves a file of at most that length in
//! which every byte is the new file's or zero; such a file holds nothing and is written again. That includes a
//! complete one, whose sync may have failed. Any other file without a valid meta is refused, and nothing is written to it.
use std::path::Path;
use std::time::Duration;

use varve_backend::bbolt::{FREELIST, LEAF, META_LEN, Meta, PageHeader};
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{DynFs, File, OpenOptions, parent_dir};

use crate::metas::{check_meta, choose_meta};
use crate::options::BtreeOptions;
use crate::pins::{self, Sharing};

/// How often a locked file is tried again, as bbolt does.
const LOCK_POLL: Duration = Duration::from_millis(50);

/// A locked file with a meta to start from.
pub(crate) struct Opened {
    pub(crate) file: Box<dyn File>,
    pub(crate) meta: Meta,
    pub(crate) file_len: u64,
    /// Opening has written and synced all of it.
    pub(crate) is_new: bool,
    pub(crate) honors_pins: bool,
}

pub(crate) fn open(
    fs: &DynFs,
    path: &Path,
    options: &BtreeOptions,
    sharing: Sharing,
) -> Result<Opened> {
    options.validate().map_err(Error::invalid)?;
    let how = if options.read_only {
        OpenOptions::read_only()
    } else {
        OpenOptions::create()
    };
    let file = fs.open(path, how).map_err(|e| Error::io("open", path, e))?;
    let honors_pins = lock(&*file, path, options, sharing)?;
    let mut len = file.len().map_err(|e| Error::io("stat", path, e))?;
    let is_new = !options.read_only && (len == 0 || is_unused(&*file, path, len, options)?);
    if is_new {
        let image = fresh_image(options.page_size);
        file.write_all_at(&image, 0)
            .map_err(|e| Error::io("write", path, e))?;
        file.sync_data().map_err(|e| Error::io("sync", path, e))?;
        len = file.len().map_err(|e| Error::io("stat", path, e))?;
        fs.sync_dir(&parent_dir(path))
            .map_err(|e| Error::io("sync the parent directory of", path, e))?;
    }
    let meta = choose_meta(&*file, path, len)?;
    check_meta(&meta, path, len)?;
    Ok(Opened {
        file,
        meta,
        file_len: len,
        is_new,
        honors_pins,
    })
}

fn lock(file: &dyn File, path: &Path, options: &BtreeOptions, sharing: Sharing) -> Result<bool> {
    let mut left = options.lock_wait;
    loop {
        match pins::try_lock(file, sharing, options.read_only) {
            Ok(honors_pins) => return Ok(honors_pins),
            Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => {
                if left.is_zero() {
                    return Err(ErrorKind::Locked {
                        path: path.to_path_buf(),
                    }
                    .into());
                }
                let nap = left.min(LOCK_POLL);
                std::thread::sleep(nap);
                left -= nap;
            }
            Err(e) => return Err(Error::io("lock", path, e)),
        }
    }
}

/// The four pages of an empty database.
fn fresh_image(page_size: u32) -> Vec<u8> {
    let page = usize::try_from(page_size).expect("a page size fits usize");
    let mut image = vec![0; 4 * page];
    for txid in 0..2 {
        let meta = Meta {
            page_size,
            root: 3,
            sequence: 0,
            freelist: 2,
            high_water: 4,
            txid,
        };
        let at = page * usize::from(txid == 1);
        image[at..at + META_LEN].copy_from_slice(&meta.encode(txid));
    }
    for (id, flags) in [(2u64, FREELIST), (3, LEAF)] {
        let header = PageHeader {
            id,
            flags,
            count: 0,
            overflow: 0,
        }
        .encode();
        let at = page * if id == 2 { 2 } else { 3 };
        image[at..at + header.len()].copy_from_slice(&header);
    }
    image
}

/// Whether the file has nothing but some or all of a fresh image.
fn is_unused(file: &dyn File, path: &Path, len: u64, options: &BtreeOptions) -> Result<bool> {
    let image = fresh_image(options.page_size);
    if len > image.len() as u64 {
        return Ok(false);
    }
    let mut have = vec![0; usize::try_from(len).unwrap_or(0)];
    file.read_exact_at(&mut have, 0)
        .map_err(|e| Error::io("read", path, e))?;
    Ok(have.iter().zip(&image).all(|(h, i)| *h == 0 || h == i))
}
