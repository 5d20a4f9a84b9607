//! Finds the watchers of a key: single keys are in a map, ranges in [`Intervals`].
//!
//! Holds the synced watchers, and those that a catch-up step serves.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::intervals::{End, Intervals, Visitor, remove_member};
use crate::range::Keys;

/// The keys of one watcher.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Key(Bytes),
    Range(Bytes, End),
}

impl Target {
    /// The keys named by a request; `None` when there can be none.
    ///
    /// They are copied: a slice of the request would keep its connection's whole read buffer alive.
    pub(super) fn of(key: &[u8], end: &[u8]) -> Option<Self> {
        match end {
            [] => Some(Self::Key(Bytes::copy_from_slice(key))),
            [0] => Some(Self::Range(Bytes::copy_from_slice(key), End::Open)),
            _ if end <= key => None,
            _ => {
                let mut start = Bytes::from([key, end].concat());
                let end = start.split_off(key.len());
                Some(Self::Range(start, End::Before(end)))
            }
        }
    }
}

/// Members by the keys they want.
#[derive(Debug)]
pub(super) struct Matcher<M> {
    keys: BTreeMap<Bytes, Vec<M>>,
    ranges: Intervals<M>,
}

impl<M> Matcher<M> {
    pub(super) fn new() -> Self {
        Self {
            keys: BTreeMap::new(),
            ranges: Intervals::new(),
        }
    }

    /// Adds a member, and returns its position among the members of the same target.
    pub(super) fn insert(&mut self, target: &Target, member: M) -> usize {
        match target {
            Target::Key(key) => {
                let members = self.keys.entry(key.clone());
                let members = members.or_insert_with(|| Vec::with_capacity(1));
                members.push(member);
                members.len() - 1
            }
            Target::Range(start, end) => self.ranges.insert(start, end, member),
        }
    }

    /// Removes the member at `position`, and calls `moved` with the member that takes that position, if any.
    pub(super) fn remove(&mut self, target: &Target, position: usize, moved: &mut dyn FnMut(&M)) {
        match target {
            Target::Range(start, end) => self.ranges.remove(start, end, position, moved),
            Target::Key(key) => {
                let Some(members) = self.keys.get_mut(key) else {
                    return;
                };
                remove_member(members, position, moved);
                if members.is_empty() {
                    self.keys.remove(key);
                }
            }
        }
    }

    /// Calls `f` with the members of each target that overlaps `keys`, until it breaks.
    pub(super) fn overlapping<'a>(
        &'a self,
        keys: &Keys<'_>,
        f: &mut Visitor<'a, '_, M>,
    ) -> ControlFlow<()> {
        match keys {
            Keys::One(key) => {
                if let Some(members) = self.keys.get(*key) {
                    f(members)?;
                }
                self.ranges.overlapping(key, Bound::Included(key), f)
            }
            Keys::Range(bounds) if bounds.end.is_some_and(|end| end <= bounds.start) => {
                ControlFlow::Continue(())
            }
            Keys::Range(bounds) => {
                let end = bounds.end.map_or(Bound::Unbounded, Bound::Excluded);
                let range = (Bound::Included(bounds.start), end);
                for (_, members) in self.keys.range::<[u8], _>(range) {
                    f(members)?;
                }
                self.ranges.overlapping(bounds.start, end, f)
            }
        }
    }

    /// Calls `f` with every member that overlaps `keys`.
    pub(super) fn each<'a>(&'a self, keys: &Keys<'_>, mut f: impl FnMut(&'a M)) {
        let flow = self.overlapping(keys, &mut |members| {
            members.iter().for_each(&mut f);
            ControlFlow::Continue(())
        });
        debug_assert!(flow.is_continue());
    }
}
