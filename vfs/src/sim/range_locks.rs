//! The locks on byte ranges of one simulated file.
use std::io;
use std::ops::Range;

use crate::fs::RangeLock;

/// Each with its handle.
#[derive(Debug, Default)]
pub(super) struct RangeLocks(Vec<(u64, Range<u64>, RangeLock)>);

impl RangeLocks {
    pub(super) fn find(
        &self,
        handle: u64,
        bytes: &Range<u64>,
        lock: RangeLock,
    ) -> Option<Range<u64>> {
        let conflict = self.0.iter().find(|(owner, range, held)| {
            *owner != handle
                && range.start.max(bytes.start) < range.end.min(bytes.end)
                && [*held, lock].contains(&RangeLock::Exclusive)
        });
        conflict.map(|(_, range, _)| range.clone())
    }

    pub(super) fn set(
        &mut self,
        handle: u64,
        bytes: Range<u64>,
        lock: RangeLock,
    ) -> io::Result<()> {
        let is_lock = lock != RangeLock::Unlocked;
        if is_lock && self.find(handle, &bytes, lock).is_some() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.unlock(handle, &bytes);
        self.0.extend(is_lock.then_some((handle, bytes, lock)));
        Ok(())
    }

    pub(super) fn unlock(&mut self, handle: u64, bytes: &Range<u64>) {
        let own: Vec<_> = self.0.extract_if(.., |lock| lock.0 == handle).collect();
        for (_, Range { start, end }, lock) in own {
            let rest = [start..end.min(bytes.start), start.max(bytes.end)..end];
            let rest = rest.into_iter().filter(|range| !range.is_empty());
            self.0.extend(rest.map(|range| (handle, range, lock)));
        }
    }
}
