//! Ranges of many keys: short ones at once, long ones in turn.
//!
//! How long an answer gets is known for pairs of now; for others it shows only while it is read. So a range is read up to
//! [`SHORT_BYTES`], or to much less while there is no room. When there is more, that much is dropped, the call waits for
//! its turn and holds nothing meanwhile, and everything is read anew from the state of then: in parts while it is sent
//! (`long_range`), or whole for callers that take no parts. This bounds the memory of all lists together (`rpc::Budget`)
//! and leaves processor time to others.
use std::sync::{Arc, Weak};

use varve_mvcc::RangeOptions;
use varve_proto::etcdserverpb::RangeRequest;
use varve_rpc::{
    Account, EncodedMessage, MAX_SEND_BYTES, Reply, RequestCtx, ResponsePermit, Status, too_long,
};
use varve_state::apply::{Op, range_options};
use varve_state::auth::Identity;

use super::blocking::blocking;
use super::encode::RangeAnswer;
use super::long_range;
use crate::member::core::Core;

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
    ctx: &RequestCtx,
    who: &Identity,
    request: RangeRequest,
) -> Result<Reply, Status> {
    let account = &ctx.account;
    let options = range_options(&request);
    account.room().await;
    let limit = account.allowance(SHORT_BYTES);
    let short = if reads_little(&request) {
        // Nothing waits before the answer is counted.
        read_up_to(core, &options, limit, || true)?
    } else if ctx.takes_parts && is_surely_long(core, &options, limit) {
        None
    } else {
        let charge = account.charge(limit);
        let (core, options) = (Arc::clone(core), options.clone());
        let short = blocking(move || read_up_to(&core, &options, limit, || true)).await?;
        drop(charge);
        short
    };
    if let Some(answer) = short {
        return Ok(answer.into());
    }
    if ctx.takes_parts {
        let parts = long_range::answer(core, account, who.clone(), options).await?;
        return Ok(Reply::Parts(parts));
    }
    let turn = account.turn().await;
    let waiting = Arc::new(());
    let outcome = {
        let (core, waits) = (Arc::clone(core), Arc::downgrade(&waiting));
        let is_wanted = move || Weak::strong_count(&waits) > 0;
        blocking(move || read_up_to(&core, &options, MAX_SEND_BYTES, is_wanted)).await
    };
    drop((waiting, turn));
    // Somebody who is told still wants it.
    let answer = outcome?.ok_or_else(|| too_long(MAX_SEND_BYTES + 1))?;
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
        && options.revision <= 0
        && !(1..=VERY_MANY_PAIRS).contains(&options.limit)
        && view
            .locate(&counted)
            .is_ok_and(|located| located.count > VERY_MANY_PAIRS)
}

/// The answer; `None` when it gets longer than `limit_bytes` or nobody wants it any more.
fn read_up_to(
    core: &Core,
    options: &RangeOptions,
    limit_bytes: usize,
    is_wanted: impl Fn() -> bool,
) -> Result<Option<EncodedMessage>, Status> {
    let view = core.store().read();
    let located = view.locate(options)?;
    let mut answer = RangeAnswer::begin(&core.header(), located.revision);
    for rows in located.revisions.chunks(ROWS.min(limit_bytes / ROW_BYTES)) {
        if answer.size() > limit_bytes || !is_wanted() {
            return Ok(None);
        }
        view.load_each(rows, options.keys_only, &mut |kv| answer.push(kv))?;
    }
    Ok(Some(answer.finish(located.more, located.count)))
}

/// Whether a range is over so soon that another thread would only cost.
fn reads_little(request: &RangeRequest) -> bool {
    let single = request.range_end.is_empty();
    // Sorting and filters look at every pair whatever the limit says.
    let plain = request.sort_order == 0
        && request.sort_target == 0
        && request.min_mod_revision == 0
        && request.max_mod_revision == 0
        && request.min_create_revision == 0
        && request.max_create_revision == 0;
    let now = request.revision <= 0;
    single || (plain && now && (1..=INLINE_LIMIT).contains(&request.limit))
}

/// Waits for a turn if `returns_many`.
pub(super) async fn turn_if(returns_many: bool, account: &Account) -> Option<ResponsePermit> {
    if returns_many {
        Some(account.turn().await)
    } else {
        None
    }
}

/// Whether operations that are run where nobody can wait may return more than [`MANY_PAIRS`]. For single keys nothing is
/// counted.
pub(super) fn returns_many<'a>(core: &Core, operations: impl Iterator<Item = &'a Op>) -> bool {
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
