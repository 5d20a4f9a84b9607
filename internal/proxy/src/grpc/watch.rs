//! Watches through the proxy.
//!
//! One task per client's stream. What happens in a range comes from a watcher that all clients of that range share
//! (`line`); a client that does not read is taken out of it, and reads the history on its own once it has room.
//!
//! # Invariants
//! 1. A watcher's `created` precedes everything else about it: both go through the stream's queue.
//! 2. Create requests are answered in order, because clients match the responses by position. The next request is read
//!    only after the previous `created` was sent.
//! 3. Sends to a client never block: a watcher overflows only if its client is stalled or far behind (`queue`).
//! 4. A request that waits for the cluster never delays the events of other watchers.
mod group;
mod item;
mod queue;
mod receiver;
mod response;

use std::collections::HashMap;
use std::sync::Arc;

use http::HeaderValue;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use varve_client::Client;
use varve_proto::etcdserverpb::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
    watch_request::RequestUnion,
};
use varve_proto::rpc::{Method, RpcError, Status};
use varve_rpc::{RequestStream, ResponseSink, SinkClosed, decode};

use super::leader::{self, LeaderLost};
use super::upstream::call;
pub(super) use group::Ranges;
use group::{Range, WatcherId};
use item::Item;
use queue::Queue;
use receiver::Receiver;
use response::header;

/// The id of watchers that were refused.
const NO_WATCHER: i64 = -1;

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    ranges: &Arc<Ranges>,
    client: Client,
    token: Option<HeaderValue>,
    probe: Option<&LeaderLost>,
    mut requests: RequestStream,
    out: ResponseSink,
) -> Result<(), Status> {
    let (queue, mut items) = Queue::new();
    let queue = Arc::new(queue);
    let mut session = Session {
        ranges: Arc::clone(ranges),
        client,
        token,
        requires_leader: probe.is_some(),
        queue: Arc::clone(&queue),
        checking: JoinSet::new(),
        watchers: HashMap::new(),
        next_id: 0,
        creating: None,
    };
    let mut half_closed = false;
    loop {
        let is_creating = session.creating.is_some() || !session.checking.is_empty();
        tokio::select! {
            () = out.closed() => return Ok(()),
            () = leader::lost(probe) => return Err(RpcError::NoLeader.into()),
            message = requests.next(), if !half_closed && !is_creating => match message {
                Some(message) => session.request(decode(message?)?),
                None => half_closed = true,
            },
            Some(checked) = session.checking.join_next() => {
                let (create, revision) = checked.map_err(|error| Status::internal(error.to_string()))?;
                session.create(&create, revision);
            }
            Some(item) = items.recv() => session.send(&item, &out).await?,
            () = queue.overflowed() => {
                session.send_queued(&mut items, &out).await?;
                session.catch_up();
            }
        }
    }
}

struct Session {
    ranges: Arc<Ranges>,
    client: Client,
    token: Option<HeaderValue>,
    requires_leader: bool,
    queue: Arc<Queue>,
    /// The permission check of the current create request, if any.
    checking: JoinSet<(WatchCreateRequest, Result<i64, Status>)>,
    watchers: HashMap<i64, (Range, WatcherId)>,
    next_id: i64,
    /// The watcher whose `created` has not been sent.
    creating: Option<i64>,
}

impl Session {
    /// Starts a request. Its response goes through the queue.
    fn request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) if create.start_revision < 0 => {
                self.reject(RpcError::Compacted.text());
            }
            Some(RequestUnion::CreateRequest(create)) => self.check_permission(create),
            Some(RequestUnion::CancelRequest(cancel)) => {
                if let Some((range, seat)) = self.watchers.remove(&cancel.watch_id) {
                    let revision = self.ranges.leave(&range, seat);
                    self.queue.push(Item::answer(WatchResponse {
                        header: Some(header(revision)),
                        watch_id: cancel.watch_id,
                        canceled: true,
                        ..WatchResponse::default()
                    }));
                }
            }
            // etcd's proxy does not know it either: each watcher behind it is somewhere else.
            Some(RequestUnion::ProgressRequest(_)) | None => {
                tracing::debug!("the proxy does not support watch progress requests");
            }
        }
    }

    /// Rejects a create request.
    fn reject(&mut self, reason: &str) {
        self.creating = Some(NO_WATCHER);
        self.queue.push(Item::answer(WatchResponse {
            header: Some(header(0)),
            watch_id: NO_WATCHER,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..WatchResponse::default()
        }));
    }

    /// Finishes a create request, given the result of its permission check.
    fn create(&mut self, create: &WatchCreateRequest, revision: Result<i64, Status>) {
        let revision = match revision {
            Ok(revision) => revision,
            Err(status) => return self.reject(status.message()),
        };
        let end = &create.range_end;
        if !(end.is_empty() || *end > create.key || end[..] == [0]) {
            return self.reject("");
        }
        let id = self.next_id;
        self.next_id += 1;
        let range = Range::new(create, self.requires_leader);
        let receiver = Receiver::new(id, create, Arc::clone(&self.queue));
        let seat = self
            .ranges
            .join(&range, receiver, revision, self.token.clone());
        self.watchers.insert(id, (range, seat));
        self.creating = Some(id);
    }

    /// Starts a read that checks whether the client may watch the range, and yields the member's revision.
    fn check_permission(&mut self, create: WatchCreateRequest) {
        let mut request = RangeRequest {
            key: create.key.clone(),
            range_end: create.range_end.clone(),
            serializable: true,
            count_only: true,
            limit: 1,
            ..RangeRequest::default()
        };
        if request.key.is_empty() {
            (request.key, request.range_end) = ("\0".into(), "\0".into());
        }
        self.ranges.namespace().enter_range(&mut request);
        let client = self.client.clone();
        self.checking.spawn(async move {
            let response = call::<RangeResponse>(&client, Method::Range, &request).await;
            let revision = response.map(|response| response.header.unwrap_or_default().revision);
            (create, revision)
        });
    }

    /// Watchers that fell behind read on from where they were.
    fn catch_up(&mut self) {
        for (range, seat) in self.watchers.values() {
            self.ranges.return_to(range, *seat, self.token.clone());
        }
    }

    /// Sends the items that are queued now.
    async fn send_queued(
        &mut self,
        items: &mut mpsc::UnboundedReceiver<Item>,
        out: &ResponseSink,
    ) -> Result<(), SinkClosed> {
        for _ in 0..items.len() {
            if let Ok(item) = items.try_recv() {
                self.send(&item, out).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, item: &Item, out: &ResponseSink) -> Result<(), SinkClosed> {
        self.queue.taken(item);
        let id = item.watch_id();
        // A watcher's first item is its `created`.
        self.creating.take_if(|creating| *creating == id);
        if item.is_last() {
            self.watchers.remove(&id);
        }
        self.queue.limit_if_stalled(out.send(item.encode())).await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for (range, seat) in std::mem::take(&mut self.watchers).into_values() {
            self.ranges.leave(&range, seat);
        }
    }
}
