//! Compares the latency of local WAL writes with that of the quorum.
//!
//! A write is slow only if the other members committed its entries much sooner. If all disks are slow, none is.
use std::collections::VecDeque;
use std::time::Duration;

use varve_proto::raftpb::{Entry, Message};

/// Faster writes are never considered slow.
const MIN_SLOW: Duration = Duration::from_millis(50);
/// Queueing alone makes equal disks differ by a factor of two.
const SLOW_FACTOR: u32 = 4;

/// Appends that were handed to the WAL thread together.
#[derive(Debug)]
struct Write {
    began: Duration,
    appends: usize,
    bytes: usize,
    /// `None` without entries.
    last_index: Option<u64>,
    commit_latency: Option<Duration>,
}

impl Write {
    fn is_slow(&self, now: Duration) -> bool {
        let age = now.saturating_sub(self.began);
        self.commit_latency
            .is_some_and(|quorum| age > MIN_SLOW && age > quorum * SLOW_FACTOR)
    }
}

/// The WAL writes in flight.
#[derive(Debug, Default)]
pub(super) struct StallWatch {
    /// Oldest first.
    writes: VecDeque<Write>,
    /// The number of leading `writes` that no longer wait for a commit.
    committed: usize,
    bytes: usize,
    /// Ticks that found a slow write, since the last write that was not slow.
    slow_ticks: u64,
}

impl StallWatch {
    pub(super) fn handed(&mut self, now: Duration, appends: &[Message]) {
        let entries = || appends.iter().flat_map(|append| &append.entries);
        let messages: usize = appends
            .iter()
            .map(|append| 1 + append.responses.len())
            .sum();
        let bytes = messages * size_of::<Message>()
            + entries()
                .map(|entry| {
                    2 * size_of::<Entry>() + entry.data.as_ref().map_or(0, bytes::Bytes::len)
                })
                .sum::<usize>();
        self.bytes += bytes;
        self.writes.push_back(Write {
            began: now,
            appends: appends.len(),
            bytes,
            last_index: entries().next_back().map(|entry| entry.index),
            commit_latency: None,
        });
    }

    pub(super) fn committed(&mut self, now: Duration, index: u64) {
        while let Some(write) = self.writes.get_mut(self.committed)
            && write.last_index.is_none_or(|last| last <= index)
        {
            write.commit_latency = write.last_index.map(|_| now.saturating_sub(write.began));
            self.committed += 1;
        }
    }

    /// The oldest `appends` are durable.
    pub(super) fn synced(&mut self, now: Duration, mut appends: usize) {
        if self
            .oldest_with_entries()
            .is_some_and(|write| !write.is_slow(now))
        {
            self.slow_ticks = 0;
        }
        while let Some(write) = self.writes.front_mut() {
            if write.appends > appends {
                write.appends -= appends;
                return;
            }
            appends -= write.appends;
            self.bytes -= write.bytes;
            self.committed = self.committed.saturating_sub(1);
            self.writes.pop_front();
        }
    }

    fn oldest_with_entries(&self) -> Option<&Write> {
        self.writes.iter().find(|write| write.last_index.is_some())
    }

    /// Returns whether a slow write is in flight. Counting ticks keeps a paused process from blaming its disk.
    pub(super) fn tick(&mut self, now: Duration) -> bool {
        let is_slow = self
            .oldest_with_entries()
            .is_some_and(|write| write.is_slow(now));
        self.slow_ticks += u64::from(is_slow);
        is_slow
    }

    pub(super) fn slow_ticks(&self) -> u64 {
        self.slow_ticks
    }

    /// The age of the oldest write in flight.
    pub(super) fn age(&self, now: Duration) -> Option<Duration> {
        self.writes
            .front()
            .map(|write| now.saturating_sub(write.began))
    }

    /// The approximate memory held by the writes in flight.
    pub(super) fn unsynced_bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests;
