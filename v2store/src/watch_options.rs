//! The options of a watch.

/// Selects the events of a watch. The default is the next change to the path itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchOptions {
    /// Whether to also watch the path's descendants, except hidden ones.
    pub recursive: bool,
    /// Whether to continue after the first event.
    pub stream: bool,
    /// The first index to report (`waitIndex`), or 0 to start with the next write.
    pub since: u64,
}
