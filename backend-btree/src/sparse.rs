//! An array of any length whose elements are allocated on first use, and read without a lock.
use std::sync::OnceLock;

/// The first segment has this many slots, and each further one twice as many as the previous one.
const FIRST_SLOTS: usize = 8;
const SEGMENTS: usize = usize::BITS as usize;

type Segment<T> = Box<[OnceLock<Box<T>>]>;

pub(crate) struct Sparse<T>([OnceLock<Segment<T>>; SEGMENTS]);

/// The segment and the slot in it.
#[inline]
fn position(index: usize) -> (usize, usize) {
    let shifted = index.saturating_add(FIRST_SLOTS);
    let segment = shifted.ilog2() as usize;
    (segment, shifted - (1 << segment))
}

impl<T> Sparse<T> {
    pub(crate) fn new() -> Self {
        Self(std::array::from_fn(|_| OnceLock::new()))
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> Option<&T> {
        let (segment, slot) = position(index);
        self.0[segment]
            .get()?
            .get(slot)?
            .get()
            .map(|found| &**found)
    }

    /// Allocates two words for each index up to about `index`, so the caller must bound it.
    pub(crate) fn get_or_init(&self, index: usize, init: impl FnOnce() -> Box<T>) -> &T {
        let (segment, slot) = position(index);
        let slots = || (0..1_usize << segment).map(|_| OnceLock::new()).collect();
        self.0[segment].get_or_init(slots)[slot].get_or_init(init)
    }
}
