//! Watch: many watchers on one bidirectional stream.
//!
//! One task per stream reads requests, drains the store's queue for the stream and sends, one after
//! another. While a client does not read, the task waits in `send`; the store's queue is bounded, and
//! watchers that overflow it catch up from the backend later. While a creation waits for admission, later
//! requests wait behind it, but events are still delivered. Source of the observable behaviour: etcd
//! `server/etcdserver/api/v3rpc/watch.go`.
//!
//! # Invariants
//! 1. A watcher's `created` precedes everything else about it, its `canceled` follows everything: both
//!    are sent by the one task that also sends events.
//! 2. Nothing is sent for an id that is not in `watchers`.

mod encode;
mod outbox;
mod pacer;
mod progress;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{Fuse, FusedFuture as _};
use tokio::sync::Notify;
use tokio::time::Instant;
use varve_diagnosis::reports::Usage;
use varve_mvcc::store::{WatchError, WatchItem, WatchMonitor, WatchStream};
use varve_mvcc::{Event, WatchOptions};
use varve_proto::etcdserverpb::{
    WatchCreateRequest, WatchRequest, watch_create_request::FilterType, watch_request::RequestUnion,
};
use varve_proto::rpc::{RpcError, Status};
use varve_rpc::{RequestCtx, RequestStream, SinkClosed, decode};

use super::admit;
use super::outbound::Outbound;
use crate::admission::cost::Demand;
use crate::member::core::Core;
use crate::member::work::Work;
use crate::observe::load::Client;
use crate::observe::watches::Registration;
use encode::Answer;
use outbox::Outbox;
use pacer::Pacer;

/// Bytes of events taken from the store's queue before requests are looked at again.
const DRAIN_BYTES: usize = 1 << 20;

/// Enough of a key for its prefix.
const CHARGED_KEY_BYTES: usize = 256;

/// The id that stands for no watcher or for all of them.
const NO_WATCHER: i64 = -1;

/// What the stream keeps of a watcher; the rest is in the store.
#[derive(Debug)]
struct Watcher {
    /// The start of its range, whose prefix is charged for its events.
    key: Bytes,
    fragment: bool,
    /// For watchers that asked to hear of progress: whether they were idle since the last tick.
    idle: Option<bool>,
}

/// A create request that has passed admission, or was rejected by it.
struct Creation {
    options: WatchOptions,
    watcher: Watcher,
    /// The client to charge for its events, or why it may not watch.
    admitted: Result<Option<Arc<Client>>, Status>,
}

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    mut requests: RequestStream,
    out: Outbound,
) -> Result<(), Status> {
    let ready = Arc::new(Notify::new());
    let wake = Arc::clone(&ready);
    let stream = core
        .store()
        .watch_stream(Arc::new(move || wake.notify_one()));
    let mut session = Session {
        core,
        outbox: Outbox::new(core, &out, ctx.takes_parts),
        monitor: stream.monitor(),
        stream,
        watchers: HashMap::new(),
        next_id: 0,
        caller: None,
        progress_queued: false,
    };
    let mut ticks = progress::ticker(core.config().watch_progress_notify_interval);
    let mut pacer = Pacer::new(Instant::now());
    let mut half_closed = false;
    let mut closed = pin!(out.closed());
    let mut creating = pin!(Fuse::terminated());
    let mut pause = pin!(Fuse::terminated());
    loop {
        let takes_requests = !half_closed && creating.is_terminated();
        let is_paused = !pause.is_terminated();
        tokio::select! {
            // Requests first: a client that cancels must not wait behind its own flood of events.
            biased;
            creation = &mut creating => session.create(creation).await?,
            () = &mut closed => return Ok(()),
            message = requests.next(), if takes_requests => match message {
                Some(message) => {
                    let message = message?;
                    out.received(message.len());
                    if let Some(create) = session.request(message).await? {
                        creating.set(admit_creation(core, ctx, create).fuse());
                    }
                }
                // The client may close its side and still listen.
                None => half_closed = true,
            },
            () = &mut pause => {}
            () = ready.notified(), if !is_paused => {
                let now = Instant::now();
                let revisions = session.drain(now).await?;
                let is_busy = pacer.drained(now, revisions);
                let backlog = session.monitor.queued_bytes();
                if is_busy && backlog < pacer::MAX_BACKLOG_BYTES {
                    pause.set(tokio::time::sleep(pacer::PAUSE).fuse());
                }
                // The queue wakes this task only when it stops being empty.
                if is_busy || backlog > 0 {
                    ready.notify_one();
                }
            }
            _ = ticks.tick() => session.tick(),
        }
    }
}

async fn admit_creation(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    create: WatchCreateRequest,
) -> Creation {
    let has_filter = |filter: FilterType| create.filters.contains(&filter.into());
    let (no_put, no_delete) = (
        has_filter(FilterType::Noput),
        has_filter(FilterType::Nodelete),
    );
    let watcher = Watcher {
        key: Bytes::copy_from_slice(&create.key[..create.key.len().min(CHARGED_KEY_BYTES)]),
        fragment: create.fragment,
        idle: create.progress_notify.then_some(true),
    };
    let options = WatchOptions {
        id: Some(create.watch_id).filter(|id| *id != 0),
        // An empty key means the smallest one.
        key: if create.key.is_empty() {
            Bytes::from_static(b"\0")
        } else {
            create.key
        },
        end: create.range_end,
        start_revision: create.start_revision,
        no_put,
        no_delete,
        prev_kv: create.prev_kv,
    };
    Creation {
        admitted: may_watch(core, ctx, &options).await,
        options,
        watcher,
    }
}

/// Checks the caller's permission and rate limit, and charges it for the catch-up that the watch needs.
async fn may_watch(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    options: &WatchOptions,
) -> Result<Option<Arc<Client>>, Status> {
    // The stream may have been admitted before authentication was disabled.
    super::before_auth::check(core, ctx)?;
    let mut work = Work::new(core, Instant::now());
    (work.key, work.request_bytes) = (options.key.clone(), options.key.len() + options.end.len());
    let who = admit::exempt(&mut work, ctx).await?;
    // Checked first, because the credentials can become outdated during a long wait.
    let permitted = core.access(&who).range(&options.key, &options.end);
    let rates = &core.admission().rates;
    if let Some(client) = work.client.as_ref().filter(|_| !rates.is_empty()) {
        let _waiting = core.metrics().admission().waiting();
        Box::pin(rates.admit_watch(&client.principal)).await;
    }
    permitted?;
    if options.start_revision > 0 {
        let view = core.store().read();
        let missed = view.revision() - options.start_revision.max(view.compact_revision());
        // The catch-up itself runs in the background, where streams take turns.
        work.demand = Demand::read(missed.max(0).unsigned_abs(), 0);
    }
    Ok(work.client.clone())
}

struct Session<'a> {
    core: &'a Arc<Core>,
    outbox: Outbox<'a>,
    stream: WatchStream,
    monitor: WatchMonitor,
    /// As in etcd, a compacted watcher keeps its ID until the client cancels it. The store releases the ID while the
    /// notice is still queued, and that notice would end a new watcher with the same ID.
    watchers: HashMap<i64, Watcher>,
    next_id: i64,
    /// Set once the stream has a watcher.
    caller: Option<(Arc<Client>, Registration<'a>)>,
    /// Whether the store's queue may hold a progress response for all watchers.
    progress_queued: bool,
}

impl Session<'_> {
    /// Handles a request, except that a create request is returned for admission.
    async fn request(&mut self, message: Bytes) -> Result<Option<WatchCreateRequest>, Status> {
        let request: WatchRequest = decode(message)?;
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => return Ok(Some(create)),
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await?,
            Some(RequestUnion::ProgressRequest(_)) => {
                // Unless every watcher is synced there is no answer; the client asks again.
                self.progress_queued |= self.stream.request_progress();
            }
            None => tracing::info!("received an empty watch request"),
        }
        Ok(None)
    }

    async fn create(&mut self, creation: Creation) -> Result<(), Status> {
        // The client would apply an earlier progress response to the new watcher too, ahead of its past events.
        self.send_queued_progress().await?;
        let answer = match self.add_watcher(creation) {
            Ok((watch_id, revision)) => Answer {
                watch_id,
                revision,
                created: true,
                ..Answer::default()
            },
            Err(cancel_reason) => Answer {
                watch_id: NO_WATCHER,
                revision: self.core.store().revision(),
                created: true,
                canceled: true,
                cancel_reason,
                ..Answer::default()
            },
        };
        Ok(self.outbox.send(answer).await?)
    }

    /// Returns the watcher's id and the current revision, or the reason for rejecting it.
    fn add_watcher(&mut self, creation: Creation) -> Result<(i64, i64), String> {
        let client = creation.admitted.map_err(|status| status.to_string())?;
        if let (None, Some(client)) = (&self.caller, client) {
            let registration = self
                .core
                .watches()
                .register(Arc::clone(&client), self.monitor.clone());
            self.caller = Some((client, registration));
        }
        let mut options = creation.options;
        while options.id.is_none() && self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let is_assigned = options.id.is_none();
        let id = *options.id.get_or_insert(self.next_id);
        // The store reports an invalid request, which etcd checks first.
        let has_keys = matches!(&options.end[..], [] | [0]) || options.key < options.end;
        if self.watchers.contains_key(&id) && has_keys && options.start_revision >= 0 {
            return Err(WatchError::DuplicateId.to_string());
        }
        let (_, revision) = self
            .stream
            .watch(options)
            .map_err(|reason| reason.to_string())?;
        self.next_id += i64::from(is_assigned);
        self.watchers.insert(id, creation.watcher);
        Ok((id, revision))
    }

    async fn cancel(&mut self, id: i64) -> Result<(), Status> {
        if !self.watchers.contains_key(&id) {
            return Ok(());
        }
        self.stream.cancel(id);
        // An earlier progress response also covers this watcher, so the events before it cannot be dropped.
        self.send_queued_progress().await?;
        self.watchers.remove(&id);
        // What is still queued for it must not be taken for a later watcher's of the same id.
        self.drain_queued().await?;
        let answer = Answer {
            watch_id: id,
            revision: self.core.store().revision(),
            canceled: true,
            ..Answer::default()
        };
        Ok(self.outbox.send(answer).await?)
    }

    /// Asks for a progress answer on every watcher that wants to hear and was idle. It comes through
    /// the queue, behind the events before it.
    fn tick(&mut self) {
        for (id, watcher) in &mut self.watchers {
            if let Some(idle) = &mut watcher.idle {
                if *idle {
                    self.stream.request_progress_of(*id);
                }
                *idle = true;
            }
        }
    }

    /// Sends a queued progress response for the whole stream. Call it before changing the set of watchers.
    async fn send_queued_progress(&mut self) -> Result<(), Status> {
        if std::mem::take(&mut self.progress_queued) {
            self.drain_queued().await?;
        }
        Ok(())
    }

    /// Sends the items that are queued now. Watchers may refill the queue, so this does not wait for it to be empty.
    async fn drain_queued(&mut self) -> Result<(), Status> {
        for _ in 0..self.monitor.queued_bytes().div_ceil(DRAIN_BYTES) {
            self.drain(Instant::now()).await?;
        }
        Ok(())
    }

    /// Sends queued items, up to [`DRAIN_BYTES`]. Returns how many revisions had events.
    async fn drain(&mut self, now: Instant) -> Result<usize, Status> {
        let (mut revisions, mut newest) = (0, 0);
        if let Some(loads) = self.stream.load_cached(DRAIN_BYTES) {
            crate::runtime::simulate_disk_wait().await;
            for load in loads {
                self.core.disk().offload(load).await?;
            }
        }
        for item in self.stream.drain_loaded(DRAIN_BYTES) {
            match item {
                WatchItem::Events {
                    id,
                    revision,
                    events,
                } => {
                    revisions += usize::from(revision > newest);
                    newest = newest.max(revision);
                    self.push_events(now, id, revision, events).await?;
                }
                WatchItem::Compacted {
                    id,
                    compact_revision,
                } => {
                    if self.watchers.contains_key(&id) {
                        let answer = Answer {
                            watch_id: id,
                            canceled: true,
                            compact_revision,
                            ..Answer::default()
                        };
                        self.outbox.push(answer, Vec::new()).await?;
                    }
                }
                // The member ends; its client watches on at another one.
                WatchItem::Failed { .. } => {
                    self.outbox.flush().await?;
                    return Err(RpcError::Stopped.into());
                }
                WatchItem::Progress { id, mut revision } => {
                    if crate::seeded::RecoveryBug::ProgressPassesEvent.is_enabled() {
                        revision = self.core.store().revision();
                    }
                    if id == NO_WATCHER || self.watchers.contains_key(&id) {
                        let answer = Answer {
                            watch_id: id,
                            revision,
                            ..Answer::default()
                        };
                        self.outbox.push(answer, Vec::new()).await?;
                    }
                }
            }
        }
        self.outbox.flush().await?;
        if let Some((_, registration)) = self.caller.as_ref().filter(|_| revisions > 0) {
            registration.set_sending(None);
        }
        Ok(revisions)
    }

    async fn push_events(
        &mut self,
        now: Instant,
        id: i64,
        revision: i64,
        events: Vec<Bytes>,
    ) -> Result<(), SinkClosed> {
        #[cfg(feature = "failpoints")]
        fail::fail_point!("seededDroppedEvent", revision % 10 == 0, |_| Ok(()));
        let Some(watcher) = self.watchers.get_mut(&id) else {
            return Ok(());
        };
        if let Some(idle) = &mut watcher.idle {
            *idle = false;
        }
        if let Some((client, registration)) = &self.caller {
            client.charge(now, &watcher.key, usage(&events));
            registration.set_sending(Some((id, first_revision(&events, revision))));
        }
        let answer = Answer {
            watch_id: id,
            revision,
            ..Answer::default()
        };
        if watcher.fragment {
            self.outbox.push_fragments(answer, events).await
        } else {
            self.outbox.push(answer, events).await
        }
    }
}

fn usage(events: &[Bytes]) -> Usage {
    let mut usage = Usage::default();
    usage.keys = events.len() as u64;
    usage.response_bytes = events.iter().map(|event| event.len() as u64).sum();
    usage.cost = Demand::read(usage.keys, usage.response_bytes).cost();
    usage
}

/// A catch-up step puts several revisions, up to `last`, in one response.
fn first_revision(events: &[Bytes], last: i64) -> i64 {
    match events {
        [first, _, ..] => Event::decode(first).map_or(last, |event| event.revision()),
        _ => last,
    }
}
