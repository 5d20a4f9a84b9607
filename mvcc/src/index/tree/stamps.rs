//! Bounds on the revisions and versions in a subtree, which let a query skip it.
//!
//! The bounds may be wider than necessary, never narrower. An update widens them in place, even in a node that
//! snapshots share: that can only make a snapshot's query visit more nodes.

use std::sync::atomic::{AtomicI64, Ordering};

use super::Node;
use crate::index::span::Span;

/// A node's [`Span`]. Only the writer changes it, and the lock that publishes a snapshot orders the changes.
#[derive(Debug)]
pub(super) struct Stamps {
    oldest: i64,
    flipped: i64,
    min_version: i64,
    due: i64,
    written: AtomicI64,
    max_version: AtomicI64,
}

impl Stamps {
    pub(super) fn new(span: Span) -> Self {
        Self {
            oldest: span.oldest,
            flipped: span.flipped,
            min_version: span.min_version,
            due: span.due,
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
            due: self.due,
        }
    }

    pub(super) fn widen(&mut self, span: Span) {
        *self = Self::new(self.get().union(span));
    }

    /// Narrows [`Span::due`] to that of the node's values or children.
    pub(super) fn set_due(&mut self, all: impl Iterator<Item = i64>) {
        self.due = all.min().unwrap_or(Span::NEVER);
    }

    /// Records an update of a live key by the newest revision.
    pub(super) fn touch(&self, main: i64, version: i64) {
        self.written.store(main, Ordering::Relaxed);
        if version > self.max_version.load(Ordering::Relaxed) {
            self.max_version.store(version, Ordering::Relaxed);
        }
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
