//! Bounds on the revisions and versions in a subtree, which let a query skip it.
//!
//! The bounds may be wider than necessary, never narrower. An update widens them in place, even in a node that
//! snapshots share: that can only make a snapshot's query visit more nodes.

use std::sync::atomic::{AtomicI64, Ordering};

use super::Node;

/// Bounds on all writes of one or more keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    /// No mod or create revision is smaller.
    pub oldest: i64,
    /// No key was created or deleted later.
    pub flipped: i64,
    /// No key was written later.
    pub written: i64,
    pub min_version: i64,
    pub max_version: i64,
}

impl Span {
    pub(in crate::index) const EMPTY: Self = Self {
        oldest: i64::MAX,
        flipped: i64::MIN,
        written: i64::MIN,
        min_version: i64::MAX,
        max_version: i64::MIN,
    };

    pub(in crate::index) fn union(self, other: Self) -> Self {
        Self {
            oldest: self.oldest.min(other.oldest),
            flipped: self.flipped.max(other.flipped),
            written: self.written.max(other.written),
            min_version: self.min_version.min(other.min_version),
            max_version: self.max_version.max(other.max_version),
        }
    }
}

/// A value of the tree.
pub(in crate::index) trait Stamped {
    fn span(&self) -> Span;

    /// A span that covers at least the newest write, at a cost that does not grow with the history.
    fn newest_span(&self) -> Span;
}

/// A node's [`Span`]. Only the writer changes it, and the lock that publishes a snapshot orders the changes.
#[derive(Debug)]
pub(super) struct Stamps {
    oldest: i64,
    flipped: i64,
    min_version: i64,
    written: AtomicI64,
    max_version: AtomicI64,
}

impl Stamps {
    fn new(span: Span) -> Self {
        Self {
            oldest: span.oldest,
            flipped: span.flipped,
            min_version: span.min_version,
            written: AtomicI64::new(span.written),
            max_version: AtomicI64::new(span.max_version),
        }
    }

    pub(super) fn of(spans: impl Iterator<Item = Span>) -> Self {
        Self::new(spans.fold(Span::EMPTY, Span::union))
    }

    pub(super) fn get(&self) -> Span {
        Span {
            oldest: self.oldest,
            flipped: self.flipped,
            written: self.written.load(Ordering::Relaxed),
            min_version: self.min_version,
            max_version: self.max_version.load(Ordering::Relaxed),
        }
    }

    pub(super) fn widen(&mut self, span: Span) {
        *self = Self::new(self.get().union(span));
    }

    /// Records an update of a live key by the newest revision.
    pub(super) fn touch(&self, main: i64, version: i64) {
        self.written.store(main, Ordering::Relaxed);
        if version > self.max_version.load(Ordering::Relaxed) {
            self.max_version.store(version, Ordering::Relaxed);
        }
    }
}

impl Default for Stamps {
    fn default() -> Self {
        Self::new(Span::EMPTY)
    }
}

impl Clone for Stamps {
    fn clone(&self) -> Self {
        Self::new(self.get())
    }
}

impl<V> Node<V> {
    pub(super) fn stamps(&self) -> &Stamps {
        match self {
            Self::Leaf(leaf) => &leaf.stamps,
            Self::Inner(inner) => &inner.stamps,
        }
    }
}
