//! A prefix before all keys that clients do not see.
//!
//! Source of the ranges' ends: etcd `client/v3/namespace/util.go`.
use bytes::Bytes;
use varve_client::prefix_end;
use varve_proto::etcdserverpb::{
    RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op, response_op,
};
use varve_proto::mvccpb::KeyValue;

/// End of a range that has none.
const OPEN: &[u8] = b"\0";

/// The prefix; empty for none.
#[derive(Clone, Debug, Default)]
pub(super) struct Namespace(Bytes);

impl Namespace {
    pub(super) fn new(prefix: &str) -> Self {
        Self(Bytes::copy_from_slice(prefix.as_bytes()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The cluster's name of a key.
    pub(super) fn key(&self, key: &[u8]) -> Bytes {
        [&self.0, key].concat().into()
    }

    /// The cluster's end of a range.
    pub(super) fn end(&self, end: &[u8]) -> Bytes {
        match end {
            [] => Bytes::new(),
            OPEN => prefix_end(&self.0),
            _ => self.key(end),
        }
    }

    /// Turns a range into the cluster's.
    pub(super) fn enter(&self, key: &mut Bytes, end: &mut Bytes) {
        if !self.is_empty() {
            (*key, *end) = (self.key(key), self.end(end));
        }
    }

    /// The client's name of a key; `None`: it is outside.
    pub(super) fn leave(&self, key: &Bytes) -> Option<Bytes> {
        key.starts_with(&self.0).then(|| key.slice(self.0.len()..))
    }

    /// Gives pairs their names back.
    pub(super) fn strip<'a>(&self, pairs: impl IntoIterator<Item = &'a mut KeyValue>) {
        for pair in pairs {
            if let Some(key) = self.leave(&pair.key) {
                pair.key = key;
            }
        }
    }

    pub(super) fn enter_range(&self, request: &mut RangeRequest) {
        self.enter(&mut request.key, &mut request.range_end);
    }

    /// Turns a transaction into the cluster's. As deep as prost decodes, which is bounded.
    pub(super) fn enter_txn(&self, request: &mut TxnRequest) {
        for compare in &mut request.compare {
            self.enter(&mut compare.key, &mut compare.range_end);
        }
        for op in request.success.iter_mut().chain(&mut request.failure) {
            self.enter_op(op);
        }
    }

    fn enter_op(&self, op: &mut RequestOp) {
        match &mut op.request {
            Some(request_op::Request::RequestRange(range)) => self.enter_range(range),
            Some(request_op::Request::RequestPut(put)) => put.key = self.key(&put.key),
            Some(request_op::Request::RequestDeleteRange(delete)) => {
                self.enter(&mut delete.key, &mut delete.range_end);
            }
            Some(request_op::Request::RequestTxn(txn)) => self.enter_txn(txn),
            None => {}
        }
    }

    /// Gives the pairs of a transaction's answer their names back.
    pub(super) fn strip_txn(&self, answer: &mut TxnResponse) {
        for ResponseOp { response } in &mut answer.responses {
            match response {
                Some(response_op::Response::ResponseRange(range)) => self.strip(&mut range.kvs),
                Some(response_op::Response::ResponsePut(put)) => self.strip(&mut put.prev_kv),
                Some(response_op::Response::ResponseDeleteRange(delete)) => {
                    self.strip(&mut delete.prev_kvs);
                }
                Some(response_op::Response::ResponseTxn(txn)) => self.strip_txn(txn),
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_within_the_prefix() {
        let namespace = Namespace::new("p/");
        let check = |end: &[u8], expected: &[u8]| assert_eq!(namespace.end(end), expected);
        check(b"", b"");
        check(b"b", b"p/b");
        check(b"\0", b"p0");
        assert_eq!(namespace.key(b"a"), "p/a");
        assert_eq!(namespace.leave(&"p/a".into()), Some("a".into()));
        assert_eq!(namespace.leave(&"q/a".into()), None);
    }

    #[test]
    fn without_a_prefix_nothing_changes() {
        let (mut key, mut end) = (Bytes::from("a"), Bytes::from("\0"));
        Namespace::default().enter(&mut key, &mut end);
        assert_eq!((key, end), ("a".into(), "\0".into()));
    }
}
