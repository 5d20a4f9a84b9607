//! Estimates what a request will cost, from its size and from the key index. The unit is roughly a nanosecond.
use std::cell::LazyCell;

use varve_mvcc::{RangeSize, ReadView, Store};
use varve_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use varve_state::apply::{FlatTxn, Op};

/// The cost of the writes that a member has in flight: about 1.3 MB of values, or 2,500 small puts.
pub(crate) const WRITE_WINDOW: u64 = 16_000_000;
/// A read that costs this much or more occupies one core's share of the read gate.
pub(crate) const READ_SLOT: u64 = 1_000_000;

const REQUEST: u64 = 2_000;
/// A written byte is replicated, and stored twice by each member.
const WRITTEN_BYTE: u64 = 12;
const WRITTEN_KEY: u64 = 1_500;
const READ_BYTE: u64 = 1;
const READ_KEY: u64 = 300;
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
        demand.add_range(&|key, end| view.range_size(key, end), request);
        demand
    }

    pub(crate) fn delete(store: &Store, request: &DeleteRangeRequest, bytes: usize) -> Self {
        let mut demand = Self {
            written_bytes: bytes as u64,
            ..Self::default()
        };
        demand.add_delete(&|key, end| store.read().range_size(key, end), request);
        demand
    }

    /// Counts both branches, because the comparisons have not run yet. `bytes` is the size of the proposal, if any.
    pub(crate) fn txn(store: &Store, txn: &FlatTxn, bytes: usize) -> Self {
        // Most transactions name only single keys and need no view.
        let view = LazyCell::new(|| store.read());
        let size = |key: &[u8], end: &[u8]| view.range_size(key, end);
        let mut demand = Self {
            written_bytes: bytes as u64,
            ..Self::default()
        };
        for compare in txn.levels().iter().flat_map(|level| &level.compare) {
            demand.read_keys += if compare.range_end.is_empty() {
                1
            } else {
                size(&compare.key, &compare.range_end).keys
            };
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
                .map(|key| size(key, &[]).bytes)
                .sum::<u64>();
        }
        for op in txn.all_operations() {
            match op {
                Op::Range(range) => demand.add_range(&size, range),
                Op::DeleteRange(delete) => demand.add_delete(&size, delete),
                Op::Put(_) => demand.written_keys += 1,
                Op::Txn(_) | Op::Nothing => {}
            }
        }
        demand
    }

    fn add_range(&mut self, size: &dyn Fn(&[u8], &[u8]) -> RangeSize, range: &RangeRequest) {
        if range.range_end.is_empty() {
            self.read_keys += 1;
            return;
        }
        let size = size(&range.key, &range.range_end);
        let returned = match u64::try_from(range.limit) {
            _ if range.count_only => 0,
            Ok(limit @ 1..) => limit.min(size.keys),
            _ => size.keys,
        };
        self.read_keys += if stops_at_limit(range) {
            returned
        } else {
            size.keys
        };
        if range.revision > 0 {
            self.read_keys += PAST_RANGE_KEYS.saturating_sub(size.keys);
        }
        if !range.keys_only {
            self.read_bytes += size.bytes / size.keys.max(1) * returned;
        }
    }

    fn add_delete(
        &mut self,
        size: &dyn Fn(&[u8], &[u8]) -> RangeSize,
        delete: &DeleteRangeRequest,
    ) {
        if delete.range_end.is_empty() {
            self.written_keys += 1;
            return;
        }
        let size = size(&delete.key, &delete.range_end);
        self.written_keys += size.keys;
        if delete.prev_kv {
            self.read_bytes += size.bytes;
        }
    }

    pub(crate) fn keys(self) -> u64 {
        self.read_keys + self.written_keys
    }

    pub(crate) fn cost(self) -> u64 {
        self.transfer_cost() + self.execution_cost()
    }

    fn transfer_cost(self) -> u64 {
        self.written_bytes * WRITTEN_BYTE
    }

    fn execution_cost(self) -> u64 {
        REQUEST
            + self.written_keys * WRITTEN_KEY
            + self.read_keys * READ_KEY
            + self.read_bytes * READ_BYTE
    }

    /// Whether applying this alone fills the write window.
    pub(crate) fn blocks_apply(self) -> bool {
        self.execution_cost() >= WRITE_WINDOW
    }

    /// The share of the write window. Size alone takes at most a third, so that large puts still form a pipeline.
    pub(crate) fn write_weight(self) -> u64 {
        (self.transfer_cost().min(WRITE_WINDOW / 3) + self.execution_cost()).min(WRITE_WINDOW)
    }

    /// The share of the read gate. The minimum bounds the number of reading threads.
    pub(crate) fn read_weight(self) -> u64 {
        self.cost().clamp(READ_SLOT / 8, READ_SLOT)
    }
}

/// Whether a range visits only the keys that it returns. Sorts, filters and past revisions visit all of them.
pub(crate) fn stops_at_limit(range: &RangeRequest) -> bool {
    range.revision <= 0
        && range.sort_order == 0
        && range.sort_target == 0
        && range.min_mod_revision == 0
        && range.max_mod_revision == 0
        && range.min_create_revision == 0
        && range.max_create_revision == 0
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use varve_backend::MemoryEngine;
    use varve_proto::etcdserverpb::{Compare, RequestOp, TxnRequest, request_op::Request};

    use super::*;

    #[test]
    fn a_request_is_charged_for_the_keys_that_it_visits() {
        let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
        let mut write = store.write();
        for i in 0..100 {
            write
                .put(format!("a{i}").into(), vec![0; 1000].into(), 0)
                .unwrap();
        }
        write.end();
        let page = RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            limit: 10,
            ..RangeRequest::default()
        };
        let demand = Demand::range(&store.read(), &page);
        assert_eq!((demand.keys(), demand.read_bytes / 1000), (10, 10));
        let past = RangeRequest {
            revision: 2,
            ..page.clone()
        };
        assert_eq!(Demand::range(&store.read(), &past).keys(), PAST_RANGE_KEYS);
        let get = RequestOp {
            request: Some(Request::RequestRange(RangeRequest {
                key: "a1".into(),
                ..RangeRequest::default()
            })),
        };
        let gets = TxnRequest {
            success: vec![get; 20],
            ..TxnRequest::default()
        };
        assert_eq!(
            Demand::txn(&store, &FlatTxn::from(&gets), 0).read_bytes / 1000,
            20
        );
        for whole in [
            RangeRequest {
                sort_order: 1,
                ..page.clone()
            },
            RangeRequest {
                min_mod_revision: 1,
                ..page
            },
        ] {
            assert_eq!(Demand::range(&store.read(), &whole).keys(), 100);
        }

        let delete = DeleteRangeRequest {
            key: "a".into(),
            range_end: "\0".into(),
            prev_kv: false,
        };
        assert_eq!(Demand::delete(&store, &delete, 0).written_keys, 100);
        let inner = TxnRequest {
            compare: vec![Compare {
                key: "a".into(),
                range_end: "b".into(),
                ..Compare::default()
            }],
            failure: vec![RequestOp {
                request: Some(Request::RequestDeleteRange(delete)),
            }],
            ..TxnRequest::default()
        };
        let outer = TxnRequest {
            success: vec![RequestOp {
                request: Some(Request::RequestTxn(inner)),
            }],
            ..TxnRequest::default()
        };
        let demand = Demand::txn(&store, &FlatTxn::from(&outer), 0);
        assert_eq!((demand.read_keys, demand.written_keys), (100, 100));
    }
}
