//! Transactions: which branch runs, whether it may, and running it.
//!
//! Source of the semantics: etcd `server/etcdserver/txn/txn.go`. All comparisons, nested ones too, are
//! decided on the state before the transaction; then every operation on the chosen path is checked
//! against that same state, so that a transaction that cannot run whole does not run at all.
mod flat;
pub(super) mod rows;

use std::cmp::Ordering;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use varve_mvcc::store::{
    Comparison, KeyField, Lessor, RangeOptions, RangeResult, ReadView, WriteTxn,
};
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest};
use varve_proto::rpc::RpcError;
use varve_proto::wire::KeyValueView;

use super::convert::{range_options, single_key};
use super::error::ApplyError;
use super::outcome::{OpApplied, TxnApplied};

pub(crate) use flat::Unreadable;
#[cfg(test)]
pub(crate) use flat::tests::nested_puts;
pub use flat::{FlatTxn, Level, Op};

/// Whether this member responds to the request. If not, it skips the reads that only the response needs, as etcd does.
pub(crate) type HasClient<'a> = &'a dyn Fn() -> bool;

/// What both a snapshot and a write transaction can read.
pub trait Reader {
    fn range(&self, options: &RangeOptions) -> varve_mvcc::Result<RangeResult>;
    /// `None` if the key index cannot decide it.
    fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> Option<bool>;
    fn revision(&self) -> i64;
    fn compact_revision(&self) -> i64;
}

impl Reader for ReadView {
    fn range(&self, options: &RangeOptions) -> varve_mvcc::Result<RangeResult> {
        self.range(options)
    }
    fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> Option<bool> {
        Some(self.compare(key, end, comparison))
    }
    fn revision(&self) -> i64 {
        self.revision()
    }
    fn compact_revision(&self) -> i64 {
        self.compact_revision()
    }
}

impl Reader for WriteTxn<'_> {
    fn range(&self, options: &RangeOptions) -> varve_mvcc::Result<RangeResult> {
        self.range(options)
    }
    fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> Option<bool> {
        Some(self.compare(key, end, comparison))
    }
    fn revision(&self) -> i64 {
        self.revision()
    }
    fn compact_revision(&self) -> i64 {
        self.compact_revision()
    }
}

/// Which transactions run, and their branches.
struct Path<'a> {
    txn: &'a FlatTxn,
    /// By place in the request; `None` where an outer transaction takes the other branch.
    succeeded: SmallVec<[Option<bool>; 8]>,
}

/// The operations that run, in order; a nested transaction comes before its own.
struct Steps<'a> {
    path: &'a Path<'a>,
    open: SmallVec<[std::slice::Iter<'a, Op>; 2]>,
}

/// Runs a transaction inside a write.
pub(crate) fn apply_txn(
    txn: &mut WriteTxn<'_>,
    lessor: &Lessor,
    request: &FlatTxn,
    has_client: HasClient<'_>,
) -> Result<TxnApplied, ApplyError> {
    let mut compares = request.levels().iter().flat_map(|level| &level.compare);
    if compares.any(rows::is_slow_compare) {
        txn.unblock_readers();
    }
    let path = Path::choose(txn, request)?;
    if path.steps().any(rows::is_slow_op) {
        txn.unblock_readers();
    }
    check(txn, &path, Some(lessor))?;
    let responses = run(txn, &path, has_client)?;
    Ok(TxnApplied {
        revision: txn.revision() + i64::from(txn.changes() > 0),
        succeeded: path.succeeded(0),
        responses,
    })
}

/// Evaluates a transaction that only reads (every operation is a range).
pub fn eval_read_only(request: &FlatTxn, view: &ReadView) -> Result<TxnApplied, ApplyError> {
    let path = Path::choose(view, request)?;
    check(view, &path, None)?;
    let mut responses = Vec::new();
    for op in path.steps() {
        if let Op::Range(range) = op {
            responses.push(OpApplied::Range(view.range(&range_options(range))?));
        }
    }
    Ok(TxnApplied {
        revision: view.revision(),
        succeeded: path.succeeded(0),
        responses,
    })
}

/// The result of the comparisons of each transaction that would run, and the operations, both in order.
pub fn chosen(reader: &impl Reader, request: &FlatTxn) -> Result<(Vec<bool>, Vec<Op>), ApplyError> {
    let path = Path::choose(reader, request)?;
    let operations: Vec<_> = path.steps().cloned().collect();
    let nested = operations.iter().filter_map(|op| match op {
        Op::Txn(place) => Some(*place),
        _ => None,
    });
    let places = [0].into_iter().chain(nested);
    let branches = places.map(|place| path.succeeded(place)).collect();
    Ok((branches, operations))
}

impl<'a> Path<'a> {
    fn choose(reader: &impl Reader, txn: &'a FlatTxn) -> Result<Self, ApplyError> {
        let levels = txn.levels();
        let mut runs: SmallVec<[bool; 8]> = smallvec![false; levels.len()];
        runs[0] = true;
        let mut succeeded: SmallVec<_> = smallvec![None; levels.len()];
        // Nested ones stand behind those that hold them, so who runs is known in time.
        for (place, level) in levels.iter().enumerate() {
            if !runs[place] {
                continue;
            }
            let mut holds_all = true;
            for compare in &level.compare {
                if !holds(reader, compare)? {
                    holds_all = false;
                    break;
                }
            }
            succeeded[place] = Some(holds_all);
            for op in level.branch(holds_all) {
                if let Op::Txn(inner) = op {
                    runs[*inner] = true;
                }
            }
        }
        Ok(Self { txn, succeeded })
    }

    /// Whether the comparisons of the transaction at this place hold.
    fn succeeded(&self, place: usize) -> bool {
        self.succeeded[place] == Some(true)
    }

    /// The branch of the transaction at this place.
    fn branch(&self, place: usize) -> &'a [Op] {
        self.txn.levels()[place].branch(self.succeeded(place))
    }

    fn steps(&'a self) -> Steps<'a> {
        Steps {
            path: self,
            open: smallvec![self.branch(0).iter()],
        }
    }
}

impl<'a> Iterator for Steps<'a> {
    type Item = &'a Op;

    fn next(&mut self) -> Option<&'a Op> {
        loop {
            let Some(op) = self.open.last_mut()?.next() else {
                self.open.pop();
                continue;
            };
            if let Op::Txn(inner) = op {
                self.open.push(self.path.branch(*inner).iter());
            }
            return Some(op);
        }
    }
}

/// Whether a comparison holds for every key of its range; a missing key counts as one with all
/// numbers zero, except that a comparison of values never holds for it.
fn holds(reader: &impl Reader, compare: &Compare) -> Result<bool, ApplyError> {
    let accepts: fn(Ordering) -> bool = match compare.result() {
        CompareResult::Equal => Ordering::is_eq,
        CompareResult::NotEqual => Ordering::is_ne,
        CompareResult::Greater => Ordering::is_gt,
        CompareResult::Less => Ordering::is_lt,
    };
    // An operand of another kind than the target counts as zero.
    let (number, value): (i64, &[u8]) = match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => (*number, &[]),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => (0, value),
        _ => (0, &[]),
    };
    let field = match compare.target() {
        CompareTarget::Version => KeyField::Version,
        CompareTarget::Create => KeyField::CreateRevision,
        CompareTarget::Mod => KeyField::ModRevision,
        CompareTarget::Lease => {
            let holds = all_pairs(reader, compare, |kv| accepts(kv.lease.cmp(&number)))?;
            return Ok(holds.unwrap_or_else(|| accepts(0.cmp(&number))));
        }
        CompareTarget::Value => {
            let holds = all_pairs(reader, compare, |kv| accepts(kv.value.cmp(value)))?;
            return Ok(holds.unwrap_or(false));
        }
    };
    let comparison = Comparison::new(field, accepts, number);
    if let Some(holds) = reader.compare(&compare.key, &compare.range_end, &comparison) {
        return Ok(holds);
    }
    let holds = all_pairs(reader, compare, |kv| {
        let found = match compare.target() {
            CompareTarget::Version => kv.version,
            CompareTarget::Create => kv.create_revision,
            _ => kv.mod_revision,
        };
        accepts(found.cmp(&number))
    })?;
    Ok(holds.unwrap_or_else(|| accepts(0.cmp(&number))))
}

/// Whether `test` passes for every pair in a comparison's range, or `None` if there is none. Reads a page at a time.
fn all_pairs(
    reader: &impl Reader,
    compare: &Compare,
    test: impl Fn(&KeyValueView<'_>) -> bool,
) -> Result<Option<bool>, ApplyError> {
    let mut options = RangeOptions {
        key: compare.key.clone(),
        end: compare.range_end.clone(),
        limit: 256,
        skip_count: true,
        ..RangeOptions::default()
    };
    loop {
        let page = reader.range(&options)?;
        let mut last = None;
        for kv in &page.kvs {
            let kv = KeyValueView::parse(kv)?;
            if !test(&kv) {
                return Ok(Some(false));
            }
            last = Some(kv.key);
        }
        match last {
            Some(key) if page.more => options.key = [key, &[0]].concat().into(),
            _ => return Ok(last.map(|_| true)),
        }
    }
}

/// Refuses a transaction of which some operation on the chosen path could not run. Without a lessor
/// the transaction only reads.
fn check<R: Reader>(
    reader: &R,
    path: &Path<'_>,
    lessor: Option<&Lessor>,
) -> Result<(), ApplyError> {
    for op in path.steps() {
        match op {
            Op::Range(range) => check_range(reader, range)?,
            Op::Put(put) => {
                if let Some(lessor) = lessor {
                    check_put(reader, put, lessor)?;
                }
            }
            Op::DeleteRange(_) | Op::Txn(_) | Op::Nothing => {}
        }
    }
    Ok(())
}

fn check_range(reader: &impl Reader, range: &RangeRequest) -> Result<(), ApplyError> {
    if range.revision == 0 {
        Ok(())
    } else if range.revision > reader.revision() {
        Err(RpcError::FutureRev.into())
    } else if range.revision < reader.compact_revision() {
        Err(RpcError::Compacted.into())
    } else {
        Ok(())
    }
}

pub fn check_put(
    reader: &impl Reader,
    put: &PutRequest,
    lessor: &Lessor,
) -> Result<(), ApplyError> {
    if put.lease != 0 && !lessor.lookup(put.lease) {
        return Err(RpcError::LeaseNotFound.into());
    }
    if (put.ignore_value || put.ignore_lease)
        && reader
            .range(&RangeOptions {
                count_only: true,
                ..single_key(&put.key)
            })?
            .count
            == 0
    {
        return Err(RpcError::KeyNotFound.into());
    }
    Ok(())
}

fn run(
    txn: &mut WriteTxn<'_>,
    path: &Path<'_>,
    has_client: HasClient<'_>,
) -> Result<Vec<OpApplied>, ApplyError> {
    let mut responses = Vec::with_capacity(path.branch(0).len());
    for op in path.steps() {
        responses.push(match op {
            // It was checked, so it cannot be rejected on the member that runs it.
            Op::Range(_) if !has_client() => continue,
            Op::Range(range) => OpApplied::Range(txn.range(&range_options(range))?),
            Op::Put(request) => {
                let prev_kv = put(txn, request.clone(), has_client)?;
                OpApplied::Put {
                    revision: txn.revision() + 1,
                    prev_kv,
                }
            }
            Op::DeleteRange(request) => {
                let (deleted, prev_kvs) = delete_range(txn, request, has_client)?;
                let revision = txn.revision() + i64::from(txn.changes() > 0);
                OpApplied::DeleteRange {
                    revision,
                    deleted,
                    prev_kvs,
                }
            }
            Op::Txn(inner) => {
                let ops = path.branch(*inner);
                let is_answered = |op: &&Op| !matches!(op, Op::Nothing);
                OpApplied::Txn {
                    succeeded: path.succeeded(*inner),
                    responses: ops.iter().filter(is_answered).count(),
                }
            }
            Op::Nothing => continue,
        });
    }
    Ok(responses)
}

/// Stores a pair; the pair it replaced, if that was asked for. Checked by [`check_put`] before.
pub(crate) fn put(
    txn: &mut WriteTxn<'_>,
    request: PutRequest,
    has_client: HasClient<'_>,
) -> Result<Option<Bytes>, ApplyError> {
    let mut previous = None;
    if (request.prev_kv && has_client()) || request.ignore_value || request.ignore_lease {
        txn.unblock_readers();
        previous = txn.range(&single_key(&request.key))?.kvs.pop();
    }
    let (mut value, mut lease) = (request.value, request.lease);
    if request.ignore_value || request.ignore_lease {
        let kv = previous.as_ref().ok_or(RpcError::KeyNotFound)?;
        let view = KeyValueView::parse(kv)?;
        if request.ignore_value {
            value = kv.slice_ref(view.value);
        }
        if request.ignore_lease {
            lease = view.lease;
        }
    }
    txn.put(request.key, value, lease)?;
    Ok(previous.filter(|_| request.prev_kv))
}

/// Deletes a range: how many keys, and the pairs if they were asked for.
pub(crate) fn delete_range(
    txn: &mut WriteTxn<'_>,
    request: &DeleteRangeRequest,
    has_client: HasClient<'_>,
) -> Result<(i64, Vec<Bytes>), ApplyError> {
    let mut previous = Vec::new();
    if request.prev_kv && has_client() {
        txn.unblock_readers();
        let options = RangeOptions {
            key: request.key.clone(),
            end: request.range_end.clone(),
            ..RangeOptions::default()
        };
        previous = txn.range(&options)?.kvs;
    }
    Ok((
        txn.delete_range(&request.key, &request.range_end)?,
        previous,
    ))
}
