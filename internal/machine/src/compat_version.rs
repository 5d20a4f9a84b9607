//! Which etcd release this member declares itself to be.
//!
//! Chosen once by `--compat-version`; read by everything that prints a version, picks a default that
//! changed between releases or answers with a field that only the newer release has.

use std::fmt;

/// The etcd release whose behavior, defaults and version strings this member emulates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum CompatVersion {
    /// etcd 3.4, the last release with the complete v2 API.
    V34,
    /// etcd 3.5.
    V35,
    /// etcd 3.6.
    V36,
    /// etcd 3.7, the default.
    #[default]
    V37,
}

impl CompatVersion {
    /// Every release, the oldest first.
    pub const ALL: [Self; 4] = [Self::V34, Self::V35, Self::V36, Self::V37];

    /// The server version we report: the newest patch release whose behaviour we follow.
    pub const fn server_version(self) -> &'static str {
        match self {
            Self::V34 => "3.4.45",
            Self::V35 => "3.5.30",
            Self::V36 => "3.6.17",
            Self::V37 => "3.7.5",
        }
    }

    /// The cluster version when all members run this release.
    pub const fn cluster_version(self) -> &'static str {
        match self {
            Self::V34 => "3.4.0",
            Self::V35 => "3.5.0",
            Self::V36 => "3.6.0",
            Self::V37 => "3.7.0",
        }
    }

    /// The storage schema version kept in the backend; etcd up to 3.5 has none.
    pub const fn storage_version(self) -> Option<&'static str> {
        match self {
            Self::V34 | Self::V35 => None,
            Self::V36 | Self::V37 => Some(self.cluster_version()),
        }
    }

    /// Applied entries between two raft snapshots where `--snapshot-count` is not given.
    pub const fn default_snapshot_count(self) -> u64 {
        match self {
            Self::V34 | Self::V35 => 100_000,
            Self::V36 | Self::V37 => 10_000,
        }
    }

    /// Whether responses include the fields added in etcd 3.6 (storage version, quota and downgrade in Status,
    /// `hash_revision`, the snapshot's version, `storage` in `/version`).
    pub const fn has_36_fields(self) -> bool {
        !matches!(self, Self::V34 | Self::V35)
    }

    /// Whether this release supports the v2 API. etcd 3.6 exits if it applies a v2 request.
    pub const fn has_v2_api(self) -> bool {
        matches!(self, Self::V34 | Self::V35)
    }

    /// Reads the value of `--compat-version`.
    pub fn from_flag(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|r| r.to_string() == text);
        found.ok_or_else(|| format!("expected 3.4, 3.5, 3.6 or 3.7, found {text:?}"))
    }
}

impl fmt::Display for CompatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V34 => "3.4",
            Self::V35 => "3.5",
            Self::V36 => "3.6",
            Self::V37 => "3.7",
        })
    }
}
