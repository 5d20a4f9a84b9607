//! A file system whose files are never memory-mapped.
//!
//! A failed read of a mapped file raises SIGBUS, which would end the program that embeds the member.
use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions};

#[derive(Clone, Copy, Debug)]
struct Unmapped;

pub(super) fn unmapped(fs: DynFs) -> DynFs {
    Arc::new(Hooked::new(fs, Unmapped))
}

impl FsHooks for Unmapped {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Hooked::new(fs.open(path, options)?, *self)))
    }
}

impl FileHooks for Unmapped {
    fn allows_mapping(&self) -> bool {
        false
    }
}
