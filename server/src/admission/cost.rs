//! Estimates what a request will cost, from its size and from the key index. The unit is roughly a nanosecond.
use std::cell::LazyCell;
use std::ops::Deref;

use varve_machine::apply::txn::{FlatTxn, Op};
use varve_mvcc::store::{ReadView, Store};
use varve_proto::etcdserverpb::compare::CompareTarget;
use varve_proto::etcdserverpb::range_request::SortTarget;
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, RangeRequest};

/// The capacity of the express lane for writes: 32 puts of 20 KB, or 1,200 small ones.
pub(super) const EXPRESS_WRITES: u64 = 8_000_000;
/// A read that costs this much or more occupies one core's share of the read gate.
pub(crate) const READ_SLOT: u64 = 1_000_000;

const REQUEST: u64 = 2_000;
/// A written byte is replicated, and stored twice by each member.
pub(super) const WRITTEN_BYTE: u64 = 12;
const WRITTEN_KEY: u64 = 1_500;
const READ_BYTE: u64 = 1;
const READ_KEY: u64 = 300;
/// A key that is visited in the index without loading its row.
const SCANNED_KEY: u64 = 10;
/// About what one key adds to a response without values.
const KEY_ONLY_BYTES: u64 = 64;
/// One event is queued for one watcher and sent to it.
const NOTIFICATION: u64 = 1_000;
/// A transaction that names no more keys than Kubernetes' does is not charged for the size of their values.
const UNMEASURED_KEYS: u64 = 3;
/// The least that a range at a past revision is charged for, because it also visits keys that were deleted since.
const PAST_RANGE_KEYS: u64 = 1000;

/// The work that a request causes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    pub(crate) written_bytes: u64,
    pub(crate) written_keys: u64,
    pub(crate) read_bytes: u64,
    pub(crate) read_keys: u64,
    pub(crate) scanned_keys: u64,
    /// The watchers on this member that a write notifies, counted once per operation.
    pub(crate) notifications: u64,
}

impl Demand {
    /// A proposal of this size that changes one key.
    pub(crate) fn write(bytes: usize) -> Self {
        Self {
            written_bytes: bytes as u64,
            written_keys: 1,
            ..Self::default()
        }
    }

    pub(crate) fn read(keys: u64, bytes: u64) -> Self {
        Self {
            read_keys: keys,
            read_bytes: bytes,
            ..Self::default()
        }
    }

    pub(crate) fn range(view: &ReadView, request: &RangeRequest) -> Self {
        let mut demand = Self::default();
        demand.add_range(&view, request);
        demand
    }

    pub(crate) fn delete(store: &Store, request: &DeleteRangeRequest, bytes: usize) -> Self {
        let mut demand = Self {
            written_bytes: bytes as u64,
            ..Self::default()
        };
        demand.add_delete(&LazyCell::new(|| store.read()), request);
        demand
    }

    /// Counts both branches, because the comparisons have not run yet. `bytes` is the size of the proposal, if any.
    pub(crate) fn txn(store: &Store, txn: &FlatTxn, bytes: usize) -> Self {
        // Most transactions name only single keys and need no view.
        let view = LazyCell::new(|| store.read());
        let mut demand = Self {
            written_bytes: bytes as u64,
            ..Self::default()
        };
        for compare in txn.levels().iter().flat_map(|level| &level.compare) {
            demand.add_compare(&view, compare);
        }
        let compares = txn.levels().iter().flat_map(|level| &level.compare);
        if demand.read_keys + txn.all_operations().count() as u64 > UNMEASURED_KEYS {
            let gets = txn.all_operations().filter_map(|op| match op {
                Op::Range(range) if range.range_end.is_empty() => Some(&range.key),
                _ => None,
            });
            let keys = compares
                .filter(|compare| compare.range_end.is_empty())
                .map(|compare| &compare.key);
            demand.read_bytes += keys
                .chain(gets)
                .map(|key| view.range_size(key, &[]).bytes)
                .sum::<u64>();
        }
        for op in txn.all_operations() {
            match op {
                Op::Range(range) => demand.add_range(&view, range),
                Op::DeleteRange(delete) => demand.add_delete(&view, delete),
                Op::Put(_) => demand.written_keys += 1,
                Op::Txn(_) | Op::Nothing => {}
            }
        }
        demand
    }

    fn add_compare(&mut self, view: &impl Deref<Target = ReadView>, compare: &Compare) {
        if compare.range_end.is_empty() {
            self.read_keys += 1;
            return;
        }
        let size = view.range_size(&compare.key, &compare.range_end);
        match compare.target() {
            CompareTarget::Version | CompareTarget::Create | CompareTarget::Mod => {
                self.scanned_keys += size.keys;
            }
            CompareTarget::Value | CompareTarget::Lease => {
                self.read_keys += size.keys;
                self.read_bytes += size.bytes;
            }
        }
    }

    fn add_range(&mut self, view: &impl Deref<Target = ReadView>, range: &RangeRequest) {
        if range.range_end.is_empty() {
            self.read_keys += 1;
            return;
        }
        let size = view.range_size(&range.key, &range.range_end);
        let returned = match u64::try_from(range.limit) {
            _ if range.count_only => 0,
            Ok(limit @ 1..) => limit.min(size.keys),
            _ => size.keys,
        };
        let loaded = match range.sort_target() {
            SortTarget::Value => size.keys,
            _ if range.keys_only => 0,
            _ => returned,
        };
        let visited = if has_filter(range) || range.sort_target() != SortTarget::Key {
            size.keys
        } else {
            returned
        };
        self.read_keys += loaded;
        self.scanned_keys += visited - loaded;
        if range.revision > 0 {
            // The count must undo the changes since then. Most revisions change one key.
            let changes = (view.revision() - range.revision).max(0).unsigned_abs();
            self.scanned_keys += changes.min(size.keys).max(PAST_RANGE_KEYS);
        }
        self.read_bytes += size.bytes / size.keys.max(1) * loaded;
        if range.keys_only {
            self.read_bytes += KEY_ONLY_BYTES * returned;
        }
    }

    fn add_delete(&mut self, view: &impl Deref<Target = ReadView>, delete: &DeleteRangeRequest) {
        if delete.range_end.is_empty() {
            self.written_keys += 1;
            return;
        }
        let size = view.range_size(&delete.key, &delete.range_end);
        self.written_keys += size.keys;
        if delete.prev_kv {
            self.read_bytes += size.bytes;
        }
    }

    pub(crate) fn keys(self) -> u64 {
        self.read_keys + self.scanned_keys + self.written_keys
    }

    pub(crate) fn cost(self) -> u64 {
        REQUEST
            + self.written_bytes * WRITTEN_BYTE
            + self.written_keys * WRITTEN_KEY
            + self.read_keys * READ_KEY
            + self.read_bytes * READ_BYTE
            + self.scanned_keys * SCANNED_KEY
            + self.notifications * NOTIFICATION
    }

    /// The share of the read gate. The minimum bounds the number of reading threads.
    pub(crate) fn read_weight(self) -> u64 {
        self.cost().clamp(READ_SLOT / 8, READ_SLOT)
    }
}

/// Whether a range is certain to visit only the keys that it returns.
pub(crate) fn stops_at_limit(range: &RangeRequest) -> bool {
    range.revision <= 0 && range.sort_order == 0 && range.sort_target == 0 && !has_filter(range)
}

fn has_filter(range: &RangeRequest) -> bool {
    range.min_mod_revision != 0
        || range.max_mod_revision != 0
        || range.min_create_revision != 0
        || range.max_create_revision != 0
}

#[cfg(test)]
mod tests;
