//! Slack: unused space inside nodes that repacking could remove.
//!
//! The estimate for a node depends only on the node, so each commit updates the total from the nodes that it writes and
//! frees. It is approximate if row sizes vary. What remains after a complete repacking is recorded as irreducible.
use varve_backend::bbolt::{ELEMENT_LEN, HEADER_LEN};

use crate::page::Node;
use crate::split::{Fill, Plan};

/// The slack of a node with `count` elements in `size` bytes: the difference between its pages and its share of a dense
/// sequence of elements with the same average size.
pub(crate) fn estimate(page_size: usize, count: usize, size: usize) -> u64 {
    let Some(average) = size.saturating_sub(HEADER_LEN).checked_div(count) else {
        return 0;
    };
    let (dense_count, dense_bytes) = dense_node(page_size, average.max(ELEMENT_LEN));
    let needed = count * dense_bytes / dense_count;
    size.next_multiple_of(page_size).saturating_sub(needed) as u64
}

/// The number of elements of `len` bytes in a dense node, and the size of its pages.
pub(crate) fn dense_node(page_size: usize, len: usize) -> (usize, usize) {
    match (page_size - HEADER_LEN) / len {
        per_page @ 5.. => (per_page, page_size),
        _ => {
            let fill = Fill {
                page_size,
                append_percent: 100,
            };
            let piece = Plan::dense(fill).first(0, std::iter::repeat(len));
            (piece.range.len(), piece.size.next_multiple_of(page_size))
        }
    }
}

/// [`estimate`] for a stored node. Reads only its last element header, because elements are stored back to back.
pub(crate) fn of_node(node: &Node<'_>, page_size: usize) -> u64 {
    let last = node.count().saturating_sub(1);
    let size = if node.is_branch() {
        node.branch(last).map(|(key, _)| key.end)
    } else {
        node.leaf(last).map(|entry| entry.value.end)
    };
    size.map_or(0, |size| estimate(page_size, node.count(), size))
}

/// How a commit changes the slack, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlackChange {
    pub(crate) written: u64,
    pub(crate) freed: u64,
    pub(crate) has_deletions: bool,
}

/// The slack of a file, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slack {
    total: u64,
    /// The part that deletions have added since the last repacking.
    pub(crate) from_deletions: u64,
    /// The total and the number of live pages after the last complete repacking.
    irreducible: u64,
    irreducible_pages: u64,
}

impl Slack {
    /// For a file with an unknown history.
    pub(crate) fn new(total: u64) -> Self {
        Self {
            total,
            from_deletions: total,
            ..Self::default()
        }
    }

    pub(crate) fn to_words(self) -> [u64; 4] {
        [
            self.total,
            self.from_deletions,
            self.irreducible,
            self.irreducible_pages,
        ]
    }

    pub(crate) fn from_words(words: [u64; 4]) -> Self {
        let [total, from_deletions, irreducible, irreducible_pages] = words;
        Self {
            total,
            from_deletions,
            irreducible,
            irreducible_pages,
        }
    }

    /// What repacking can be expected to remove. The irreducible part shrinks with the data.
    pub(crate) fn removable(&self, live_pages: u64) -> u64 {
        let per_page = self.irreducible.div_ceil(self.irreducible_pages.max(1));
        let irreducible = self.irreducible.min(per_page.saturating_mul(live_pages));
        self.total.saturating_sub(irreducible)
    }

    pub(crate) fn apply(&mut self, change: SlackChange) {
        let total = self.total.saturating_add(change.written);
        self.total = total.saturating_sub(change.freed);
        self.irreducible = self.irreducible.min(self.total);
    }

    pub(crate) fn mark_irreducible(&mut self, live_pages: u64) {
        (self.irreducible, self.irreducible_pages) = (self.total, live_pages);
        self.from_deletions = 0;
    }
}
