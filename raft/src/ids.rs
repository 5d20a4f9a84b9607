//! Nodes, terms and positions of the log, as types of their own.
//!
//! raftpb writes all of them as 64-bit numbers, next to one another in one message: an index that is
//! taken for a term elects the wrong leader. Inside of the core they cannot be mixed up. The conversion is
//! at the edge: where a message, an entry or a hard state is read or made, and where the core speaks to its
//! driver (`Config`, `Status`, `Storage`), which has those same numbers from raftpb.

use std::fmt;
use std::num::NonZeroU64;

/// The nonzero ID of a member or a local storage thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(NonZeroU64);

impl NodeId {
    /// Wraps a raw ID. Returns `None` for 0, which means no leader or no vote.
    pub const fn new(id: u64) -> Option<Self> {
        match NonZeroU64::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// Returns the raw value.
    pub const fn get(self) -> u64 {
        self.0.get()
    }

    /// Returns the raw ID, or 0 for `None`.
    pub const fn number(id: Option<Self>) -> u64 {
        match id {
            Some(id) => id.get(),
            None => 0,
        }
    }
}

/// In hexadecimal, as etcd's log lines and URLs have it.
impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// A Raft term. Each term has at most one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(u64);

impl Term {
    /// Before the first election.
    pub const ZERO: Self = Self(0);

    /// Wraps a raw value.
    pub const fn new(term: u64) -> Self {
        Self(term)
    }

    /// Returns the raw value.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the next term, or `None` on overflow. Terms accepted from outside are below 2^63.
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(next) => Some(Self(next)),
            None => None,
        }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A log index. The first entry has index 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(u64);

impl Index {
    /// Before the first entry.
    pub const ZERO: Self = Self(0);

    /// Wraps a raw value.
    pub const fn new(index: u64) -> Self {
        Self(index)
    }

    /// Returns the raw value.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the next index.
    ///
    /// # Panics
    /// On overflow. Indexes accepted from outside are below 2^63.
    #[must_use]
    pub const fn next(self) -> Self {
        self.plus(1)
    }

    /// Returns the previous index, saturating at 0.
    #[must_use]
    pub const fn before(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Adds `entries` to the index.
    ///
    /// # Panics
    /// On overflow.
    #[must_use]
    pub const fn plus(self, entries: u64) -> Self {
        Self(self.0 + entries)
    }

    /// Returns `self - earlier`, or `None` if `earlier` is greater.
    pub const fn since(self, earlier: Self) -> Option<u64> {
        self.0.checked_sub(earlier.0)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests;
