//! Mistakes to be switched on, one at a time, so that it can be seen that tests and the simulator find them.
//!
//! They exist with feature `seeded-bugs` only. Without it [`Seeded`] is empty, and every question below is answered
//! by a constant.

/// A deliberate bug that the tests must detect.
#[cfg(feature = "seeded-bugs")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeededBug {
    /// A file is deleted before its removal from the manifest is durable.
    RemovedEarly,
    /// Records are marked as deleted in the manifest before the commit that deletes them is durable.
    DeadEarly,
    /// Keys that are deleted or overwritten during a file's rewrite reappear in the new file.
    RevivedByRewrite,
}

/// Selects at most one deliberate bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seeded {
    #[cfg(feature = "seeded-bugs")]
    bug: Option<SeededBug>,
}

#[cfg(feature = "seeded-bugs")]
impl Seeded {
    /// Enables `bug`.
    pub const fn one(bug: SeededBug) -> Self {
        Self { bug: Some(bug) }
    }

    pub(crate) fn removes_early(self) -> bool {
        self.bug == Some(SeededBug::RemovedEarly)
    }

    pub(crate) fn marks_early(self) -> bool {
        self.bug == Some(SeededBug::DeadEarly)
    }

    pub(crate) fn revives(self) -> bool {
        self.bug == Some(SeededBug::RevivedByRewrite)
    }
}

#[cfg(not(feature = "seeded-bugs"))]
#[expect(
    clippy::unused_self,
    reason = "the same questions as with the feature, answered by constants"
)]
impl Seeded {
    pub(crate) const fn removes_early(self) -> bool {
        false
    }

    pub(crate) const fn revives(self) -> bool {
        false
    }
}
