//! Reads and checks the two meta pages.
use std::path::Path;

use varve_backend::bbolt::{META_LEN, Meta};
use varve_backend::{Error, Result};
use varve_vfs::File;

use crate::options::valid_page_size;
use crate::page::corrupt;

fn read_meta(file: &dyn File, path: &Path, offset: u64, len: u64) -> Result<MetaAt> {
    let mut buf = [0; META_LEN];
    if offset + META_LEN as u64 > len {
        let found = format!("{len} bytes");
        let expected = format!("at least {} bytes", offset + META_LEN as u64);
        return Ok(Err(corrupt(path, offset, "file length", expected, found)));
    }
    file.read_exact_at(&mut buf, offset)
        .map_err(|e| Error::io("read", path, e))?;
    Ok(Meta::decode(&buf)
        .map_err(|f| corrupt(path, offset + f.offset, f.what, f.expected, f.found)))
}

/// A meta page, or what is wrong with it.
type MetaAt = std::result::Result<Meta, Error>;

/// The newest valid meta. The first one tells the page size; if it is damaged the second one is looked
/// for at every page size there is.
pub(crate) fn choose_meta(file: &dyn File, path: &Path, len: u64) -> Result<Meta> {
    let first = read_meta(file, path, 0, len)?;
    let second = match &first {
        Ok(meta) => read_meta(file, path, u64::from(meta.page_size), len)?,
        Err(_) => {
            let mut found = read_meta(file, path, 4096, len)?;
            for shift in 9..=16 {
                let at = 1u64 << shift;
                let candidate = read_meta(file, path, at, len)?;
                if candidate
                    .as_ref()
                    .is_ok_and(|m| u64::from(m.page_size) == at)
                {
                    found = candidate;
                    break;
                }
            }
            found
        }
    };
    match (first, second) {
        (Ok(a), Ok(b)) if a.page_size == b.page_size => Ok(if a.txid > b.txid { a } else { b }),
        (Ok(meta), _) | (Err(_), Ok(meta)) => Ok(meta),
        (Err(first), Err(_)) => Err(first),
    }
}

/// What a checksum does not promise: that the meta describes this file.
pub(crate) fn check_meta(meta: &Meta, path: &Path, len: u64) -> Result<()> {
    let at = meta.slot() * u64::from(meta.page_size);
    if !valid_page_size(meta.page_size) {
        let expected = "a power of two from 512 to 65536";
        return Err(corrupt(
            path,
            at + 24,
            "page size",
            expected,
            meta.page_size,
        ));
    }
    let need = meta.high_water.checked_mul(u64::from(meta.page_size));
    if need.is_none_or(|need| need > len) {
        let expected = format!("at least {} pages of {}", meta.high_water, meta.page_size);
        return Err(corrupt(
            path,
            at + 56,
            "file length",
            expected,
            format!("{len} bytes"),
        ));
    }
    if meta.root < 2 || meta.root >= meta.high_water {
        let expected = format!("2 to {}", meta.high_water.saturating_sub(1));
        return Err(corrupt(path, at + 32, "root page", expected, meta.root));
    }
    Ok(())
}
