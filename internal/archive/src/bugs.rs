//! Deliberate bugs that prove the simulator's checkers. Without the `seeded-bugs` feature, none can be enabled.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    not(feature = "seeded-bugs"),
    expect(unreachable_pub, reason = "exported only with the feature")
)]
pub enum SeededBug {
    /// Members restored to different points get the same cluster ID.
    ClusterIdIgnoresPoint,
    /// A member claims to be up to date without asking a quorum.
    UnconfirmedHeartbeat,
    /// Entries with equal indexes are assumed to be equal, which splices a rolled-back directory's histories.
    IndexIdentifiesEntry,
}

#[cfg(feature = "seeded-bugs")]
thread_local! {
    static ENABLED: std::cell::Cell<Option<SeededBug>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "seeded-bugs")]
impl SeededBug {
    /// Runs `work` with this bug enabled on the current thread.
    pub fn enabled_during<T>(self, work: impl FnOnce() -> T) -> T {
        ENABLED.set(Some(self));
        let result = work();
        ENABLED.set(None);
        result
    }

    pub(crate) fn is_enabled(self) -> bool {
        ENABLED.get() == Some(self)
    }
}

#[cfg(not(feature = "seeded-bugs"))]
impl SeededBug {
    #[expect(clippy::unused_self, reason = "same signature as with the feature")]
    pub(crate) fn is_enabled(self) -> bool {
        false
    }
}
