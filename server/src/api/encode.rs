//! Responses of KV, made of the stored bytes.
//!
//! What the store keeps under a revision is an encoded `mvccpb.KeyValue`, and that is what responses
//! embed: the pairs are framed and handed on, never decoded. Sizes are added up first, because a
//! message inside another begins with its length.

use bytes::Bytes;
use varve_machine::apply::{OpApplied, TxnApplied};
use varve_mvcc::store::RangeResult;
use varve_proto::wire;
use varve_rpc::{EncodedMessage, MessageBuilder};

use super::header::{INNER, header_len, put_header};
use super::pairs::Extent;
use crate::member::core::Header;

/// Field numbers of `ResponseOp`, which are those of `RequestOp` as well.
const OP_RANGE: u32 = 1;
const OP_PUT: u32 = 2;
const OP_DELETE_RANGE: u32 = 3;
const OP_TXN: u32 = 4;

/// `RangeResponse`.
pub(super) fn range(header: &Header, result: RangeResult) -> EncodedMessage {
    let mut out = MessageBuilder::with_capacity(buffered(range_len(header, &result), &result.kvs));
    put_range(&mut out, header, result);
    out.finish()
}

/// A `RangeResponse` whose pairs come one after the other.
#[derive(Debug)]
pub(super) struct RangeAnswer(MessageBuilder);

impl RangeAnswer {
    /// One without pairs, so far.
    pub(super) fn begin(header: &Header, revision: i64) -> Self {
        let mut out = MessageBuilder::with_capacity(4096);
        put_header(out.buf(), header, revision);
        Self(out)
    }

    /// Adds an encoded pair.
    pub(super) fn push(&mut self, kv: Bytes) {
        put_kv(&mut self.0, 2, kv);
    }

    /// Bytes so far.
    pub(super) fn size(&self) -> usize {
        self.0.size()
    }

    pub(super) fn finish(mut self, more: bool, count: i64) -> EncodedMessage {
        wire::put_bool(self.0.buf(), 3, more);
        wire::put_int64(self.0.buf(), 4, count);
        self.0.finish()
    }
}

/// `RangeStreamResponse` with some of a range's pairs. Header, `more` and the count come with the last.
pub(super) fn range_piece(end: Option<(&Header, &Extent)>, kvs: Vec<Bytes>) -> EncodedMessage {
    let around = end.map_or(0, |(header, extent)| around_len(header, extent));
    let len = around + kvs_len(2, &kvs);
    let mut out = MessageBuilder::with_capacity(buffered(wire::len_delimited_size(1, len), &kvs));
    wire::put_len_delimited_head(out.buf(), 1, len);
    if let Some((header, extent)) = end {
        put_header(out.buf(), header, extent.revision);
    }
    put_kvs(&mut out, 2, kvs);
    if let Some((_, extent)) = end {
        wire::put_bool(out.buf(), 3, extent.more);
        wire::put_int64(out.buf(), 4, extent.count);
    }
    out.finish()
}

/// Bytes of a `RangeResponse` without its pairs.
pub(super) fn around_len(header: &Header, extent: &Extent) -> usize {
    header_len(header, extent.revision)
        + wire::field_size(3, u64::from(extent.more))
        + wire::field_size(4, extent.count.cast_unsigned())
}

/// Bytes that these pairs take in a `RangeResponse`.
pub(super) fn pairs_len(kvs: &[Bytes]) -> usize {
    kvs_len(2, kvs)
}

/// Adds pairs to a `RangeResponse`.
pub(super) fn put_pairs(out: &mut MessageBuilder, kvs: Vec<Bytes>) {
    put_kvs(out, 2, kvs);
}

/// `PutResponse`.
pub(super) fn put(header: &Header, revision: i64, prev_kv: Option<Bytes>) -> EncodedMessage {
    let mut out = MessageBuilder::with_capacity(put_len(header, revision, prev_kv.as_ref()));
    put_put(&mut out, header, revision, prev_kv);
    out.finish()
}

/// `DeleteRangeResponse`.
pub(super) fn delete_range(
    header: &Header,
    revision: i64,
    deleted: i64,
    prev_kvs: Vec<Bytes>,
) -> EncodedMessage {
    let len = delete_len(header, revision, deleted, &prev_kvs);
    let mut out = MessageBuilder::with_capacity(buffered(len, &prev_kvs));
    put_delete(&mut out, header, revision, deleted, prev_kvs);
    out.finish()
}

/// `TxnResponse`.
pub(super) fn txn(header: &Header, applied: TxnApplied) -> EncodedMessage {
    let mut out = MessageBuilder::with_capacity(256);
    put_header(out.buf(), header, applied.revision);
    wire::put_bool(out.buf(), 2, applied.succeeded);
    let lens = content_lens(&applied.responses);
    for (op, len) in applied.responses.into_iter().zip(lens) {
        let field = op_field(&op);
        wire::put_len_delimited_head(out.buf(), 3, wire::len_delimited_size(field, len));
        wire::put_len_delimited_head(out.buf(), field, len);
        put_content(&mut out, op);
    }
    out.finish()
}

/// What to reserve where the pairs are shared and not copied: everything but the pairs, and some.
fn buffered(len: usize, kvs: &[Bytes]) -> usize {
    let shared: usize = kvs.iter().map(Bytes::len).sum();
    if shared <= 16 * 1024 {
        len
    } else {
        len - shared + 16 * 1024
    }
}

fn kvs_len(field: u32, kvs: &[Bytes]) -> usize {
    kvs.iter()
        .map(|kv| wire::len_delimited_size(field, kv.len()))
        .sum()
}

fn put_kvs(out: &mut MessageBuilder, field: u32, kvs: Vec<Bytes>) {
    for kv in kvs {
        put_kv(out, field, kv);
    }
}

fn put_kv(out: &mut MessageBuilder, field: u32, kv: Bytes) {
    wire::put_len_delimited_head(out.buf(), field, kv.len());
    out.push(kv);
}

fn range_len(header: &Header, result: &RangeResult) -> usize {
    header_len(header, result.revision)
        + kvs_len(2, &result.kvs)
        + wire::field_size(3, u64::from(result.more))
        + wire::field_size(4, result.count.cast_unsigned())
}

fn put_range(out: &mut MessageBuilder, header: &Header, result: RangeResult) {
    put_header(out.buf(), header, result.revision);
    put_kvs(out, 2, result.kvs);
    wire::put_bool(out.buf(), 3, result.more);
    wire::put_int64(out.buf(), 4, result.count);
}

fn put_len(header: &Header, revision: i64, prev_kv: Option<&Bytes>) -> usize {
    header_len(header, revision) + prev_kv.map_or(0, |kv| wire::len_delimited_size(2, kv.len()))
}

fn put_put(out: &mut MessageBuilder, header: &Header, revision: i64, prev_kv: Option<Bytes>) {
    put_header(out.buf(), header, revision);
    if let Some(kv) = prev_kv {
        wire::put_len_delimited_head(out.buf(), 2, kv.len());
        out.push(kv);
    }
}

fn delete_len(header: &Header, revision: i64, deleted: i64, prev_kvs: &[Bytes]) -> usize {
    header_len(header, revision)
        + wire::field_size(2, deleted.cast_unsigned())
        + kvs_len(3, prev_kvs)
}

fn put_delete(
    out: &mut MessageBuilder,
    header: &Header,
    revision: i64,
    deleted: i64,
    prev_kvs: Vec<Bytes>,
) {
    put_header(out.buf(), header, revision);
    wire::put_int64(out.buf(), 2, deleted);
    put_kvs(out, 3, prev_kvs);
}

/// The revision in the header of a nested transaction is not filled in by etcd.
const NESTED_REVISION: i64 = 0;

/// The field of `ResponseOp` that is set.
const fn op_field(op: &OpApplied) -> u32 {
    match op {
        OpApplied::Range(_) => OP_RANGE,
        OpApplied::Put { .. } => OP_PUT,
        OpApplied::DeleteRange { .. } => OP_DELETE_RANGE,
        OpApplied::Txn { .. } => OP_TXN,
    }
}

/// The length of each response's own message, which for a nested transaction includes those within.
fn content_lens(responses: &[OpApplied]) -> Vec<usize> {
    let mut lens = vec![0; responses.len()];
    // From the end: sizes, as fields of the response around them, of what no transaction took yet.
    let mut free = Vec::new();
    for (op, len) in responses.iter().zip(&mut lens).rev() {
        *len = match op {
            OpApplied::Range(result) => range_len(&INNER, result),
            OpApplied::Put { revision, prev_kv } => put_len(&INNER, *revision, prev_kv.as_ref()),
            OpApplied::DeleteRange {
                revision,
                deleted,
                prev_kvs,
            } => delete_len(&INNER, *revision, *deleted, prev_kvs),
            OpApplied::Txn {
                succeeded,
                responses,
            } => {
                let own = free.split_off(free.len().saturating_sub(*responses));
                header_len(&INNER, NESTED_REVISION)
                    + wire::field_size(2, u64::from(*succeeded))
                    + own.iter().sum::<usize>()
            }
        };
        let op_len = wire::len_delimited_size(op_field(op), *len);
        free.push(wire::len_delimited_size(3, op_len));
    }
    lens
}

/// A response's own message; what ran in a nested transaction follows from the next responses.
fn put_content(out: &mut MessageBuilder, op: OpApplied) {
    match op {
        OpApplied::Range(result) => put_range(out, &INNER, result),
        OpApplied::Put { revision, prev_kv } => put_put(out, &INNER, revision, prev_kv),
        OpApplied::DeleteRange {
            revision,
            deleted,
            prev_kvs,
        } => {
            put_delete(out, &INNER, revision, deleted, prev_kvs);
        }
        OpApplied::Txn { succeeded, .. } => {
            put_header(out.buf(), &INNER, NESTED_REVISION);
            wire::put_bool(out.buf(), 2, succeeded);
        }
    }
}

#[cfg(test)]
mod tests;
