//! `--experimental-leasing-prefix`: linearizable reads from memory, while nobody else may write.
//!
//! A proxy owns a key as long as the cluster has another key for it, under the prefix, that hangs on the proxy's lease.
//! All proxies write a key only if nobody else owns it, in the same transaction. Otherwise they ask the owner to let go,
//! by a word in the key of ownership, and wait until that is gone. Keys and the word are etcd's, so that its proxies and
//! ours can stand beside each other. Whoever writes without a proxy is not noticed, as in etcd.
//!
//! # Invariants
//! 1. An answer comes from memory only while the lease is known to live (`owned`), and no write is under way.
//! 2. A write whose outcome is unknown ends the ownership: it may take effect later, and then only if nobody else
//!    owns the key.
//! 3. Whoever asks an owner to let go does so after the owner's watcher has begun (`session`).
//! 4. The proxy stops serving a key from memory before it deletes the ownership key (`session`).
//!
//! Source of keys and values: etcd `client/v3/leasing`.
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use varve_client::{Client, prefix_end};
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::response_op::Response;
use varve_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse,
};
use varve_proto::rpc::{Method, Status};

use super::namespace::Namespace;
use super::upstream::call;
use owned::{Owned, Step, Version, Write};

mod owned;
mod session;

/// What a key of ownership says when its owner is to let go.
const REVOKE: &[u8] = b"REVOKE";

/// Longest wait for news of an owner before looks at the cluster are repeated.
const PATIENCE: Duration = Duration::from_secs(1);

/// Keys by which this proxy owns others.
#[derive(Debug)]
pub(super) struct Leasing {
    /// Speaks for the proxy itself.
    client: Client,
    namespace: Namespace,
    prefix: Bytes,
    owned: Mutex<Owned>,
    /// Changes whenever somebody, anywhere, has let go of a key.
    released: watch::Sender<()>,
    /// Keys of ownership that the session is to delete.
    unwanted: mpsc::UnboundedSender<Bytes>,
}

impl Leasing {
    /// Begins to own keys in the background. `prefix` stands behind that of the namespace.
    pub(super) fn start(client: Client, namespace: Namespace, prefix: &str) -> Arc<Self> {
        let (unwanted, to_delete) = mpsc::unbounded_channel();
        let leasing = Arc::new(Self {
            client,
            prefix: namespace.key(prefix.as_bytes()),
            namespace,
            owned: Mutex::default(),
            released: watch::Sender::default(),
            unwanted,
        });
        drop(tokio::spawn(session::run(Arc::clone(&leasing), to_delete)));
        leasing
    }

    /// The key by which `key` is owned. Both are the cluster's names.
    fn owner_key(&self, key: &Bytes) -> Bytes {
        let name = self.namespace.leave(key);
        [&self.prefix[..], &name.unwrap_or_default()]
            .concat()
            .into()
    }

    /// The same for a range. An end outside the namespace stands for all keys.
    fn owner_range(&self, key: &Bytes, end: &Bytes) -> (Bytes, Bytes) {
        let owner_end = match self.namespace.leave(end) {
            _ if end.is_empty() => Bytes::new(),
            Some(name) if name[..] != *b"\0" => [&self.prefix[..], &name].concat().into(),
            _ => prefix_end(&self.prefix),
        };
        (self.owner_key(key), owner_end)
    }

    /// Reads at the cluster, or from memory what this proxy owns. Single keys are taken into its possession.
    pub(super) async fn range(
        &self,
        client: &Client,
        token: Option<&HeaderValue>,
        request: &RangeRequest,
    ) -> Result<RangeResponse, Status> {
        if !request.range_end.is_empty() || request.revision != 0 {
            return call(client, Method::Range, request).await;
        }
        let reader = Bytes::copy_from_slice(token.map_or(b"", |token| token.as_bytes()));
        let owner = self.owner_key(&request.key);
        let may_take = !request.serializable;
        let step = self
            .owned
            .lock()
            .read(&owner, &reader, may_take, Instant::now());
        let whole = RangeRequest {
            key: request.key.clone(),
            serializable: request.serializable,
            ..RangeRequest::default()
        };
        let known = match step {
            Step::Known(known) => known,
            Step::Ask(version) => {
                let found: RangeResponse = call(client, Method::Range, &whole).await?;
                if let Some(version) = version.filter(|_| may_take) {
                    self.owned.lock().learn(&owner, version, &found, reader);
                }
                found
            }
            Step::Take { lease, version } => {
                let taken = self.take(client, &owner, lease, version, &whole, reader);
                match taken.await {
                    Some(found) => found,
                    // The rights to own keys may be missing, not those to read them.
                    None => call(client, Method::Range, &whole).await?,
                }
            }
        };
        Ok(owned::selected(known, request))
    }

    /// Reads a key and becomes its owner, unless there is one or the key hangs on a lease: it would end unnoticed.
    async fn take(
        &self,
        client: &Client,
        owner: &Bytes,
        lease: i64,
        version: Version,
        request: &RangeRequest,
        reader: Bytes,
    ) -> Option<RangeResponse> {
        let read = || op(Request::RequestRange(request.clone()));
        let own = PutRequest {
            key: owner.clone(),
            lease,
            ..PutRequest::default()
        };
        let has_no_lease = Compare {
            target: CompareTarget::Lease.into(),
            key: request.key.clone(),
            target_union: Some(TargetUnion::Lease(0)),
            ..Compare::default()
        };
        let txn = TxnRequest {
            compare: vec![created_before(owner, &Bytes::new(), 1), has_no_lease],
            success: vec![read(), op(Request::RequestPut(own))],
            failure: vec![read()],
        };
        let mut taking = PendingAcquire {
            leasing: self,
            owner,
            is_settled: false,
        };
        let answer: TxnResponse = call(client, Method::Txn, &txn).await.ok()?;
        taking.is_settled = true;
        let header = answer.header.unwrap_or_default();
        let revision = answer.succeeded.then_some(header.revision);
        let found = answer.responses.into_iter().next()?.response?;
        let Response::ResponseRange(mut found) = found else {
            return None;
        };
        found.header = Some(header);
        let mut owned = self.owned.lock();
        match revision {
            Some(revision) => owned.taken(owner, version, revision, &found, reader),
            None => owned.not_taken(owner),
        }
        Some(found)
    }

    /// Carries out a write once nobody else owns what it concerns. The header is the whole write's.
    pub(super) async fn write(
        &self,
        client: &Client,
        request: Request,
    ) -> Result<(ResponseHeader, Response), Status> {
        let mut ranges = Vec::new();
        self.written(&request, &mut ranges);
        ranges.sort_unstable();
        ranges.dedup();
        let _reservation = Reservation::new(self, &ranges);
        // For each range, a revision at which no other proxy owned a key in it.
        let mut unowned_at = vec![0; ranges.len()];
        loop {
            let mut released = self.released.subscribe();
            let mut writing = PendingWrite::begin(self, &ranges);
            let txn = TxnRequest {
                compare: writing.guards(&ranges, &unowned_at),
                success: vec![op(request.clone())],
                failure: Vec::new(),
            };
            let answer: TxnResponse = call(client, Method::Txn, &txn).await?;
            writing.is_settled = true;
            drop(writing);
            if answer.succeeded {
                let done = answer
                    .responses
                    .into_iter()
                    .next()
                    .and_then(|op| op.response);
                let done = done.ok_or_else(|| {
                    Status::internal("the cluster returned an empty transaction response")
                })?;
                return Ok((answer.header.unwrap_or_default(), done));
            }
            if self.ask_owners(client, &ranges, &mut unowned_at).await? {
                // A lost message must not end in a wait for ever: the cluster is asked again.
                drop(tokio::time::timeout(PATIENCE, released.changed()).await);
            }
        }
    }

    /// The keys of ownership for everything that a request may write. As deep as prost decodes, which is bounded.
    fn written(&self, request: &Request, ranges: &mut Vec<(Bytes, Bytes)>) {
        let range = match request {
            Request::RequestRange(_) => return,
            Request::RequestPut(put) => self.owner_range(&put.key, &Bytes::new()),
            Request::RequestDeleteRange(delete) => self.owner_range(&delete.key, &delete.range_end),
            Request::RequestTxn(txn) => {
                let ops = txn.success.iter().chain(&txn.failure);
                for request in ops.filter_map(|op| op.request.as_ref()) {
                    self.written(request, ranges);
                }
                return;
            }
        };
        ranges.push(range);
    }

    /// Asks other proxies to release their keys in these ranges, and returns whether they own any. Advances
    /// `unowned_at` for each range in which they own none.
    async fn ask_owners(
        &self,
        client: &Client,
        ranges: &[(Bytes, Bytes)],
        unowned_at: &mut [i64],
    ) -> Result<bool, Status> {
        let mut has_owner = false;
        for ((key, end), unowned_at) in ranges.iter().zip(unowned_at) {
            let request = RangeRequest {
                key: key.clone(),
                range_end: end.clone(),
                ..RangeRequest::default()
            };
            let mut found: RangeResponse = call(client, Method::Range, &request).await?;
            let lease = self.owned.lock().lease();
            found.kvs.retain(|kv| Some(kv.lease) != lease);
            if found.kvs.is_empty() {
                *unowned_at = found.header.map_or(0, |header| header.revision);
            }
            has_owner |= !found.kvs.is_empty();
            for kv in found.kvs.into_iter().filter(|kv| kv.value != REVOKE) {
                let ask = PutRequest {
                    key: kv.key.clone(),
                    value: Bytes::from_static(REVOKE),
                    // It stays the owner's.
                    ignore_lease: true,
                    ..PutRequest::default()
                };
                let txn = if_created_at(kv.key, kv.create_revision, Request::RequestPut(ask));
                let _: TxnResponse = call(client, Method::Txn, &txn).await?;
            }
        }
        Ok(has_owner)
    }

    /// Has the session delete a key of ownership. Without a session it goes with the lease.
    fn discard(&self, owner: &Bytes) {
        drop(self.unwanted.send(owner.clone()));
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// True of keys that were created before this revision, or are not there.
fn created_before(key: &Bytes, end: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        range_end: end.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

/// Does something if a key is still the one that was created at this revision.
fn if_created_at(key: Bytes, revision: i64, then: Request) -> TxnRequest {
    let is_there = Compare {
        target: CompareTarget::Create.into(),
        key,
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    };
    TxnRequest {
        compare: vec![is_there],
        success: vec![op(then)],
        failure: Vec::new(),
    }
}

/// An attempt to own a key. Dropped without an outcome, it may have succeeded.
struct PendingAcquire<'l> {
    leasing: &'l Leasing,
    owner: &'l Bytes,
    is_settled: bool,
}

impl Drop for PendingAcquire<'_> {
    fn drop(&mut self) {
        if !self.is_settled {
            self.leasing.owned.lock().not_taken(self.owner);
            self.leasing.discard(self.owner);
        }
    }
}

/// Stops this proxy from acquiring keys in the ranges of a write. Otherwise its own reads could starve the write.
struct Reservation<'l> {
    leasing: &'l Leasing,
    ranges: &'l [(Bytes, Bytes)],
}

impl<'l> Reservation<'l> {
    fn new(leasing: &'l Leasing, ranges: &'l [(Bytes, Bytes)]) -> Self {
        leasing.owned.lock().reserve(ranges);
        Self { leasing, ranges }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.leasing.owned.lock().unreserve(self.ranges);
    }
}

/// A write under way. Dropped without an outcome, it may take effect at any time.
struct PendingWrite<'l> {
    leasing: &'l Leasing,
    /// Owned keys that it concerns.
    keys: Vec<(Bytes, Write)>,
    is_settled: bool,
}

impl<'l> PendingWrite<'l> {
    fn begin(leasing: &'l Leasing, ranges: &[(Bytes, Bytes)]) -> Self {
        let mut owned = leasing.owned.lock();
        let mut keys = Vec::new();
        for range in ranges {
            for owner in owned.keys_in(range) {
                keys.extend(owned.begin_write(&owner).map(|write| (owner, write)));
            }
        }
        Self {
            leasing,
            keys,
            is_settled: false,
        }
    }

    /// Comparisons that fail if another proxy owns a written key.
    fn guards(&self, ranges: &[(Bytes, Bytes)], unowned_at: &[i64]) -> Vec<Compare> {
        let guards = ranges.iter().zip(unowned_at).map(|((key, end), since)| {
            let own = self
                .keys
                .iter()
                .find(|(owner, _)| owner == key && end.is_empty());
            let owned_since = own.map_or(0, |(_, write)| write.revision);
            created_before(key, end, owned_since.max(*since) + 1)
        });
        guards.collect()
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        let mut owned = self.leasing.owned.lock();
        for (owner, write) in &self.keys {
            owned.end_write(owner, *write);
            if !self.is_settled {
                owned.let_go(owner, Instant::now());
                self.leasing.discard(owner);
            }
        }
    }
}
