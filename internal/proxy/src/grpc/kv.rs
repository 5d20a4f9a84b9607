//! Keys through the proxy: the cache in front, the namespace on the way.
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::HeaderValue;
use varve_client::Client;
use varve_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};
use varve_proto::prost::Message as _;
use varve_proto::rpc::{Method, RpcError, Status};
use varve_rpc::decode;

use super::cache::{Cache, CacheKey};
use super::leasing::Leasing;
use super::namespace::Namespace;
use super::ordering::Ordering;
use super::upstream::{self, call, refusal};
use crate::grpc::metrics::ProxyMetrics;

/// The key-value service.
#[derive(Debug)]
pub(super) struct Kv {
    cache: Cache,
    namespace: Namespace,
    ordering: Option<Ordering>,
    /// Begins when the proxy serves.
    leasing: OnceLock<Arc<Leasing>>,
    metrics: Arc<ProxyMetrics>,
}

impl Kv {
    pub(super) fn new(namespace: Namespace, is_ordered: bool, metrics: Arc<ProxyMetrics>) -> Self {
        Self {
            cache: Cache::default(),
            namespace,
            ordering: is_ordered.then(Ordering::default),
            leasing: OnceLock::new(),
            metrics,
        }
    }

    /// Owns keys from now on, by others under this prefix.
    pub(super) fn own_keys(&self, client: Client, prefix: &str) {
        let namespace = self.namespace.clone();
        self.leasing
            .get_or_init(|| Leasing::start(client, namespace, prefix));
    }

    /// Answers a call; `client` speaks for whoever sent `token`.
    pub(super) async fn call(
        &self,
        method: Method,
        client: &Client,
        token: Option<&HeaderValue>,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        let answer = match method {
            Method::Range => self.range(client, token, message).await,
            Method::Put => self.put(client, message).await,
            Method::DeleteRange => self.delete_range(client, message).await,
            Method::Txn => self.txn(client, message).await,
            _ => self.compact(client, message).await,
        };
        self.metrics.cached(self.cache.len());
        answer
    }

    async fn range(
        &self,
        client: &Client,
        token: Option<&HeaderValue>,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        let request: RangeRequest = decode(message)?;
        let question = CacheKey::new(token, &request);
        if request.serializable {
            let known = self.cache.get(&question, request.revision);
            self.metrics.looked_up(!matches!(known, Ok(None)));
            if let Some(answer) = known.map_err(|_| Status::from(RpcError::Compacted))? {
                return Ok(answer);
            }
        }
        let writes = self.cache.writes();
        let answer = self.read(client, token, request.clone()).await?;
        self.cache.add(question, &request, answer.clone(), writes);
        Ok(answer)
    }

    /// Reads at the cluster.
    async fn read(
        &self,
        client: &Client,
        token: Option<&HeaderValue>,
        mut request: RangeRequest,
    ) -> Result<Bytes, Status> {
        self.needs_key(&request.key)?;
        self.namespace.enter_range(&mut request);
        if let Some(leasing) = self.leasing.get().filter(|_| !request.serializable) {
            let mut answer = leasing.range(client, token, &request).await?;
            self.namespace.strip(&mut answer.kvs);
            return Ok(answer.encode_to_vec().into());
        }
        let Some(ordering) = &self.ordering else {
            return self.read_once(client, &request).await;
        };
        let floor = ordering.floor();
        if request.serializable {
            for _ in 0..Ordering::attempts(client.endpoints().len()) {
                let answer = self.read_once(client, &request).await?;
                if ordering.admits(revision(&answer), floor) {
                    return Ok(answer);
                }
            }
            request.serializable = false;
        }
        let answer = self.read_once(client, &request).await?;
        ordering.confirm(revision(&answer), floor);
        Ok(answer)
    }

    async fn read_once(&self, client: &Client, request: &RangeRequest) -> Result<Bytes, Status> {
        if self.namespace.is_empty() {
            let method = upstream::upstream(Method::Range);
            return client
                .call(method, &request.encode_to_vec())
                .await
                .map_err(refusal);
        }
        let mut answer: RangeResponse = call(client, Method::Range, request).await?;
        self.namespace.strip(&mut answer.kvs);
        Ok(answer.encode_to_vec().into())
    }

    async fn put(&self, client: &Client, message: Bytes) -> Result<Bytes, Status> {
        let mut request: PutRequest = decode(message.clone())?;
        self.needs_key(&request.key)?;
        let key = request.key.clone();
        self.cache.invalidate(&key, b"");
        let answer = if self.passes_on() {
            forward(client, Method::Put, &message).await
        } else {
            request.key = self.namespace.key(&key);
            let answer = self.write_put(client, request).await;
            answer.map(|mut answer| {
                self.namespace.strip(&mut answer.prev_kv);
                answer.encode_to_vec().into()
            })
        };
        self.cache.invalidate(&key, b"");
        answer
    }

    async fn delete_range(&self, client: &Client, message: Bytes) -> Result<Bytes, Status> {
        let mut request: DeleteRangeRequest = decode(message.clone())?;
        self.needs_key(&request.key)?;
        let (key, end) = (request.key.clone(), request.range_end.clone());
        self.cache.invalidate(&key, &end);
        let answer = if self.passes_on() {
            forward(client, Method::DeleteRange, &message).await
        } else {
            self.namespace
                .enter(&mut request.key, &mut request.range_end);
            let answer = self.write_delete(client, request).await;
            answer.map(|mut answer| {
                self.namespace.strip(&mut answer.prev_kvs);
                answer.encode_to_vec().into()
            })
        };
        self.cache.invalidate(&key, &end);
        answer
    }

    async fn txn(&self, client: &Client, message: Bytes) -> Result<Bytes, Status> {
        let request = decode::<TxnRequest>(message.clone());
        let mut ranges = Vec::new();
        match &request {
            Ok(request) => touched(request, &mut ranges),
            // The cluster accepts deeper nesting than prost decodes. Such a transaction may write any key.
            Err(_) => ranges.push((b"", b"\0")),
        }
        self.cache.invalidate_ranges(&ranges);
        let answer = if self.passes_on() {
            forward(client, Method::Txn, &message).await
        } else {
            let mut inner = request.clone()?;
            self.namespace.enter_txn(&mut inner);
            let answer = self.write_txn(client, inner).await;
            answer.map(|mut answer| {
                self.namespace.strip_txn(&mut answer);
                answer.encode_to_vec().into()
            })
        };
        self.cache.invalidate_ranges(&ranges);
        answer
    }

    /// Whether writes reach the cluster as they came.
    fn passes_on(&self) -> bool {
        self.namespace.is_empty() && self.leasing.get().is_none()
    }

    async fn write_put(&self, client: &Client, request: PutRequest) -> Result<PutResponse, Status> {
        let Some(leasing) = self.leasing.get() else {
            return call(client, Method::Put, &request).await;
        };
        let request = request_op::Request::RequestPut(request);
        match leasing.write(client, request).await? {
            (header, response_op::Response::ResponsePut(mut answer)) => {
                answer.header = Some(header);
                Ok(answer)
            }
            _ => Err(wrong_answer()),
        }
    }

    async fn write_delete(
        &self,
        client: &Client,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let Some(leasing) = self.leasing.get() else {
            return call(client, Method::DeleteRange, &request).await;
        };
        let request = request_op::Request::RequestDeleteRange(request);
        match leasing.write(client, request).await? {
            (header, response_op::Response::ResponseDeleteRange(mut answer)) => {
                answer.header = Some(header);
                Ok(answer)
            }
            _ => Err(wrong_answer()),
        }
    }

    async fn write_txn(&self, client: &Client, request: TxnRequest) -> Result<TxnResponse, Status> {
        let Some(leasing) = self.leasing.get().filter(|_| !is_read_only(&request)) else {
            return call(client, Method::Txn, &request).await;
        };
        let request = request_op::Request::RequestTxn(request);
        match leasing.write(client, request).await? {
            (header, response_op::Response::ResponseTxn(mut answer)) => {
                answer.header = Some(header);
                Ok(answer)
            }
            _ => Err(wrong_answer()),
        }
    }

    async fn compact(&self, client: &Client, message: Bytes) -> Result<Bytes, Status> {
        let request: CompactionRequest = decode(message.clone())?;
        let answer = forward(client, Method::Compact, &message).await?;
        self.cache.compact(request.revision);
        Ok(answer)
    }

    /// The cluster would refuse an empty key; behind a prefix it would not notice.
    fn needs_key(&self, key: &[u8]) -> Result<(), Status> {
        if key.is_empty() && !self.namespace.is_empty() {
            return Err(RpcError::EmptyKey.into());
        }
        Ok(())
    }
}

/// Collects what a transaction may write, compare or read, so that later reads are no older than what it saw.
fn touched<'r>(request: &'r TxnRequest, ranges: &mut Vec<(&'r [u8], &'r [u8])>) {
    for compare in &request.compare {
        ranges.push((&compare.key, &compare.range_end));
    }
    for RequestOp { request } in request.success.iter().chain(&request.failure) {
        match request {
            Some(request_op::Request::RequestPut(put)) => ranges.push((&put.key, b"")),
            Some(request_op::Request::RequestDeleteRange(delete)) => {
                ranges.push((&delete.key, &delete.range_end));
            }
            Some(request_op::Request::RequestTxn(txn)) => touched(txn, ranges),
            Some(request_op::Request::RequestRange(range)) => {
                ranges.push((&range.key, &range.range_end));
            }
            None => {}
        }
    }
}

/// The revision in the header of an encoded `RangeResponse`.
fn revision(response: &Bytes) -> i64 {
    let response = RangeResponse::decode(response.clone()).unwrap_or_default();
    response.header.map_or(0, |header| header.revision)
}

/// Whether a transaction only reads. One with others in it counts as a write.
fn is_read_only(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| {
        matches!(
            op.request,
            Some(request_op::Request::RequestRange(_)) | None
        )
    })
}

fn wrong_answer() -> Status {
    Status::internal("unexpected response type from the cluster")
}

/// Passes a call on as it is.
pub(super) async fn forward(
    client: &Client,
    method: Method,
    message: &[u8],
) -> Result<Bytes, Status> {
    client
        .call(upstream::upstream(method), message)
        .await
        .map_err(refusal)
}
