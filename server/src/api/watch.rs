//! Watch: many watchers on one bidirectional stream.
//!
//! One task per stream reads requests, drains the store's queue for the stream and sends, one after
//! another. While a client does not read, the task waits in `send`; the store's queue is bounded, and
//! watchers that overflow it catch up from the backend later. Source of the observable behaviour: etcd
//! `server/etcdserver/api/v3rpc/watch.go`.
//!
//! # Invariants
//! 1. A watcher's `created` precedes everything else about it, its `canceled` follows everything: both
//!    are sent by the one task that also sends events.
//! 2. Nothing is sent for an id that is not in `watchers`.

mod encode;
mod progress;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tokio::sync::Notify;
use varve_diagnosis::reports::Usage;
use varve_mvcc::{Event, WatchItem, WatchOptions, WatchStream};
use varve_proto::etcdserverpb::{
    WatchCreateRequest, WatchRequest, watch_create_request::FilterType, watch_request::RequestUnion,
};
use varve_rpc::{RequestCtx, RequestStream, RpcError, SinkClosed, Status, decode};

use super::admit;
use super::outbound::Outbound;
use crate::admission::cost::Demand;
use crate::member::core::Core;
use crate::member::work::Work;
use crate::observe::load::Client;
use crate::observe::metrics::WatchSent;
use crate::observe::watches::Registration;
use encode::Answer;

/// Bytes of events taken from the store's queue before requests are looked at again.
const DRAIN_BYTES: usize = 1 << 20;

/// Added to `--max-request-bytes` for what gRPC itself may take; responses are fragmented above it.
const OVERHEAD_BYTES: usize = 512 * 1024;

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

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    mut requests: RequestStream,
    out: Outbound,
) -> Result<(), Status> {
    let ready = Arc::new(Notify::new());
    let wake = Arc::clone(&ready);
    let mut session = Session {
        core,
        ctx,
        out,
        stream: core
            .store()
            .watch_stream(Arc::new(move || wake.notify_one())),
        watchers: HashMap::new(),
        caller: None,
        fragment_bytes: core
            .config()
            .max_request_bytes
            .saturating_add(OVERHEAD_BYTES),
    };
    let mut ticks = progress::ticker(core.config().watch_progress_notify_interval);
    let mut half_closed = false;
    loop {
        tokio::select! {
            // Requests first: a client that cancels must not wait behind its own flood of events.
            biased;
            () = session.out.closed() => return Ok(()),
            message = requests.next(), if !half_closed => match message {
                Some(message) => {
                    let message = message?;
                    session.out.received(message.len());
                    session.request(message).await?;
                }
                // The client may close its side and still listen.
                None => half_closed = true,
            },
            () = ready.notified() => {
                if session.drain().await? {
                    // There is more; the queue wakes only when it stops being empty.
                    ready.notify_one();
                }
            }
            _ = ticks.tick() => session.tick(),
        }
    }
}

struct Session<'a> {
    core: &'a Arc<Core>,
    ctx: &'a RequestCtx,
    out: Outbound,
    stream: WatchStream,
    watchers: HashMap<i64, Watcher>,
    fragment_bytes: usize,
    /// Set once the stream has a watcher.
    caller: Option<(Arc<Client>, Registration<'a>)>,
}

impl Session<'_> {
    async fn request(&mut self, message: Bytes) -> Result<(), Status> {
        let request: WatchRequest = decode(message)?;
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await?,
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await?,
            Some(RequestUnion::ProgressRequest(_)) => {
                // Unless every watcher is synced there is no answer; the client asks again.
                self.stream.request_progress();
            }
            None => tracing::info!("received an empty watch request"),
        }
        Ok(())
    }

    async fn create(&mut self, create: WatchCreateRequest) -> Result<(), SinkClosed> {
        let filters = || {
            create
                .filters
                .iter()
                .filter_map(|f| FilterType::try_from(*f).ok())
        };
        let options = WatchOptions {
            id: Some(create.watch_id).filter(|id| *id != 0),
            // An empty key means the smallest one.
            key: if create.key.is_empty() {
                Bytes::from_static(b"\0")
            } else {
                create.key.clone()
            },
            end: create.range_end.clone(),
            start_revision: create.start_revision,
            no_put: filters().any(|f| f == FilterType::Noput),
            no_delete: filters().any(|f| f == FilterType::Nodelete),
            prev_kv: create.prev_kv,
        };
        if let Err(refused) = self.may_watch(&options).await {
            let answer = Answer {
                watch_id: NO_WATCHER,
                revision: self.core.store().revision(),
                created: true,
                canceled: true,
                cancel_reason: refused.to_string(),
                ..Answer::default()
            };
            return self.send(&answer, Vec::new()).await;
        }
        let answer = match self.stream.watch(options) {
            Ok((id, revision)) => {
                let idle = create.progress_notify.then_some(true);
                self.watchers.insert(
                    id,
                    Watcher {
                        key: Bytes::copy_from_slice(
                            &create.key[..create.key.len().min(CHARGED_KEY_BYTES)],
                        ),
                        fragment: create.fragment,
                        idle,
                    },
                );
                Answer {
                    watch_id: id,
                    revision,
                    created: true,
                    ..Answer::default()
                }
            }
            Err(reason) => Answer {
                watch_id: NO_WATCHER,
                revision: self.core.store().revision(),
                created: true,
                canceled: true,
                cancel_reason: reason.to_string(),
                ..Answer::default()
            },
        };
        self.send(&answer, Vec::new()).await
    }

    /// Checks the caller's permission and rate limit, and charges it for the catch-up that the watch needs.
    async fn may_watch(&mut self, options: &WatchOptions) -> Result<(), Status> {
        let core = self.core;
        let mut work = Work::new(core, Instant::now());
        (work.key, work.request_bytes) =
            (options.key.clone(), options.key.len() + options.end.len());
        let who = admit::enter(&mut work, self.ctx).await?;
        core.access(&who).range(&options.key, &options.end)?;
        if options.start_revision > 0 {
            let view = core.store().read();
            let missed = view.revision() - options.start_revision.max(view.compact_revision());
            // The catch-up itself runs in the background, where streams take turns.
            work.demand = Demand::read(missed.max(0).unsigned_abs(), 0);
        }
        if let (None, Some(client)) = (&self.caller, &work.client) {
            let registration = core
                .watches()
                .register(Arc::clone(client), self.stream.monitor());
            self.caller = Some((Arc::clone(client), registration));
        }
        Ok(())
    }

    async fn cancel(&mut self, id: i64) -> Result<(), Status> {
        if !self.stream.cancel(id) {
            return Ok(());
        }
        self.watchers.remove(&id);
        // What is still queued for it must not be taken for a later watcher's of the same id.
        while self.drain().await? {}
        let revision = self.core.store().revision();
        let answer = Answer {
            watch_id: id,
            revision,
            canceled: true,
            ..Answer::default()
        };
        Ok(self.send(&answer, Vec::new()).await?)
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

    /// Sends what waits, up to a bound. Returns whether more may be waiting.
    async fn drain(&mut self) -> Result<bool, Status> {
        let items = self.stream.drain(DRAIN_BYTES);
        let more = !items.is_empty();
        let now = Instant::now();
        for item in items {
            match item {
                WatchItem::Events {
                    id,
                    revision,
                    events,
                } => {
                    let Some(watcher) = self.watchers.get_mut(&id) else {
                        continue;
                    };
                    if let Some(idle) = &mut watcher.idle {
                        *idle = false;
                    }
                    if let Some((client, registration)) = &self.caller {
                        client.charge(now, &watcher.key, usage(&events));
                        registration.set_sending(Some((id, first_revision(&events, revision))));
                    }
                    let fragment = watcher.fragment;
                    let answer = Answer {
                        watch_id: id,
                        revision,
                        ..Answer::default()
                    };
                    if fragment {
                        self.send_in_fragments(&answer, events).await?;
                    } else {
                        self.send(&answer, events).await?;
                    }
                }
                WatchItem::Compacted {
                    id,
                    compact_revision,
                } => {
                    if self.watchers.remove(&id).is_some() {
                        let answer = Answer {
                            watch_id: id,
                            canceled: true,
                            compact_revision,
                            ..Answer::default()
                        };
                        self.send(&answer, Vec::new()).await?;
                    }
                }
                // The member ends; its client watches on at another one.
                WatchItem::Failed { .. } => return Err(RpcError::Stopped.into()),
                WatchItem::Progress { id, revision } => {
                    if id == NO_WATCHER || self.watchers.contains_key(&id) {
                        let answer = Answer {
                            watch_id: id,
                            revision,
                            ..Answer::default()
                        };
                        self.send(&answer, Vec::new()).await?;
                    }
                }
            }
        }
        if let Some((_, registration)) = self.caller.as_ref().filter(|_| more) {
            registration.set_sending(None);
        }
        Ok(more)
    }

    async fn send_in_fragments(
        &self,
        answer: &Answer,
        events: Vec<Bytes>,
    ) -> Result<(), SinkClosed> {
        let began = Instant::now();
        let sent = WatchSent::Events(events.len());
        let header = self.core.header();
        let mut pieces = encode::split(&header, answer, events, self.fragment_bytes).peekable();
        while let Some(events) = pieces.next() {
            let answer = Answer {
                fragment: pieces.peek().is_some(),
                ..answer.clone()
            };
            self.out
                .send(encode::response(&header, &answer, events))
                .await?;
        }
        self.core.metrics().observe_watch(sent, began.elapsed());
        Ok(())
    }

    async fn send(&self, answer: &Answer, events: Vec<Bytes>) -> Result<(), SinkClosed> {
        let began = Instant::now();
        let sent = match events.len() {
            _ if answer.created || answer.canceled => WatchSent::Control,
            0 => WatchSent::Progress,
            count => WatchSent::Events(count),
        };
        self.out
            .send(encode::response(&self.core.header(), answer, events))
            .await?;
        self.core.metrics().observe_watch(sent, began.elapsed());
        Ok(())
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
