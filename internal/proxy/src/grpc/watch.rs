//! Watches through the proxy.
//!
//! One task per client's stream. What happens in a range comes from a watcher that all clients of that range share
//! (`line`); a client that does not read is taken out of it, and reads the history on its own once it has room.
//!
//! # Invariants
//! 1. A watcher's `created` precedes everything else about it: both go through the stream's queue.
//! 2. Create requests are answered in order, because clients match the responses by position. The next request is read
//!    only after the previous `created` was sent.
//! 3. Sends to a client never block: a response is not queued if its queue is full.
mod group;
mod receiver;
mod response;

use std::collections::HashMap;
use std::sync::Arc;

use http::HeaderValue;
use tokio::sync::{Notify, mpsc};
use varve_client::Client;
use varve_proto::etcdserverpb::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
    watch_request::RequestUnion,
};
use varve_rpc::{Method, RequestStream, ResponseSink, RpcError, SinkClosed, Status, decode};

use super::leader::{self, LeaderLost};
use super::upstream::call;
pub(super) use group::Ranges;
use group::{Range, WatcherId};
use receiver::{Item, Receiver};
use response::header;

/// Answers that wait for a client.
const QUEUE: usize = 1024;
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
    let (queue, mut items) = mpsc::channel(QUEUE);
    let mut session = Session {
        ranges: Arc::clone(ranges),
        client,
        token,
        queue,
        behind: Arc::default(),
        watchers: HashMap::new(),
        next_id: 0,
        creating: None,
    };
    let behind = Arc::clone(&session.behind);
    let mut half_closed = false;
    loop {
        tokio::select! {
            () = out.closed() => return Ok(()),
            () = leader::lost(probe) => return Err(RpcError::NoLeader.into()),
            message = requests.next(), if !half_closed && session.creating.is_none() => match message {
                Some(message) => {
                    let request: WatchRequest = decode(message?)?;
                    if let Some(answer) = session.request(request).await? {
                        // A canceled watcher's queued events precede its `canceled`.
                        session.send_queued(&mut items, &out).await?;
                        out.send(answer.encode()).await?;
                    }
                }
                None => half_closed = true,
            },
            Some(item) = items.recv() => session.send(&item, &out).await?,
            () = behind.notified() => {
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
    queue: mpsc::Sender<Item>,
    /// Told when a watcher was taken out because the queue was full.
    behind: Arc<Notify>,
    watchers: HashMap<i64, (Range, WatcherId)>,
    next_id: i64,
    /// The watcher whose `created` has not been sent.
    creating: Option<i64>,
}

impl Session {
    /// Carries out a request. Returns what has to be answered at once.
    async fn request(&mut self, request: WatchRequest) -> Result<Option<Item>, SinkClosed> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => Ok(self.create(create).await),
            Some(RequestUnion::CancelRequest(cancel)) => {
                let id = cancel.watch_id;
                Ok(self.watchers.remove(&id).map(|(range, seat)| {
                    let revision = self.ranges.leave(&range, seat);
                    Item::answer(WatchResponse {
                        header: Some(header(revision)),
                        watch_id: id,
                        canceled: true,
                        ..WatchResponse::default()
                    })
                }))
            }
            // etcd's proxy does not know it either: each watcher behind it is somewhere else.
            Some(RequestUnion::ProgressRequest(_)) | None => {
                tracing::debug!("the proxy does not support watch progress requests");
                Ok(None)
            }
        }
    }

    async fn create(&mut self, create: WatchCreateRequest) -> Option<Item> {
        let refused = |reason: String| {
            Some(Item::answer(WatchResponse {
                header: Some(header(0)),
                watch_id: NO_WATCHER,
                created: true,
                canceled: true,
                cancel_reason: reason,
                ..WatchResponse::default()
            }))
        };
        if create.start_revision < 0 {
            return refused(RpcError::Compacted.text().to_owned());
        }
        let revision = match self.may_watch(&create).await {
            Ok(revision) => revision,
            Err(status) => return refused(status.message().to_owned()),
        };
        let end = &create.range_end;
        if !(end.is_empty() || *end > create.key || end[..] == [0]) {
            return refused(String::new());
        }
        let id = self.next_id;
        self.next_id += 1;
        let range = Range::new(&create);
        let receiver = Receiver::new(id, &create, self.queue.clone(), Arc::clone(&self.behind));
        let seat = self
            .ranges
            .join(&range, receiver, revision, self.token.clone());
        self.watchers.insert(id, (range, seat));
        self.creating = Some(id);
        None
    }

    /// Whether the client may read the range; the revision of the member that says so.
    async fn may_watch(&self, create: &WatchCreateRequest) -> Result<i64, Status> {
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
        let answer: RangeResponse = call(&self.client, Method::Range, &request).await?;
        Ok(answer.header.map_or(0, |header| header.revision))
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
        items: &mut mpsc::Receiver<Item>,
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
        let id = item.watch_id();
        // A watcher's first item is its `created`.
        self.creating.take_if(|creating| *creating == id);
        if item.is_last() {
            self.watchers.remove(&id);
        }
        out.send(item.encode()).await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for (range, seat) in std::mem::take(&mut self.watchers).into_values() {
            self.ranges.leave(&range, seat);
        }
    }
}
