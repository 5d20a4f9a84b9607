//! A caller's memory of where an engine last found a row.
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Lets [`Snapshot::visit_located`](crate::Snapshot::visit_located) read a row without searching for it.
///
/// The caller keeps one per key, and the engine fills it. It is only a hint: it may be empty or outdated, belong to another
/// key, or mix the words of concurrent updates. The engine must detect all of these.
#[derive(Debug, Default)]
pub struct Locator([AtomicU32; 3]);

impl Locator {
    /// An empty locator, whose words are zero.
    pub const fn new() -> Self {
        Self([const { AtomicU32::new(0) }; 3])
    }

    /// A placeholder for a caller that keeps no locator. It stays empty.
    #[inline]
    pub fn unused() -> &'static Self {
        static UNUSED: Locator = Locator::new();
        &UNUSED
    }

    /// Whether it is worth filling. [`set`](Self::set) leaves the [placeholder](Self::unused) empty.
    #[inline]
    pub fn is_used(&self) -> bool {
        !std::ptr::eq(self, Self::unused())
    }

    /// The words, whose meaning is up to the engine.
    #[inline]
    pub fn get(&self) -> [u32; 3] {
        self.0.each_ref().map(|word| word.load(Relaxed))
    }

    /// Replaces the words, one at a time.
    #[inline]
    pub fn set(&self, words: [u32; 3]) {
        if !self.is_used() {
            return;
        }
        for (word, value) in self.0.iter().zip(words) {
            word.store(value, Relaxed);
        }
    }
}
