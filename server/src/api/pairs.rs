//! The pairs of a range, found and loaded a few at a time, from one view of the store.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use varve_mvcc::store::{RangeOptions, ReadView};
use varve_mvcc::{Pair, Revision};
use varve_proto::rpc::Status;

/// Pairs that are loaded at once: at first, and at most.
///
/// So many take a quarter of a millisecond. Whoever needs the same core, a put among them, waits for that long: with
/// 4096 at once, 99 % of the puts beside a list waited up to 5.5 ms.
const FIRST_PAIRS: usize = 16;
pub(super) const MOST_PAIRS: usize = 256;

/// What an answer says of a range beside its pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) revision: i64,
    pub(super) count: i64,
    pub(super) more: bool,
}

/// The pairs of a range that were not loaded yet. A clone begins where this one stands.
#[derive(Clone, Debug)]
pub(super) struct Pairs {
    view: ReadView,
    rest: Rest,
    keys_only: bool,
    /// Bytes that should be loaded at once, and how many pairs that may be.
    step_bytes: usize,
    step: usize,
}

/// Where the next pairs are.
#[derive(Clone, Debug)]
enum Rest {
    /// In the order of their keys they are looked for when they are needed. The limit counts down.
    Sought(RangeOptions),
    /// In any other order, or filtered, all are known from the beginning: 16 bytes for each.
    Known {
        rows: Arc<[Revision]>,
        done: usize,
    },
    None,
}

impl Pairs {
    /// Finds a range. About `step_bytes` will be loaded at once.
    pub(super) fn find(
        view: ReadView,
        options: &RangeOptions,
        step_bytes: usize,
    ) -> Result<(Self, Extent), Status> {
        let (rest, extent) = if is_found_at_once(options) {
            let located = view.locate(&RangeOptions {
                count_only: true,
                ..options.clone()
            })?;
            let extent = Extent {
                revision: located.revision,
                count: located.count,
                more: !options.count_only && options.limit > 0 && located.count > options.limit,
            };
            (Rest::Sought(options.clone()), extent)
        } else {
            let located = view.locate(options)?;
            let extent = Extent {
                revision: located.revision,
                count: located.count,
                more: located.more,
            };
            let rows = located.revisions.into();
            (Rest::Known { rows, done: 0 }, extent)
        };
        let pairs = Self {
            view,
            rest,
            keys_only: options.keys_only,
            step_bytes,
            step: FIRST_PAIRS,
        };
        Ok((pairs, extent))
    }

    /// Like [`load`](Self::load) on a copy, so that it can be repeated.
    pub(super) fn advanced(&self) -> Result<(Self, Vec<Bytes>), Status> {
        let mut rest = self.clone();
        rest.load().map(|loaded| (rest, loaded))
    }

    /// Loads the next pairs; none after the last.
    pub(super) fn load(&mut self) -> Result<Vec<Bytes>, Status> {
        let pairs = match &mut self.rest {
            Rest::None => return Ok(Vec::new()),
            Rest::Known { rows, done } => {
                let next = &rows[*done..];
                let next = &next[..self.step.min(next.len())];
                *done += next.len();
                load(&self.view, next, self.keys_only)?
            }
            Rest::Sought(options) => {
                let step = i64::try_from(self.step).unwrap_or(i64::MAX);
                let is_last = (1..=step).contains(&options.limit);
                let page = self.view.range(&RangeOptions {
                    limit: if is_last { options.limit } else { step },
                    skip_count: true,
                    ..options.clone()
                })?;
                let pairs = page.kvs;
                match pairs.last().filter(|_| page.more && !is_last) {
                    Some(last) => {
                        options.key = behind(&Pair::decode(last)?.key);
                        if options.limit > 0 {
                            options.limit -= step;
                        }
                    }
                    None => self.rest = Rest::None,
                }
                pairs
            }
        };
        let bytes: usize = pairs.iter().map(Bytes::len).sum();
        let average = (bytes / pairs.len().max(1)).max(1);
        self.step = (self.step_bytes / average).clamp(1, MOST_PAIRS);
        Ok(pairs)
    }
}

fn load(view: &ReadView, rows: &[Revision], keys_only: bool) -> Result<Vec<Bytes>, Status> {
    let mut pairs = Vec::with_capacity(rows.len());
    view.load_each(rows, keys_only, &mut |pair| pairs.push(pair))?;
    Ok(pairs)
}

/// Whether [`Pairs::find`] looks at none of the pairs: they come in the order of their keys, and none is left out.
pub(super) fn is_found_at_once(options: &RangeOptions) -> bool {
    options.is_by_key() && !options.is_filtered() && !options.end.is_empty()
}

/// The first key there can be after this one.
fn behind(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.put_u8(0);
    next.freeze()
}

#[cfg(test)]
mod tests;
