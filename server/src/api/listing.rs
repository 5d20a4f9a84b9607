//! Ranges of many keys: short ones at once, long ones in turn.
//!
//! How long an answer gets is known for pairs of now; for others it shows only while it is read. So a range is read up to
//! [`SHORT_BYTES`], or to much less while there is no room. When there is more, that much is dropped, the call waits for
//! its turn and holds nothing meanwhile, and everything is read anew from the state of then: in parts while it is sent
//! (`long_range`), or whole for callers that take no parts. This bounds the memory of all lists together (`rpc::Budget`)
//! and leaves processor time to others.
use std::sync::{Arc, Weak};

use varve_machine::apply::range_options;
use varve_machine::apply::txn::Op;
use varve_mvcc::store::{RangeOptions, ReadView};
use varve_proto::etcdserverpb::RangeRequest;
use varve_proto::rpc::Status;
use varve_rpc::{EncodedMessage, MAX_SEND_BYTES, Reply, RequestCtx, too_long};

use super::blocking::{Read, blocking};
use super::encode::RangeAnswer;
use super::pairs::{Pairs, is_found_at_once};
use super::{admit, long_range};
use crate::admission::cost::{Demand, stops_at_limit};
use crate::member::core::Core;
use crate::member::work::Work;

/// Pairs a range may be asked for before it is read on a thread where blocking is allowed.
const INLINE_LIMIT: i64 = 1000;

/// An answer up to this many bytes needs no turn.
const SHORT_BYTES: usize = 8 << 20;
/// Most rows between two looks at how long the answer is, and what each of them may weigh where little is allowed.
const ROWS: usize = 256;
const ROW_BYTES: usize = 4096;
/// Pairs of the smallest size whose answer is taken for long where its length is not known.
const VERY_MANY_PAIRS: i64 = 50_000;
/// Pairs that a transaction may return without a turn.
const MANY_PAIRS: i64 = 1000;

/// Reads a range of keys.
pub(super) async fn read(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: RangeRequest,
) -> Result<Reply, Status> {
    let account = &ctx.account;
    let options = range_options(&request);
    account.room().await;
    let demand = Demand::range(&core.store().read(), &request);
    let permit = work.admit_read(demand).await?;
    let limit = account.allowance(SHORT_BYTES);
    let is_short = reads_little(&request);
    let short = if !is_short && ctx.takes_parts && is_surely_long(core, &options, limit) {
        drop(permit);
        None
    } else {
        // A page can wait long for the disk, and must not use up the budget meanwhile.
        let expected = usize::try_from(2 * demand.read_bytes)
            .ok()
            .filter(|_| is_short)
            .unwrap_or(limit);
        let (read, options) = (
            Read {
                bytes: limit.min(expected),
                ..Read::new(account, permit, is_short)
            },
            options.clone(),
        );
        read.run(work, move |core| read_up_to(core, &options, limit, || true))
            .await?
    };
    if let Some((answer, count)) = short {
        work.response_count = count;
        return Ok(answer.into());
    }
    if ctx.takes_parts {
        let parts = Box::pin(long_range::answer(core, work, account, options)).await?;
        return Ok(Reply::Parts(parts));
    }
    let turn = admit::large_response(work, account, demand.cost()).await?;
    let waiting = Arc::new(());
    let outcome = {
        let (core, waits) = (Arc::clone(core), Arc::downgrade(&waiting));
        let is_wanted = move || Weak::strong_count(&waits) > 0;
        blocking(move || read_up_to(&core, &options, MAX_SEND_BYTES, is_wanted)).await
    };
    drop((waiting, turn));
    // Somebody who is told still wants it.
    let (answer, count) = outcome?.ok_or_else(|| too_long(MAX_SEND_BYTES + 1))?;
    work.response_count = count;
    Ok(answer.into())
}

/// Whether the answer to a range has more than `limit_bytes`, as far as one can say without reading it.
fn is_surely_long(core: &Core, options: &RangeOptions, limit_bytes: usize) -> bool {
    let view = core.store().read();
    if let Ok(Some(bytes)) = view.answer_bytes(options) {
        return bytes > limit_bytes as u64;
    }
    let counted = RangeOptions {
        count_only: true,
        ..options.clone()
    };
    !options.count_only
        && !(1..=VERY_MANY_PAIRS).contains(&options.limit)
        && view
            .locate(&counted)
            .is_ok_and(|located| located.count > VERY_MANY_PAIRS)
}

/// The response and its count; `None` if it exceeds `limit_bytes` or the caller has cancelled.
fn read_up_to(
    core: &Core,
    options: &RangeOptions,
    limit_bytes: usize,
    is_wanted: impl Fn() -> bool,
) -> Result<Option<(EncodedMessage, i64)>, Status> {
    let view = core.store().read();
    let is_short = (1..=INLINE_LIMIT).contains(&options.limit) && !options.keys_only;
    if is_found_at_once(options) && !options.count_only && !is_short {
        return read_in_steps(core, view, options, limit_bytes, is_wanted);
    }
    let located = view.locate(options)?;
    let mut answer = RangeAnswer::begin(&core.header(), located.revision);
    for rows in located.revisions.chunks(ROWS.min(limit_bytes / ROW_BYTES)) {
        if answer.size() > limit_bytes || !is_wanted() {
            return Ok(None);
        }
        view.load_each(rows, options.keys_only, &mut |kv| answer.push(kv))?;
    }
    Ok(Some((
        answer.finish(located.more, located.count),
        located.count,
    )))
}

/// [`read_up_to`] for a range in key order. It finds no more keys than it returns, and reads no rows for keys alone.
fn read_in_steps(
    core: &Core,
    view: ReadView,
    options: &RangeOptions,
    limit_bytes: usize,
    is_wanted: impl Fn() -> bool,
) -> Result<Option<(EncodedMessage, i64)>, Status> {
    let (mut pairs, extent) = Pairs::find(view, options, limit_bytes.min(ROWS * ROW_BYTES))?;
    let mut answer = RangeAnswer::begin(&core.header(), extent.revision);
    loop {
        let next = pairs.load()?;
        if next.is_empty() {
            return Ok(Some((
                answer.finish(extent.more, extent.count),
                extent.count,
            )));
        }
        if answer.size() > limit_bytes || !is_wanted() {
            return Ok(None);
        }
        for kv in next {
            answer.push(kv);
        }
    }
}

/// Whether a range is over so soon that another thread would only cost.
fn reads_little(request: &RangeRequest) -> bool {
    request.range_end.is_empty()
        || (stops_at_limit(request) && (1..=INLINE_LIMIT).contains(&request.limit))
}

/// Waits for the right to build a large response if the operations may return one.
pub(super) async fn turn_if_many<'a>(
    work: &mut Work,
    ctx: &RequestCtx,
    demand: Demand,
    operations: impl Iterator<Item = &'a Op>,
) -> Result<Option<admit::LargeResponse>, Status> {
    if !returns_many(&work.core, operations) {
        return Ok(None);
    }
    Box::pin(admit::large_response(work, &ctx.account, demand.cost()))
        .await
        .map(Some)
}

/// Whether operations that are run where nobody can wait may return more than [`MANY_PAIRS`]. For single keys nothing is
/// counted.
fn returns_many<'a>(core: &Core, operations: impl Iterator<Item = &'a Op>) -> bool {
    let mut ranges = operations.filter_map(returned).peekable();
    if ranges.peek().is_none() {
        return false;
    }
    let view = core.store().read();
    let pairs = ranges.map(|(options, limit)| {
        // A range that is refused returns none.
        let count = view.locate(&options).map_or(0, |located| located.count);
        if limit > 0 { count.min(limit) } else { count }
    });
    pairs.sum::<i64>() > MANY_PAIRS
}

/// The keys whose pairs an operation returns, to be counted, and how many it returns at most (0 for all).
fn returned(op: &Op) -> Option<(RangeOptions, i64)> {
    let (key, end, limit) = match op {
        Op::Range(range) if !range.count_only => (&range.key, &range.range_end, range.limit),
        Op::DeleteRange(range) if range.prev_kv => (&range.key, &range.range_end, 0),
        _ => return None,
    };
    if end.is_empty() {
        return None;
    }
    let options = RangeOptions {
        key: key.clone(),
        end: end.clone(),
        count_only: true,
        ..RangeOptions::default()
    };
    Some((options, limit))
}

#[cfg(test)]
mod tests;
