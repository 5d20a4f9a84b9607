//! Flips bits in the database of a running member.
use std::path::{Path, PathBuf};

use varve_vfs::{Fs as _, SimFs};

use super::{World, at};
use crate::cluster::slot::Misread;

const BTREE: &str = "/data/member/snap/db";
const LSM: &str = "/data/member/snap/lsm";
const BLOCK_HEADER_BYTES: usize = 24;

fn pick<T: Clone>(items: &[T], draw: u64) -> Option<T> {
    items
        .get(usize::try_from(draw.checked_rem(items.len() as u64)?).ok()?)
        .cloned()
}

/// A byte of a branch or leaf page, which may be free.
fn byte_of_btree(fs: &SimFs, draw: u64) -> Option<(PathBuf, u64)> {
    let file = fs.read(Path::new(BTREE)).ok()?;
    let number = |at: usize| {
        file.get(at..)?
            .first_chunk()
            .copied()
            .map(u64::from_le_bytes)
    };
    // The first meta page has the page size.
    let size = usize::try_from(number(24)? & 0xffff_ffff)
        .ok()
        .filter(|size| *size >= 512)?;
    let is_node = |id: &usize| {
        number(id * size) == Some(*id as u64)
            && number(id * size + 8).is_some_and(|flags| matches!(flags & 0xffff, 1 | 2))
    };
    let nodes: Vec<usize> = (2..file.len() / size).filter(is_node).collect();
    Some((
        BTREE.into(),
        (pick(&nodes, draw)? * size) as u64 + (draw >> 16) % size as u64,
    ))
}

fn byte_of_lsm(fs: &SimFs, draw: u64) -> Option<(PathBuf, u64)> {
    let children = |dir: &Path| {
        fs.read_dir(dir)
            .unwrap_or_default()
            .into_iter()
            .map(|name| dir.join(name))
            .collect::<Vec<_>>()
    };
    let mut files: Vec<PathBuf> = children(Path::new(LSM))
        .iter()
        .flat_map(|store| children(store))
        // It holds only the space reserve.
        .filter(|file| !file.ends_with("lock"))
        .collect();
    files.sort();
    let path = pick(&files, draw)?;
    let file = fs.read(&path).ok()?;
    let is_log = path.extension().is_some_and(|it| it == "log");
    let used = if is_log {
        end_of_blocks(&file)
    } else {
        file.len()
    };
    Some((path, (draw >> 12).checked_rem(used as u64)?))
}

/// Where a log's preallocated space begins (`docs/formats/lsm.md`).
///
/// The last byte that is not zero would differ between runs of a seed, because a commit ends with a random stamp.
fn end_of_blocks(log: &[u8]) -> usize {
    let mut end = 0;
    while let Some(&[_, _, _, _, _, _, 1..=u8::MAX, _, a, b, c, d, ..]) = log.get(end..) {
        let body = u32::from_le_bytes([a, b, c, d]) as usize;
        end += (BLOCK_HEADER_BYTES + body).next_multiple_of(8);
    }
    end.min(log.len())
}

impl World<'_> {
    pub(super) fn spoil_page(&mut self, id: u64, draw: u64) {
        let slot = &mut self.slots[at(id)];
        if slot.member().is_some()
            && let Some((path, offset)) =
                byte_of_btree(&slot.fs, draw).or_else(|| byte_of_lsm(&slot.fs, draw))
            && slot.fs.spoil(&path, offset).is_ok()
        {
            // The lowest bits have chosen the file.
            slot.misread = Some(if (draw >> 8).is_multiple_of(4) {
                Misread::UntilRestart
            } else {
                Misread::UntilRepair
            });
            self.stats.bad_pages += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_corrupted_byte_does_not_depend_on_a_stamps_last_byte() {
        let offsets = |last: u8| {
            let (fs, store) = (SimFs::new(), Path::new(LSM).join("1"));
            let mut log = [0; 100];
            (log[6], log[8], log[24], log[31]) = (5, 8, 7, last);
            fs.create_dir_all(&store, 0o700).unwrap();
            varve_vfs::durable::write_file(&fs, &store.join("1.log"), &log, 0o600).unwrap();
            varve_vfs::durable::write_file(&fs, &store.join("lock"), &[0; 100], 0o600).unwrap();
            let draws = (0..64).map(|draw| byte_of_lsm(&fs, draw << 12 | draw).unwrap().1);
            draws.collect::<Vec<_>>()
        };
        assert_eq!(offsets(0), offsets(1));
        assert_eq!(offsets(0).into_iter().max(), Some(31));
    }
}
