//! A deliberate bug, which proves that the simulator's checks work.

#[cfg(feature = "seeded-bugs")]
thread_local! {
    /// Makes this thread's compactions remove previous values that queued events still need.
    pub static COMPACTS_BEFORE_DELIVERY: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

pub(crate) fn compacts_before_delivery() -> bool {
    #[cfg(feature = "seeded-bugs")]
    return COMPACTS_BEFORE_DELIVERY.get();
    #[cfg(not(feature = "seeded-bugs"))]
    false
}
