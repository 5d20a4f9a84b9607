//! Finding a key: down a tree, and on a page.
//!
//! Called by lookups and scans on their way down. Revisions are numbers that grow: between two
//! separators their keys are nearly evenly spread. So the first place looked at is the one where a key
//! would stand if they were; on a page of revisions that is the right one or its neighbour, and instead
//! of half a dozen places of a page that is in no cache one or two are touched. From a wrong guess the
//! search goes on in doubling steps and then by halves: keys that are not spread evenly cost a few
//! comparisons more than without the guess.
//!
//! # Invariants
//! 1. Guesses choose where to look, comparisons alone decide: what is found does not depend on them.
//! 2. A child pointer is verified before it is followed.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use std::cmp::Ordering;

use varve_backend::{Result, cached};

use crate::page::{LeafEntry, MAX_DEPTH, Node, Pages, SHARES};

#[cfg(test)]
mod tests;

/// With fewer elements there is nothing to guess. Two are worth it: if their values are large, each look
/// is at a page of its own.
const GUESS_FROM: usize = 2;

/// How many pages are waited for together.
const AT_ONCE: usize = 32;

/// The part of a page before its keys, in parts of [`SHARES`].
const ELEMENTS_SHARE: usize = SHARES / 16;

/// A key with its first eight bytes as a number that sorts like them.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'k> {
    key: &'k [u8],
    head: u64,
}

impl<'k> Wanted<'k> {
    pub(crate) fn new(key: &'k [u8]) -> Self {
        let head = head(key);
        Self { key, head }
    }

    /// How `found` compares with the key.
    #[inline]
    fn compare(&self, found: &[u8]) -> Ordering {
        match (found.split_first_chunk(), self.key.split_at_checked(8)) {
            (Some((first, rest)), Some((_, mine))) => u64::from_be_bytes(*first)
                .cmp(&self.head)
                .then_with(|| compare_words(rest, mine)),
            _ => found.cmp(self.key),
        }
    }
}

/// Like `cmp`, without a call to `memcmp` for keys as short as revisions.
#[inline]
fn compare_words(a: &[u8], b: &[u8]) -> Ordering {
    match (a.split_first_chunk(), b.split_first_chunk()) {
        (Some((x, [a_last])), Some((y, [b_last]))) => {
            (u64::from_be_bytes(*x), a_last).cmp(&(u64::from_be_bytes(*y), b_last))
        }
        _ => a.cmp(b),
    }
}

/// The first eight bytes of a key as a number, filled up with zeros.
fn head(key: &[u8]) -> u64 {
    if let Some(first) = key.first_chunk() {
        return u64::from_be_bytes(*first);
    }
    let mut bytes = [0; 8];
    bytes.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    u64::from_be_bytes(bytes)
}

/// What the pages above say of the keys of a page: heads of the separators on both sides.
#[derive(Clone, Copy, Default)]
pub(crate) struct Between {
    low: Option<u64>,
    high: Option<u64>,
    /// The leading bytes that the separators share, and that the heads leave out.
    skip: usize,
}

impl Between {
    fn of(low: &[u8], high: &[u8]) -> Self {
        // The revisions of one transaction differ only after their first eight bytes.
        let skip = if head(low) == head(high) {
            let shared = low.iter().zip(high).take_while(|(a, b)| a == b).count();
            shared.min(low.len().saturating_sub(8))
        } else {
            0
        };
        let head = |key: &[u8]| Some(head(key.get(skip..).unwrap_or_default()));
        Self {
            low: head(low),
            high: head(high),
            skip,
        }
    }

    fn head(&self, key: &[u8]) -> u64 {
        head(key.get(self.skip..).unwrap_or_default())
    }

    /// Where `wanted` would be among `intervals` equal ones.
    fn place(&self, wanted: &Wanted<'_>, intervals: usize) -> Option<usize> {
        Some(place(
            self.head(wanted.key),
            self.low?,
            self.high?,
            intervals,
        ))
    }

    /// Where in its page a key is expected, in parts of [`SHARES`].
    pub(crate) fn share(&self, wanted: &Wanted<'_>) -> usize {
        // Elements take a sixteenth of a page whose pairs have 256 bytes.
        ELEMENTS_SHARE + self.place(wanted, SHARES - ELEMENTS_SHARE).unwrap_or(0)
    }
}

/// Where a number would stand among `intervals` equal ones from `low` to `high`.
fn place(wanted: u64, low: u64, high: u64, intervals: usize) -> usize {
    let (span, off) = (high.saturating_sub(low), wanted.saturating_sub(low));
    if off >= span {
        return intervals;
    }
    let intervals = u64::try_from(intervals).unwrap_or(0);
    // `intervals` has at most 16 bits: with that much room above `span` the product fits.
    let shift = 16u32.saturating_sub(span.leading_zeros());
    let at = (off >> shift).saturating_mul(intervals) / (span >> shift).max(1);
    usize::try_from(at).unwrap_or(0)
}

impl Pages {
    /// The leaf that may hold `key` and the key's place in it.
    pub(crate) fn find<'a>(
        &'a self,
        root: Node<'a>,
        key: &[u8],
    ) -> Result<(Node<'a>, std::result::Result<usize, usize>)> {
        self.find_from(root, &Wanted::new(key), Between::default())
    }

    /// The same from a page on the way down, with what the pages above say of its keys.
    fn find_from<'a>(
        &'a self,
        mut node: Node<'a>,
        wanted: &Wanted<'_>,
        mut between: Between,
    ) -> Result<(Node<'a>, std::result::Result<usize, usize>)> {
        for _ in 0..MAX_DEPTH {
            if !node.is_branch() {
                let place = node.search_between(wanted, &between)?;
                return Ok((node, place));
            }
            let (index, child) = self.pick_child(&node, wanted, &mut between)?;
            self.preload_checksums(child);
            node.verify_element(index)?;
            node = self.node_for_one_key(child)?;
        }
        Err(node.corrupt(0, "tree depth", format!("at most {MAX_DEPTH}"), "more"))
    }

    /// The index and unverified page number of the child that covers a key. The page is prefetched.
    fn pick_child(
        &self,
        node: &Node<'_>,
        wanted: &Wanted<'_>,
        between: &mut Between,
    ) -> Result<(usize, u64)> {
        let child = node.child_between(wanted, between)?;
        let (_, id) = node.branch(child)?;
        self.ask(id, between.share(wanted));
        Ok((child, id))
    }

    /// Calls `found` with the number that `keys` gives each existing key, its leaf, its index there and its verified element.
    ///
    /// The pages of a large store are in no CPU cache. The search therefore goes down level by level, and waits for
    /// many pages together.
    pub(crate) fn find_each<'a>(
        &'a self,
        root: &Node<'a>,
        mut keys: Vec<(usize, Wanted<'_>)>,
        mut found: impl FnMut(usize, &Node<'a>, usize, LeafEntry),
    ) -> Result<()> {
        // Keys that were written together usually ascend already, so the second sort has little to do.
        keys.sort_unstable_by_key(|(at, wanted)| {
            u128::from(wanted.head) << 64 | u128::try_from(*at).unwrap_or(0)
        });
        keys.sort_by(|(_, a), (_, b)| b.compare(a.key));
        let mut below = Vec::new();
        self.search_node(root, &keys, Between::default(), &mut below, &mut found, 0)?;
        self.search_pages(&mut below, &mut found, 1)
    }

    /// Searches and drains pages that were prefetched.
    fn search_pages<'a>(
        &'a self,
        ways: &mut Vec<Way<'_, '_>>,
        found: &mut impl FnMut(usize, &Node<'a>, usize, LeafEntry),
        depth: usize,
    ) -> Result<()> {
        if ways.is_empty() {
            return Ok(());
        }
        if ways.len() > 1 {
            self.load(ways.iter().map(|way| way.page));
        }
        for way in &*ways {
            self.preload_checksums(way.page);
        }
        // For a range, whole nodes take fewer requests, and later keys probably need them.
        // A search of cached pages must not depend on those that it skips.
        let is_lazy = matches!(&ways[..], [way] if way.keys.len() == 1) || !cached::may_block();
        let mut below = Vec::new();
        for way in ways.drain(..) {
            let node = if is_lazy {
                self.node_for_one_key(way.page)?
            } else {
                self.node(way.page)?
            };
            self.search_node(&node, way.keys, way.between, &mut below, found, depth)?;
        }
        self.search_pages(&mut below, found, depth + 1)
    }

    /// Finds the keys in a leaf, or adds the children of a branch that cover them to `below`.
    fn search_node<'a, 's, 'k>(
        &'a self,
        node: &Node<'a>,
        mut keys: &'s [(usize, Wanted<'k>)],
        between: Between,
        below: &mut Vec<Way<'s, 'k>>,
        found: &mut impl FnMut(usize, &Node<'a>, usize, LeafEntry),
        depth: usize,
    ) -> Result<()> {
        if !node.is_branch() {
            return node.find_elements(keys, &between, found);
        }
        if depth >= MAX_DEPTH {
            return Err(node.corrupt(0, "tree depth", format!("at most {MAX_DEPTH}"), "more"));
        }
        below.reserve(keys.len().min(AT_ONCE));
        while let [(_, first), rest @ ..] = keys {
            let mut between = between;
            let (index, page) = self.pick_child(node, first, &mut between)?;
            node.verify_element(index)?;
            let mut count = keys.len();
            if index + 1 < node.count() {
                let end = node.key(index + 1)?;
                count = 1 + count_while(rest, |(_, wanted)| wanted.compare(end).is_gt());
            }
            let covered;
            (covered, keys) = keys.split_at(count);
            below.push(Way {
                page,
                between,
                keys: covered,
            });
            if below.len() == AT_ONCE {
                self.search_pages(below, found, depth + 1)?;
            }
        }
        Ok(())
    }

    /// The root node of a bucket in the bucket of buckets that starts at `root`.
    pub(crate) fn bucket(&self, root: u64, name: &[u8]) -> Result<Option<Node<'_>>> {
        let (leaf, place) = self.find(self.node(root)?, name)?;
        let Ok(index) = place else { return Ok(None) };
        let entry = leaf.leaf(index)?;
        if !entry.is_bucket() {
            return Ok(None);
        }
        leaf.bucket_root(&entry).map(Some)
    }
}

/// A page, and the ascending keys that it covers.
struct Way<'s, 'k> {
    page: u64,
    between: Between,
    keys: &'s [(usize, Wanted<'k>)],
}

/// Like `partition_point`, but quick if the result is 0, as it is for scattered keys.
fn count_while<T>(items: &[T], test: impl Fn(&T) -> bool) -> usize {
    match items {
        [first, rest @ ..] if test(first) => 1 + rest.partition_point(test),
        _ => 0,
    }
}

impl Node<'_> {
    /// Calls `found` for those of the ascending keys that this leaf has.
    fn find_elements(
        &self,
        keys: &[(usize, Wanted<'_>)],
        between: &Between,
        found: &mut impl FnMut(usize, &Self, usize, LeafEntry),
    ) -> Result<()> {
        let (mut next, mut verified) = (None, 0..0);
        for (at, wanted) in keys {
            let index = match next.filter(|next| *next < self.count()) {
                Some(next) if wanted.compare(self.key(next)?).is_eq() => next,
                _ => match self.search_between(wanted, between)? {
                    Ok(index) => index,
                    Err(_) => continue,
                },
            };
            let entry = self.leaf(index)?;
            if !verified.contains(&index) {
                self.load(&entry.value)?;
                self.verify_element(index)?;
                verified = index..self.group_end(index);
            }
            found(*at, self, index, entry);
            next = Some(index + 1);
        }
        Ok(())
    }

    /// Place of a key among this node's keys.
    pub(crate) fn search(&self, key: &[u8]) -> Result<std::result::Result<usize, usize>> {
        self.halve(&Wanted::new(key), 0, self.count())
    }

    /// The same for a key that does not stand among the first `low`. Keys that are looked for in their
    /// order often stand next to each other: `low` is looked at first.
    pub(crate) fn search_from(
        &self,
        key: &[u8],
        low: usize,
    ) -> Result<std::result::Result<usize, usize>> {
        let wanted = Wanted::new(key);
        if low >= self.count() {
            return Ok(Err(low));
        }
        match wanted.compare(self.key(low)?) {
            Ordering::Equal => Ok(Ok(low)),
            Ordering::Greater => Ok(Err(low)),
            Ordering::Less => self.halve(&wanted, low + 1, self.count()),
        }
    }

    /// The same with what is known of the keys of this node.
    pub(crate) fn search_between(
        &self,
        wanted: &Wanted<'_>,
        between: &Between,
    ) -> Result<std::result::Result<usize, usize>> {
        let count = self.count();
        if count < GUESS_FROM {
            return self.halve(wanted, 0, count);
        }
        let guess = match between.place(wanted, count) {
            Some(guess) => Some(guess),
            None => Between::of(self.key(0)?, self.key(count - 1)?).place(wanted, count - 1),
        };
        self.gallop(wanted, guess.unwrap_or(0).min(count - 1))
    }

    /// Looks at `guess` and then, in doubling steps, where the key must be from there.
    fn gallop(
        &self,
        wanted: &Wanted<'_>,
        guess: usize,
    ) -> Result<std::result::Result<usize, usize>> {
        let (mut low, mut high, mut step) = (0, self.count(), 1);
        self.ask_pair(guess);
        match wanted.compare(self.key(guess)?) {
            Ordering::Equal => return Ok(Ok(guess)),
            Ordering::Less => {
                low = guess + 1;
                while low + step <= high {
                    let probe = low + step - 1;
                    match wanted.compare(self.key(probe)?) {
                        Ordering::Equal => return Ok(Ok(probe)),
                        Ordering::Less => low = probe + 1,
                        Ordering::Greater => {
                            high = probe;
                            break;
                        }
                    }
                    step *= 2;
                }
            }
            Ordering::Greater => {
                high = guess;
                while low + step <= high {
                    let probe = high - step;
                    match wanted.compare(self.key(probe)?) {
                        Ordering::Equal => return Ok(Ok(probe)),
                        Ordering::Greater => high = probe,
                        Ordering::Less => {
                            low = probe + 1;
                            break;
                        }
                    }
                    step *= 2;
                }
            }
        }
        self.halve(wanted, low, high)
    }

    fn halve(
        &self,
        wanted: &Wanted<'_>,
        mut low: usize,
        mut high: usize,
    ) -> Result<std::result::Result<usize, usize>> {
        while low < high {
            let middle = low.midpoint(high);
            match wanted.compare(self.key(middle)?) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(Ok(middle)),
            }
        }
        Ok(Err(low))
    }

    /// The child that covers a key: the last one whose separator is not greater. `between` is narrowed
    /// to the separators around it.
    pub(crate) fn child_between(
        &self,
        wanted: &Wanted<'_>,
        between: &mut Between,
    ) -> Result<usize> {
        let child = match self.search_between(wanted, between)? {
            Ok(index) => index,
            Err(index) => index.saturating_sub(1),
        };
        if child + 1 < self.count() {
            *between = Between::of(self.key(child)?, self.key(child + 1)?);
        } else {
            between.low = Some(between.head(self.key(child)?));
        }
        Ok(child)
    }

    /// [`child_between`](Self::child_between) for those who go no further down.
    pub(crate) fn child_for(&self, key: &[u8]) -> Result<usize> {
        self.child_between(&Wanted::new(key), &mut Between::default())
    }
}
