//! Small, scattered reads of a file that grows and shrinks, optionally through a memory map.
//!
//! # Why a slice of the map is sound
//!
//! A read copies from the map under a shared lock, and only from below a length that the file had under that lock. Every
//! truncation in this process first takes the lock and invalidates those lengths. The engine's file lock keeps other
//! processes out, and the file's user writes only to ranges that no reader refers to. It maps only ranges that it has
//! written, because tmpfs allocates a page to read a hole, and raises `SIGBUS` if it is full.
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use crate::fs::File;
use crate::map::Map;
use crate::read_ahead::ReadAhead;

/// The maps of all handles of one file, because any handle can truncate it.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct FileMaps(Arc<RwLock<State>>);

#[derive(Debug, Default)]
struct State {
    /// By the number of each handle that may use a map.
    maps: BTreeMap<u64, Mapped>,
    handles: u64,
    /// The truncations in progress. They do not hold the lock, because they can wait for the disk.
    truncations: usize,
}

#[derive(Debug, Default)]
struct Mapped {
    /// `None` until the first mapped read.
    map: Option<Map>,
    /// The bytes that are known to be in the file.
    len: usize,
}

impl FileMaps {
    fn lock(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the file has ever had a handle.
    pub fn has_been_opened(&self) -> bool {
        self.lock().handles > 0
    }

    /// Makes the open handles read with system calls from now on. Call it before the file is emptied for a new user.
    pub fn unmap(&self) {
        self.lock().maps.clear();
    }
}

/// One handle of the file.
#[doc(hidden)]
#[derive(Debug)]
pub struct ScatteredFile {
    file: Box<dyn File>,
    ahead: ReadAhead,
    maps: FileMaps,
    number: u64,
    /// For the message about a bad sector.
    path: Box<Path>,
}

impl ScatteredFile {
    /// `maps` must be the same for all handles of the file.
    pub fn new(file: Box<dyn File>, path: &Path, maps: &FileMaps) -> Self {
        let mut state = maps.lock();
        state.handles += 1;
        let number = state.handles;
        // Windows cannot truncate a mapped file.
        if cfg!(all(unix, target_pointer_width = "64")) && file.as_mappable().is_some() {
            state.maps.insert(number, Mapped::default());
        }
        Self {
            ahead: ReadAhead::new(&*file),
            file,
            maps: maps.clone(),
            number,
            path: path.into(),
        }
    }

    /// The file, for everything except reading and truncating.
    pub fn file(&self) -> &dyn File {
        &*self.file
    }

    fn new_map(&self, len: usize) -> Option<Map> {
        let len = len.checked_next_power_of_two()?.max(1 << 20);
        let map = Map::new(self.file.as_mappable()?, len, &self.path).ok()?;
        map.disable_read_ahead();
        Some(map)
    }

    /// Fills `buf` from `offset`, or fails.
    pub fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.ahead.before_read(&*self.file, offset);
        self.file.read_exact_at(buf, offset)
    }

    /// The same for bytes that have been written, through a map if the file and the system allow that.
    pub fn read_mapped_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.ahead.before_read(&*self.file, offset);
        let state = self.maps.0.read().unwrap_or_else(PoisonError::into_inner);
        let mapped = state.maps.get(&self.number);
        let bytes = mapped.and_then(|mapped| {
            let offset = usize::try_from(offset).ok()?;
            let is_in_file = offset.checked_add(buf.len())? <= mapped.len;
            is_in_file.then(|| mapped.map.as_ref()?.slice(offset, buf.len()))?
        });
        if let Some(bytes) = bytes {
            buf.copy_from_slice(bytes);
            return Ok(());
        }
        let is_mapped = mapped.is_some();
        drop(state);
        if is_mapped {
            self.follow_length();
        }
        self.file.read_exact_at(buf, offset)
    }

    /// Extends the map to the file's length. On contention or an error, the caller reads with a system call instead.
    fn follow_length(&self) -> Option<()> {
        let state = self.maps.0.try_write().ok();
        let mut state = state.filter(|state| state.truncations == 0)?;
        let len = usize::try_from(self.file.len().ok()?).ok()?;
        let mut mapped = state.maps.remove(&self.number)?;
        if len > mapped.map.as_ref().map_or(0, Map::len) {
            mapped.map = Some(self.new_map(len)?);
        }
        state.maps.insert(self.number, Mapped { len, ..mapped });
        Some(())
    }

    /// Truncates or extends the file.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.maps.lock();
        state.truncations += 1;
        for mapped in state.maps.values_mut() {
            mapped.len = mapped.len.min(len.try_into().unwrap_or(usize::MAX));
        }
        drop(state);
        let result = self.file.set_len(len);
        self.maps.lock().truncations -= 1;
        result
    }
}

impl Drop for ScatteredFile {
    fn drop(&mut self) {
        self.maps.lock().maps.remove(&self.number);
    }
}

#[cfg(test)]
#[cfg(all(unix, target_pointer_width = "64"))]
mod tests {
    use super::*;
    use crate::{Fs, OpenOptions, RealFs};

    fn open(path: &Path, maps: &FileMaps) -> ScatteredFile {
        let file = RealFs.open(path, OpenOptions::create()).unwrap();
        ScatteredFile::new(file, path, maps)
    }

    fn read(file: &ScatteredFile, offset: u64) -> Option<[u8; 4]> {
        let mut bytes = [0; 4];
        file.read_mapped_at(&mut bytes, offset).ok().map(|()| bytes)
    }

    fn mapped_len(file: &ScatteredFile) -> Option<usize> {
        let state = file.maps.lock();
        state.maps.get(&file.number).map(|mapped| mapped.len)
    }

    #[test]
    fn a_map_follows_growth_and_the_truncations_of_any_handle() {
        let (dir, maps) = (tempfile::tempdir().unwrap(), FileMaps::default());
        let [reader, other] = [(); 2].map(|()| open(&dir.path().join("file"), &maps));
        other.set_len(4).unwrap();
        reader.read_exact_at(&mut [0; 4], 0).unwrap();
        assert_eq!(mapped_len(&reader), Some(0), "a plain read may meet a hole");
        for offset in [0, 5 << 20] {
            other.file().write_all_at(b"node", offset).unwrap();
            assert_eq!(
                [read(&reader, offset), read(&reader, offset)],
                [Some(*b"node"); 2]
            );
            assert_eq!(
                mapped_len(&reader),
                Some(usize::try_from(offset).unwrap() + 4)
            );
        }
        other.set_len(6).unwrap();
        assert_eq!([read(&reader, 5 << 20), read(&reader, 3)], [None; 2]);
        assert_eq!(read(&reader, 0), Some(*b"node"));
        maps.unmap();
        assert_eq!(
            (read(&reader, 0), mapped_len(&reader)),
            (Some(*b"node"), None)
        );
    }

    #[test]
    fn a_read_beside_truncations_succeeds_or_fails_without_a_signal() {
        let (dir, maps) = (tempfile::tempdir().unwrap(), FileMaps::default());
        let file = open(&dir.path().join("file"), &maps);
        std::thread::scope(|scope| {
            let truncating = scope.spawn(|| {
                for _ in 0..2000 {
                    file.set_len(1 << 16).unwrap();
                    file.set_len(0).unwrap();
                }
            });
            while !truncating.is_finished() {
                assert_eq!(read(&file, 1 << 15).unwrap_or_default(), [0; 4]);
            }
        });
    }
}
