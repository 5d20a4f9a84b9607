//! The window of appends that were sent and not yet acknowledged.

use std::collections::VecDeque;

use crate::ids::Index;

/// One append under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Inflight {
    /// Index of the last entry in the message.
    index: Index,
    /// Payload bytes of its entries.
    bytes: u64,
}

/// A sliding window of in-flight appends, limited in messages and bytes.
///
/// The message that crosses the byte limit is still admitted, so an oversized entry can be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inflights {
    /// Oldest first; indexes ascend.
    window: VecDeque<Inflight>,
    /// Sum over `window`.
    bytes: u64,
    limits: InflightLimits,
}

/// The limits of an in-flight window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InflightLimits {
    /// The maximum number of messages.
    pub messages: usize,
    /// The maximum payload in bytes. 0 is unlimited.
    pub bytes: u64,
}

impl Inflights {
    /// An empty window.
    pub fn new(limits: InflightLimits) -> Self {
        // Grown on demand: most windows stay far below their limit.
        Self {
            window: VecDeque::new(),
            bytes: 0,
            limits,
        }
    }

    /// Admits a message. The caller has checked [`Inflights::is_full`]; `index` is not below that of
    /// the message before.
    pub(crate) fn add(&mut self, index: Index, bytes: u64) {
        assert!(!self.is_full(), "a message was sent through a full window");
        self.window.push_back(Inflight { index, bytes });
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Drops everything up to and including `index`: it was acknowledged.
    pub(crate) fn free_to(&mut self, index: Index) {
        while let Some(oldest) = self.window.front()
            && oldest.index <= index
        {
            self.bytes = self.bytes.saturating_sub(oldest.bytes);
            self.window.pop_front();
        }
    }

    /// Drops everything.
    pub(crate) fn clear(&mut self) {
        self.window.clear();
        self.bytes = 0;
    }

    /// Whether no further message may be sent.
    pub fn is_full(&self) -> bool {
        self.window.len() >= self.limits.messages
            || (self.limits.bytes != 0 && self.bytes >= self.limits.bytes)
    }

    /// The number of in-flight messages.
    pub fn count(&self) -> usize {
        self.window.len()
    }
}

#[cfg(test)]
mod tests;
