//! Watchers of the cluster, shared by all clients that watch the same range.
//!
//! Each range has a line with one or more feeds: a feed is a watcher of the cluster and the clients that hear it. A client
//! joins a feed that has not gone past what it wants. One that wants older events gets a feed of its own, which ends when
//! it has caught up with another. So any number of clients at the present costs the cluster one watcher.
//!
//! # Invariants
//! 1. A receiver in a feed wants nothing that the feed has passed (`Receiver::next` is at least `Feed::seen + 1`).
//! 2. A line without feeds and receivers is closed and leaves the map; who finds it closed looks again.
//! 3. Receivers move only to an older feed. Feeds may use different members, and a new one may be stuck.
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use bytes::Bytes;
use http::HeaderValue;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use varve_client::{Client, Error};
use varve_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};

use super::queue::Delivery;
use super::receiver::{EventBatch, Receiver};
use super::response::last_answer;
use crate::grpc::leader::{self, is_no_leader};
use crate::grpc::metrics::ProxyMetrics;
use crate::grpc::namespace::Namespace;
use crate::grpc::upstream::speaking_for;

/// What is watched, as clients name it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Range {
    key: Bytes,
    end: Bytes,
    /// Such watchers have their own feeds, which leave a member that has no leader. Other feeds stay, because their
    /// token may have expired.
    requires_leader: bool,
}

impl Range {
    pub(super) fn new(create: &WatchCreateRequest, requires_leader: bool) -> Self {
        Self {
            key: create.key.clone(),
            end: create.range_end.clone(),
            requires_leader,
        }
    }
}

/// A receiver's place in the line of its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct WatcherId(u64);

/// All lines.
#[derive(Debug)]
pub(crate) struct Ranges {
    client: Client,
    namespace: Namespace,
    metrics: Arc<ProxyMetrics>,
    lines: Mutex<HashMap<Range, Arc<WatchGroup>>>,
    next: AtomicU64,
    /// Receivers less feeds: the watchers that the cluster is spared.
    spared: AtomicI64,
}

#[derive(Debug, Default)]
struct WatchGroup(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    feeds: Vec<Feed>,
    /// Receivers whose clients do not read.
    parked: HashMap<WatcherId, Receiver>,
    is_closed: bool,
}

#[derive(Debug)]
struct Feed {
    /// Later feeds have higher IDs.
    id: u64,
    /// Where it began; 0: at the present.
    start: i64,
    /// The newest revision it has passed; `None` until the cluster has the watcher.
    seen: Option<i64>,
    receivers: HashMap<WatcherId, Member>,
    task: Option<AbortHandle>,
}

#[derive(Debug)]
struct Member {
    receiver: Receiver,
    token: Option<HeaderValue>,
}

impl Feed {
    /// Whether it will deliver every event from `next` on, or with 0, every event after `revision`. The feed's own
    /// position does not tell the current revision, which a restore of the cluster lowers.
    fn suits(&self, next: i64, revision: i64) -> bool {
        match self.seen {
            Some(seen) if next == 0 => revision >= seen,
            Some(seen) => next > seen,
            None if self.start == 0 => next == 0,
            None => next >= self.start,
        }
    }
}

impl Ranges {
    pub(in crate::grpc) fn new(
        client: Client,
        namespace: Namespace,
        metrics: Arc<ProxyMetrics>,
    ) -> Self {
        Self {
            client,
            namespace,
            metrics,
            lines: Mutex::default(),
            next: AtomicU64::new(0),
            spared: AtomicI64::new(0),
        }
    }

    pub(super) fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    fn id(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    fn spare(&self, more: i64) {
        let spared = self.spared.fetch_add(more, Ordering::Relaxed) + more;
        self.metrics.watchers_spared(spared);
    }

    /// Does something with the line of a range, which is made if there is none.
    fn with_line<T>(&self, range: &Range, mut act: impl FnMut(&mut State) -> T) -> T {
        loop {
            let line = Arc::clone(self.lines.lock().entry(range.clone()).or_default());
            let mut state = line.0.lock();
            if state.is_closed {
                continue;
            }
            let result = act(&mut state);
            let is_over = state.feeds.is_empty() && state.parked.is_empty();
            state.is_closed = is_over;
            drop(state);
            if is_over {
                let mut lines = self.lines.lock();
                if lines
                    .get(range)
                    .is_some_and(|known| Arc::ptr_eq(known, &line))
                {
                    lines.remove(range);
                }
            }
            return result;
        }
    }

    /// Lets a client hear a range. `revision` is the store's as a member said it a moment ago.
    pub(super) fn join(
        self: &Arc<Self>,
        range: &Range,
        receiver: Receiver,
        revision: i64,
        token: Option<HeaderValue>,
    ) -> WatcherId {
        let seat = WatcherId(self.id());
        let mut member = Some(Member { receiver, token });
        self.with_line(range, |state| {
            if let Some(member) = member.take() {
                self.place(range, state, (seat, member), revision);
            }
        });
        seat
    }

    /// Lets a client hear a range again that fell behind and has room now.
    pub(super) fn return_to(
        self: &Arc<Self>,
        range: &Range,
        seat: WatcherId,
        token: Option<HeaderValue>,
    ) {
        self.with_line(range, |state| {
            if let Some(receiver) = state.parked.remove(&seat) {
                let token = token.clone();
                self.place(range, state, (seat, Member { receiver, token }), 0);
            }
        });
    }

    fn place(
        self: &Arc<Self>,
        range: &Range,
        state: &mut State,
        (seat, mut member): (WatcherId, Member),
        revision: i64,
    ) {
        self.spare(1);
        let next = member.receiver.next;
        let mut feeds = state.feeds.iter_mut();
        if let Some(feed) = feeds.find(|feed| feed.suits(next, revision)) {
            if feed.seen.is_some() && member.receiver.created(revision) == Delivery::Behind {
                self.spare(-1);
                state.parked.insert(seat, member.receiver);
                return;
            }
            feed.receivers.insert(seat, member);
            return;
        }
        self.spare(-1);
        let (id, token) = (self.id(), member.token.clone());
        state.feeds.push(Feed {
            id,
            start: next,
            seen: None,
            receivers: HashMap::from([(seat, member)]),
            task: None,
        });
        let feeding = feed(Arc::clone(self), range.clone(), (id, next, token));
        let task = tokio::spawn(feeding).abort_handle();
        if let Some(feed) = state.feeds.last_mut() {
            feed.task = Some(task);
        }
    }

    /// A client does not want to hear any more. Returns the revision up to which it has heard.
    pub(super) fn leave(&self, range: &Range, seat: WatcherId) -> i64 {
        self.with_line(range, |state| {
            if let Some(receiver) = state.parked.remove(&seat) {
                return receiver.next - 1;
            }
            let feed = state
                .feeds
                .iter_mut()
                .position(|feed| feed.receivers.contains_key(&seat));
            let Some(at) = feed else {
                return 0;
            };
            let feed = &mut state.feeds[at];
            let member = feed.receivers.remove(&seat);
            if feed.receivers.is_empty() {
                if let Some(task) = &feed.task {
                    task.abort();
                }
                state.feeds.swap_remove(at);
            } else {
                self.spare(-1);
            }
            member.map_or(0, |member| member.receiver.next - 1)
        })
    }

    /// The cluster has a feed's watcher. `false`: nobody wants it any more.
    fn started(&self, range: &Range, id: u64, revision: i64) -> bool {
        self.with_line(range, |state| {
            let State { feeds, parked, .. } = state;
            let Some(feed) = feeds.iter_mut().find(|feed| feed.id == id) else {
                return false;
            };
            feed.seen = Some(if feed.start == 0 {
                revision
            } else {
                feed.start - 1
            });
            self.each(feed, parked, |receiver| receiver.created(revision));
            self.close_if_left(state, id)
        })
    }

    /// Passes an answer on to the clients of a feed. `false`: it is over.
    fn happened(&self, range: &Range, id: u64, answer: WatchResponse) -> bool {
        let header = answer.header.unwrap_or_default();
        let mut events = answer.events;
        for event in &mut events {
            self.namespace
                .strip(event.kv.iter_mut().chain(&mut event.prev_kv));
        }
        let mut happened = EventBatch::new(header, events);
        let revision = happened.revision();
        self.with_line(range, |state| {
            let State { feeds, parked, .. } = state;
            let Some(feed) = feeds.iter_mut().find(|feed| feed.id == id) else {
                return false;
            };
            let seen = feed.seen.map_or(revision, |seen| seen.max(revision));
            feed.seen = Some(seen);
            self.metrics
                .events_spared(feed.receivers.len().saturating_sub(1));
            self.each(feed, parked, |receiver| receiver.deliver(&mut happened));
            merge(state, id, seen);
            self.close_if_left(state, id)
        })
    }

    /// Does something for each receiver of a feed, and takes those out whose clients do not read.
    fn each(
        &self,
        feed: &mut Feed,
        parked: &mut HashMap<WatcherId, Receiver>,
        mut act: impl FnMut(&mut Receiver) -> Delivery,
    ) {
        let mut behind = Vec::new();
        for (seat, member) in &mut feed.receivers {
            if act(&mut member.receiver) == Delivery::Behind {
                behind.push(*seat);
            }
        }
        for seat in behind {
            if let Some(member) = feed.receivers.remove(&seat) {
                parked.insert(seat, member.receiver);
                self.spare(-1);
            }
        }
    }

    /// Removes a feed that nobody hears any more. Returns whether it goes on.
    fn close_if_left(&self, state: &mut State, id: u64) -> bool {
        let at = state.feeds.iter().position(|feed| feed.id == id);
        let Some(at) = at.filter(|at| state.feeds[*at].receivers.is_empty()) else {
            return true;
        };
        state.feeds.swap_remove(at);
        // Its receivers are counted where they are now; it was one watcher of the cluster.
        self.spare(1);
        false
    }

    /// The cluster ended a feed's watcher. Cancels the receivers that the error applies to: those that need compacted
    /// revisions, or those whose token was used. Returns the revision and token to resume with for the others.
    fn failed(
        &self,
        range: &Range,
        id: u64,
        error: &Error,
        used: Option<&HeaderValue>,
    ) -> Option<(i64, Option<HeaderValue>)> {
        self.with_line(range, |state| {
            let at = state.feeds.iter().position(|feed| feed.id == id)?;
            let feed = &mut state.feeds[at];
            let position = feed.seen.map_or(feed.start, |seen| seen + 1);
            let before = feed.receivers.len();
            feed.receivers.retain(|_, member| {
                let next = member.receiver.next;
                let stays = match error {
                    // The second condition rules out repeating the request that failed.
                    Error::Compacted { revision } => next >= *revision && next > position,
                    // The leader probe ends the clients' streams if no other member has a leader.
                    _ if is_no_leader(error) => true,
                    _ => member.token.as_ref() != used,
                };
                if !stays {
                    member.receiver.end(last_answer(error));
                }
                stays
            });
            let left = feed.receivers.len();
            self.spare(i64::try_from(left).unwrap_or(0) - i64::try_from(before).unwrap_or(0));
            let members = feed.receivers.values();
            let oldest = members.min_by_key(|member| member.receiver.next);
            let resume = oldest.map(|member| (member.receiver.next, member.token.clone()));
            if let Some((start, _)) = resume {
                (feed.start, feed.seen) = (start, None);
            } else {
                state.feeds.swap_remove(at);
                self.spare(1);
            }
            resume
        })
    }
}

/// Moves the receivers of a feed to an older one that has not gone further, if there is one.
fn merge(state: &mut State, id: u64, seen: i64) {
    let behind = |feed: &&mut Feed| feed.id < id && feed.seen.is_some_and(|other| other <= seen);
    let Some(at) = state.feeds.iter().position(|feed| feed.id == id) else {
        return;
    };
    let mut receivers = std::mem::take(&mut state.feeds[at].receivers);
    for member in receivers.values_mut() {
        member.receiver.next = member.receiver.next.max(seen + 1);
    }
    let into = state
        .feeds
        .iter_mut()
        .find(behind)
        .map(|feed| &mut feed.receivers);
    match into {
        Some(into) => into.extend(receivers),
        None => state.feeds[at].receivers = receivers,
    }
}

/// Watches a range at the cluster for as long as somebody hears it.
async fn feed(
    ranges: Arc<Ranges>,
    range: Range,
    (id, mut start, mut token): (u64, i64, Option<HeaderValue>),
) {
    loop {
        let mut client = speaking_for(&ranges.client, token.clone());
        if range.requires_leader {
            client = client.requiring_leader();
        }
        let (mut key, mut range_end) = (range.key.clone(), range.end.clone());
        ranges.namespace.enter(&mut key, &mut range_end);
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: start,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        // An overflow would recreate the watch with a token that may have expired. This loop never waits for a client.
        let error = match client.watch_unbounded(request).await {
            Err(error) => error,
            Ok(mut watcher) => {
                if !ranges.started(&range, id, watcher.revision()) {
                    return;
                }
                loop {
                    match watcher.next().await {
                        Some(Ok(answer)) => {
                            if !ranges.happened(&range, id, answer) {
                                return;
                            }
                        }
                        Some(Err(error)) => break error,
                        None => {
                            break Error::WatchCanceled("the upstream watch was closed".to_owned());
                        }
                    }
                }
            }
        };
        match ranges.failed(&range, id, &error, token.as_ref()) {
            Some(next) => (start, token) = next,
            None => return,
        }
        if is_no_leader(&error) {
            tokio::time::sleep(leader::PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests;
