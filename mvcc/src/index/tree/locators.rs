//! The row locators of a leaf's entries, allocated by the first read that uses one.
//!
//! Copies of a leaf share them. A locator that ends up with another entry only costs that entry one search.

use std::sync::{Arc, OnceLock};

use varve_backend::Locator;

use super::MAX_ENTRIES;

#[derive(Clone, Debug, Default)]
pub(super) struct Locators(OnceLock<Arc<[Locator; MAX_ENTRIES]>>);

/// The locator of one entry, which may not be allocated yet.
#[derive(Clone, Copy)]
pub(crate) struct LazyLocator<'t>(&'t Locators, usize);

impl Locators {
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
        self.0.get().map_or(0, |locators| size_of_val(&**locators))
    }
}

impl<'t> LazyLocator<'t> {
    /// Allocates nothing unless the engine uses locators.
    #[inline]
    pub(crate) fn get(self, is_used: bool) -> &'t Locator {
        static UNUSED: Locator = Locator::new();
        if !is_used {
            return &UNUSED;
        }
        let Self(Locators(locators), i) = self;
        &locators.get_or_init(|| Arc::new([const { Locator::new() }; MAX_ENTRIES]))[i % MAX_ENTRIES]
    }
}
