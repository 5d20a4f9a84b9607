//! Bounds on the revisions and versions of a set of keys, which let a query or a compaction skip them.

/// Bounds on all writes of one or more keys. They may be wider than necessary, never narrower.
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
    /// A compaction at an earlier revision removes nothing.
    pub due: i64,
}

impl Span {
    /// The value of [`due`](Self::due) if no compaction removes anything.
    pub(super) const NEVER: i64 = i64::MAX;

    pub(super) const EMPTY: Self = Self {
        oldest: i64::MAX,
        flipped: i64::MIN,
        written: i64::MIN,
        min_version: i64::MAX,
        max_version: i64::MIN,
        due: Self::NEVER,
    };

    pub(super) fn union(self, other: Self) -> Self {
        Self {
            oldest: self.oldest.min(other.oldest),
            flipped: self.flipped.max(other.flipped),
            written: self.written.max(other.written),
            min_version: self.min_version.min(other.min_version),
            max_version: self.max_version.max(other.max_version),
            due: self.due.min(other.due),
        }
    }
}
