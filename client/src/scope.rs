//! What a client does with keys and revisions on their way: a namespace, and answers in order.
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use varve_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
    WatchResponse, request_op::Request, response_op::Response,
};
use varve_proto::mvccpb::KeyValue;

use crate::requests::range::prefix_end;

/// The part of the store that a client sees, and the newest revision that it has seen there.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    /// Stands before every key. Empty: the client sees everything.
    pub(crate) namespace: Bytes,
    pub(crate) order: Option<Arc<AtomicI64>>,
}

impl Scope {
    /// The namespace `inner` within this one.
    pub(crate) fn push(&mut self, inner: &[u8]) {
        self.namespace = [&self.namespace, inner].concat().into();
    }

    /// The oldest revision that a read starting now may return. Concurrent requests may finish in any order.
    pub(crate) fn floor(&self) -> i64 {
        let newest = self.order.as_ref();
        newest.map_or(0, |newest| newest.load(Ordering::Relaxed))
    }

    /// Records a response's revision, and returns whether it has reached `floor`.
    pub(crate) fn is_in_order(&self, header: Option<&ResponseHeader>, floor: i64) -> bool {
        let (Some(newest), Some(header)) = (&self.order, header) else {
            return true;
        };
        newest.fetch_max(header.revision, Ordering::Relaxed);
        header.revision >= floor
    }
}

/// Requests and answers with keys in them.
pub(crate) trait Keys {
    /// Puts the namespace before the keys of a request.
    fn enter(&mut self, _namespace: &[u8]) {}
    /// Whether a request only reads keys, so that it can be repeated after a stale response.
    fn is_read(&self) -> bool {
        false
    }
    /// Takes the namespace from the keys of an answer.
    fn leave(&mut self, _namespace: &[u8]) {}
    /// The header of an answer.
    fn header(&self) -> Option<&ResponseHeader> {
        None
    }
}

/// An empty key stays so, which the server refuses as it would without a namespace.
fn enter(namespace: &[u8], key: &mut Bytes, end: &mut Bytes) {
    if !key.is_empty() {
        *key = [namespace, key].concat().into();
    }
    if *end == b"\0"[..] {
        *end = prefix_end(namespace);
    } else if !end.is_empty() {
        *end = [namespace, end].concat().into();
    }
}

fn leave<'a>(namespace: &[u8], pairs: impl IntoIterator<Item = &'a mut KeyValue>) {
    for pair in pairs {
        if pair.key.starts_with(namespace) {
            pair.key = pair.key.slice(namespace.len()..);
        }
    }
}

macro_rules! requests_of_a_range {
    ($($request:ty)*) => {
        $(impl Keys for $request {
            fn enter(&mut self, namespace: &[u8]) {
                enter(namespace, &mut self.key, &mut self.range_end);
            }
        })*
    };
}

requests_of_a_range! { DeleteRangeRequest Compare }

impl Keys for RangeRequest {
    fn enter(&mut self, namespace: &[u8]) {
        enter(namespace, &mut self.key, &mut self.range_end);
    }

    fn is_read(&self) -> bool {
        true
    }
}

impl Keys for WatchCreateRequest {
    fn enter(&mut self, namespace: &[u8]) {
        enter(namespace, &mut self.key, &mut self.range_end);
        // The server accepts an empty key here, and would watch from the smallest key of the store.
        if self.key.is_empty() {
            self.key = Bytes::copy_from_slice(namespace);
        }
    }
}

impl Keys for PutRequest {
    fn enter(&mut self, namespace: &[u8]) {
        enter(namespace, &mut self.key, &mut Bytes::new());
    }
}

impl Keys for TxnRequest {
    fn enter(&mut self, namespace: &[u8]) {
        for compare in &mut self.compare {
            compare.enter(namespace);
        }
        for RequestOp { request } in self.success.iter_mut().chain(&mut self.failure) {
            match request {
                Some(Request::RequestRange(request)) => request.enter(namespace),
                Some(Request::RequestPut(request)) => request.enter(namespace),
                Some(Request::RequestDeleteRange(request)) => request.enter(namespace),
                Some(Request::RequestTxn(request)) => request.enter(namespace),
                None => {}
            }
        }
    }

    fn is_read(&self) -> bool {
        let mut operations = self.success.iter().chain(&self.failure);
        operations.all(|operation| match &operation.request {
            Some(Request::RequestRange(_)) | None => true,
            Some(Request::RequestTxn(txn)) => txn.is_read(),
            Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => false,
        })
    }
}

impl Keys for CompactionRequest {}
impl Keys for LeaseTimeToLiveRequest {}

macro_rules! answers {
    ($($answer:ty => |$this:ident, $namespace:ident| $leave:expr;)*) => {
        $(impl Keys for $answer {
            fn leave(&mut self, $namespace: &[u8]) {
                let $this = self;
                $leave;
            }

            fn header(&self) -> Option<&ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

answers! {
    RangeResponse => |answer, namespace| leave(namespace, &mut answer.kvs);
    PutResponse => |answer, namespace| leave(namespace, &mut answer.prev_kv);
    DeleteRangeResponse => |answer, namespace| leave(namespace, &mut answer.prev_kvs);
    TxnResponse => |answer, namespace| {
        for response in answer.responses.iter_mut().filter_map(|op| op.response.as_mut()) {
            match response {
                Response::ResponseRange(answer) => answer.leave(namespace),
                Response::ResponsePut(answer) => answer.leave(namespace),
                Response::ResponseDeleteRange(answer) => answer.leave(namespace),
                Response::ResponseTxn(answer) => answer.leave(namespace),
            }
        }
    };
    WatchResponse => |answer, namespace| {
        for event in &mut answer.events {
            leave(namespace, event.kv.iter_mut().chain(&mut event.prev_kv));
        }
    };
}

impl Keys for CompactionResponse {
    fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }
}

impl Keys for LeaseTimeToLiveResponse {
    fn leave(&mut self, namespace: &[u8]) {
        self.keys.retain(|key| key.starts_with(namespace));
        for key in &mut self.keys {
            *key = key.slice(namespace.len()..);
        }
    }
}

#[cfg(test)]
mod tests;
