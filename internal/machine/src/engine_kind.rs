//! The kinds of storage engine.
use std::fmt;

/// The storage engine under the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum EngineKind {
    /// The copy-on-write B+tree in etcd's own file format.
    #[default]
    Btree,
    /// The log-structured engine, which compresses large values and writes less to the disk.
    Lsm,
    /// An engine that the embedding program supplies.
    Custom,
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Btree => "btree",
            Self::Lsm => "lsm",
            Self::Custom => "custom",
        })
    }
}
