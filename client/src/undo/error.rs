//! The reasons for which an undo stops.

/// Why an undo stopped.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A request failed.
    #[error(transparent)]
    Client(#[from] crate::error::Error),
    /// A revision was compacted before or during the run.
    #[error("revision {revision} has been compacted")]
    Compacted {
        /// The revision that could not be read.
        revision: i64,
    },
    /// A revision is in the future, or less than 1.
    #[error("revision {revision} does not exist: the cluster is at revision {current}")]
    NoSuchRevision {
        /// The requested revision.
        revision: i64,
        /// The cluster's revision.
        current: i64,
    },
    /// The old state, the end of the incident and the pinned revision are not in that order.
    #[error("revision {later} must not be older than revision {earlier}")]
    RevisionOrder {
        /// The revision that must come first.
        earlier: i64,
        /// The revision that must come second.
        later: i64,
    },
    /// A caller-supplied source failed or is not sorted.
    #[error("failed to read the old state: {0}")]
    Source(String),
    /// The future of an earlier call was dropped.
    #[error("the undo was interrupted; start it again")]
    Interrupted,
    /// The old state is from after the deletion of a Kubernetes namespace began.
    #[error(
        "the namespace was already being deleted at that revision; choose one before \"{key}\" got its deletionTimestamp"
    )]
    NamespaceWasTerminating {
        /// The namespace's key, escaped.
        key: String,
    },
    /// Kubernetes would delete the restored objects with their namespace.
    #[error("namespace {name:?} is still being deleted; wait until it is gone")]
    NamespaceIsTerminating {
        /// The namespace.
        name: String,
    },
    /// The objects can be restored only with [`Options::controllers_stopped`](super::Options::controllers_stopped).
    #[error("the Kubernetes objects cannot be put in a safe order: {0}")]
    NoSafeOrder(String),
}
