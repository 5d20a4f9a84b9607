//! The names of the files beside a database (`docs/formats/btree.md`).
use std::path::{Path, PathBuf};

/// A file that the engine keeps beside a database. bbolt needs none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sidecar {
    /// The page checksums and the stamp.
    Checksums,
    /// An unfinished rewrite of the checksums.
    NewChecksums,
    /// The free pages at the last clean shutdown.
    Freelist,
    /// The caller's key index.
    Index,
    /// The saved key index of Varve 0.2. It is never read, but can hold deleted keys.
    Hint,
    /// An unfinished replacement of the hint.
    NewHint,
}

impl Sidecar {
    /// The paths of all sidecars of `database`, whether or not they exist.
    pub fn all(database: &Path) -> [PathBuf; 6] {
        use Sidecar::{Checksums, Freelist, Hint, Index, NewChecksums, NewHint};
        [Checksums, NewChecksums, Freelist, Index, Hint, NewHint].map(|file| file.of(database))
    }

    /// This file's path beside `database`.
    pub fn of(self, database: &Path) -> PathBuf {
        database.with_added_extension(match self {
            Self::Checksums => "sums",
            Self::NewChecksums => "sums.new",
            Self::Freelist => "freelist",
            Self::Index => "index",
            Self::Hint => "hint",
            Self::NewHint => "hint.new",
        })
    }
}
