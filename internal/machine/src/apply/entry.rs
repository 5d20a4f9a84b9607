//! What an entry of the log asks for, read as etcd reads it.
//!
//! An etcd member writes into the log whatever its own codec took from a client: transactions nested
//! without bound, strings that are not UTF-8, unknown fields of any kind. All of it must be read here.
use bytes::Bytes;
use varve_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};
use varve_proto::raftpb::{Entry, EntryType};
use varve_proto::wire::{self, Fields, Shape};
use varve_v2store::{Malformed, Request as V2Request};

use super::mistyped::Mistyped;
use super::request::{HEADER_FIELD, RequestKind, is_put};
use super::txn::{FlatTxn, Unreadable};

const PLAIN: &Shape = &Shape::PLAIN;
const FIRST_IS_TEXT: &Shape = &texts(&[1]);
const FIRST_TWO_ARE_TEXT: &Shape = &texts(&[1, 2]);
const FIRST_THREE_ARE_TEXT: &Shape = &texts(&[1, 2, 3]);

/// Field number of a request of the v2 API in `InternalRaftRequest`.
const V2: u32 = 2;

/// A request of the v2 API.
const V2_REQUEST: Shape = texts(&[2, 3, 4, 6]);

/// `InternalRaftRequest`; the transaction is read by [`FlatTxn`].
const V3_REQUEST: Shape = Shape {
    texts: &[],
    messages: &[
        (2, &V2_REQUEST),
        (3, PLAIN),
        (4, PLAIN),
        (5, PLAIN),
        (7, PLAIN),
        (8, PLAIN),
        (9, PLAIN),
        (10, PLAIN),
        (11, &messages(&[(1, PLAIN)])),
        (100, PLAIN),
        (1000, PLAIN),
        (1011, PLAIN),
        (1012, FIRST_THREE_ARE_TEXT),
        (1013, PLAIN),
        (
            1100,
            &Shape {
                texts: &[1, 2, 4],
                messages: &[(3, PLAIN)],
            },
        ),
        (1101, FIRST_IS_TEXT),
        (1102, FIRST_IS_TEXT),
        (1103, FIRST_THREE_ARE_TEXT),
        (1104, FIRST_TWO_ARE_TEXT),
        (1105, FIRST_TWO_ARE_TEXT),
        (1106, PLAIN),
        (1107, PLAIN),
        (1200, FIRST_IS_TEXT),
        (1201, FIRST_IS_TEXT),
        (1202, FIRST_IS_TEXT),
        (
            1203,
            &Shape {
                texts: &[1],
                messages: &[(2, PLAIN)],
            },
        ),
        (1204, FIRST_IS_TEXT),
        (1300, FIRST_IS_TEXT),
        (1301, &messages(&[(2, FIRST_TWO_ARE_TEXT)])),
        (1302, &texts(&[2])),
        (9900, FIRST_IS_TEXT),
    ],
};

const fn texts(texts: &'static [u32]) -> Shape {
    Shape {
        texts,
        messages: &[],
    }
}

const fn messages(messages: &'static [(u32, &'static Shape)]) -> Shape {
    Shape {
        texts: &[],
        messages,
    }
}

/// A request of the v3 log.
#[derive(Clone, Debug)]
pub struct Asked {
    /// Who asked, and who waits.
    pub header: RequestHeader,
    pub request: Request,
}

/// What is asked for. What most entries hold is told apart: the message for all requests takes kilobytes.
#[derive(Clone, Debug)]
pub enum Request {
    Put(PutRequest),
    Txn(FlatTxn),
    /// Neither a put nor a transaction; the header was taken out.
    Other(Box<InternalRaftRequest>),
}

/// Reads an entry's data as a request of the v3 log.
pub(super) fn v3(data: &Bytes) -> Result<Asked, Unreadable> {
    if let Some(asked) = as_usual(data) {
        return Ok(asked);
    }
    v3_with(data, Mistyped::Reject)
}

/// The v3 request that the state machine would run for `entry`, if any.
pub fn v3_in(entry: &Entry) -> Option<Asked> {
    let data = normal_data(entry)?;
    let lenient = || header(data).and_then(|_| v3_with(data, Mistyped::Skip).ok());
    let asked = v3(data).ok().or_else(lenient)?;
    (!matches!(&asked.request, Request::Other(other) if other.v2.is_some())).then_some(asked)
}

pub(super) fn normal_data(entry: &Entry) -> Option<&Bytes> {
    let is_normal = entry.r#type() == EntryType::EntryNormal;
    entry
        .data
        .as_ref()
        .filter(|data| is_normal && !data.is_empty())
}

/// The header of a v3 entry, even if its request is malformed. A v2 entry has none.
pub(super) fn header(data: &Bytes) -> Option<RequestHeader> {
    let fields: Vec<_> = Fields::new(data).collect::<Result<_, _>>().ok()?;
    let header = fields.iter().find(|field| field.number == HEADER_FIELD)?;
    wire::request_header(&data.slice(header.range().ok()?))
}

pub(super) fn v3_with(data: &Bytes, mistyped: Mistyped) -> Result<Asked, Unreadable> {
    let (txn, mut request): (_, Box<InternalRaftRequest>) = match split_txn(data) {
        Some((txn, rest)) => (
            Some(FlatTxn::decode_with(&txn, mistyped)?),
            mistyped.decode(&rest, &V3_REQUEST)?,
        ),
        None => (None, mistyped.decode(data, &V3_REQUEST)?),
    };
    let header = request.header.take().unwrap_or_else(|| RequestHeader {
        id: request.id,
        ..RequestHeader::default()
    });
    let put = request.put.take_if(|_| request.v2.is_none());
    let request = match (put, txn) {
        (Some(put), _) => Request::Put(put),
        (None, Some(txn)) => Request::Txn(txn),
        (None, None) => Request::Other(request),
    };
    Ok(Asked { header, request })
}

/// Decodes a put or a transaction in the layout that every member writes: the request, then its header. This avoids
/// building an `InternalRaftRequest`.
pub(super) fn as_usual(data: &Bytes) -> Option<Asked> {
    let mut fields = Fields::new(data);
    let request = fields.next()?.ok()?;
    let header = fields.next()?.ok()?;
    if header.number != HEADER_FIELD || fields.next().is_some() {
        return None;
    }
    let content = data.slice(request.range().ok()?);
    let request = if request.number == RequestKind::Put as u32 {
        Request::Put(wire::put_request(&content)?)
    } else if request.number == RequestKind::Txn as u32 {
        Request::Txn(FlatTxn::decode(&content).ok()?)
    } else {
        return None;
    };
    let header = wire::request_header(&data.slice(header.range().ok()?))?;
    Some(Asked { header, request })
}

/// Reads an entry's data as a request of the v2 API.
pub(super) fn v2(data: &[u8]) -> Result<V2Request, Malformed> {
    V2Request::decode(data)
}

/// The request of the v2 API inside a request of the v3 log. Its texts may be any bytes, so it is read from them.
pub(super) fn v2_inside(data: &Bytes) -> Result<V2Request, Malformed> {
    let fields = Fields::tolerant(data).filter_map(Result::ok);
    let ranges = fields
        .filter(|field| field.number == V2)
        .map(|field| field.range());
    let last = ranges.filter_map(Result::ok).last();
    v2(last.map_or(&[][..], |range| &data[range]))
}

/// The transaction in a request of the v3 log, and the request without it.
fn split_txn(data: &Bytes) -> Option<(Bytes, Bytes)> {
    if is_put(data) {
        return None;
    }
    let mut txn = None;
    for field in Fields::tolerant(data) {
        let field = field.ok()?;
        // A v2 request has its method there, and something else in the place of a transaction.
        if field.number == V2 {
            return None;
        }
        if field.number == RequestKind::Txn as u32 {
            txn = Some((field.offset, field.range().ok()?));
        }
    }
    let (start, content) = txn?;
    let rest = [&data[..start], &data[content.end..]].concat();
    Some((data.slice(content), rest.into()))
}

/// An entry that etcd carries out and this version does not.
#[derive(Debug, thiserror::Error)]
#[error(
    "entry {index} of term {term} is {what}, which this version of varve does not support. The entry was not \
     applied, and a restart will fail at the same entry. Start etcd on this data directory to continue; you can \
     switch back to varve once etcd has saved a snapshot after this entry"
)]
pub(super) struct NotCarriedOut {
    index: u64,
    term: u64,
    what: String,
}

impl NotCarriedOut {
    pub(super) fn new(entry: &Entry, what: impl Into<String>) -> Self {
        Self {
            index: entry.index,
            term: entry.term,
            what: what.into(),
        }
    }
}

#[cfg(test)]
mod tests;
