//! The storage engines that [`Db`](crate::Db) can open by path.

use std::fmt;

/// A storage engine. Each one needs the Cargo feature of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EngineKind {
    /// A copy-on-write B+tree in bbolt's file format. Feature `btree`, enabled by default.
    Btree,
    /// A log-structured engine for large or write-heavy databases. Feature `lsm`.
    Lsm,
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Btree => "btree",
            Self::Lsm => "lsm",
        })
    }
}
