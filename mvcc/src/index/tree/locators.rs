//! The row locators of a leaf's entries, allocated by the first read that uses one.
//!
//! Copies of a leaf share them. A locator that ends up with another entry only costs that entry one search.

use std::sync::{Arc, OnceLock};

use smallvec::SmallVec;
use varve_backend::Locator;

use super::MAX_ENTRIES;

type Shared = Arc<[Locator; MAX_ENTRIES]>;

static UNUSED: Locator = Locator::new();

#[derive(Clone, Debug, Default)]
pub(super) struct Locators(OnceLock<Shared>);

/// The locator of one entry, which may not be allocated yet.
#[derive(Clone, Copy)]
pub(crate) struct LazyLocator<'t>(&'t Locators, usize);

impl Locators {
    /// Their memory, once they are allocated.
    pub(super) const BYTES: usize = size_of::<[Locator; MAX_ENTRIES]>();

    #[inline]
    fn shared(&self) -> &Shared {
        let unknown = || Arc::new([const { Locator::new() }; MAX_ENTRIES]);
        self.0.get_or_init(unknown)
    }

    pub(super) fn at(&self, i: usize) -> LazyLocator<'_> {
        LazyLocator(self, i)
    }

    /// Follows the insertion of entry `i`. Older copies of the leaf lose the locators that move.
    pub(super) fn insert(&self, i: usize) {
        if let Some(locators) = self.0.get() {
            for to in (i + 1..MAX_ENTRIES).rev() {
                locators[to].set(locators[to - 1].get());
            }
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.0.get().map_or(0, |_| Self::BYTES)
    }
}

impl<'t> LazyLocator<'t> {
    /// Allocates nothing unless the engine uses locators.
    #[inline]
    pub(crate) fn get(self, is_used: bool) -> &'t Locator {
        if !is_used {
            return &UNUSED;
        }
        &self.0.shared()[self.1 % MAX_ENTRIES]
    }
}

/// The locators of a walk's entries, which can outlive their leaves.
#[derive(Default)]
pub(crate) struct LocatorSet(SmallVec<[Shared; 2]>);

impl LocatorSet {
    /// Returns the number for [`get`](Self::get).
    #[inline]
    pub(crate) fn add(&mut self, LazyLocator(locators, i): LazyLocator<'_>) -> usize {
        let shared = locators.shared();
        if self.0.last().is_none_or(|last| !Arc::ptr_eq(last, shared)) {
            self.0.push(Arc::clone(shared));
        }
        (self.0.len() - 1) * MAX_ENTRIES + i % MAX_ENTRIES
    }

    /// An empty set has a placeholder for every number, for engines that use no locators.
    #[inline]
    pub(crate) fn get(&self, number: usize) -> &Locator {
        let leaf = self.0.get(number / MAX_ENTRIES);
        leaf.map_or(&UNUSED, |leaf| &leaf[number % MAX_ENTRIES])
    }
}
