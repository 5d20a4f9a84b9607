//! The keep-alive stream, and the spare ones that compete to replace it while it is silent.
//!
//! Each stream has its own send times, so a response is never credited to a later request on another stream.
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures_util::future::select_all;
use http::HeaderValue;
use tokio::time::Instant;
use varve_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use varve_proto::prost::Message as _;

use crate::rpc::calls::{Calls, Metadata};
use crate::rpc::status::Status;
use crate::rpc::stream::Stream;

const PATH: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// The spare streams per endpoint. A new one takes the place of the oldest.
const SPARES: usize = 3;

pub(super) enum Event {
    Response {
        response: LeaseKeepAliveResponse,
        /// When its request was sent.
        sent: Instant,
        /// Whether it came from a spare stream, which has replaced the main one and its pending requests.
        has_moved: bool,
    },
    /// A spare stream failed to renew this lease.
    SpareFailed(i64),
    /// The main stream failed.
    Failed(Status),
}

struct Lane {
    stream: Stream,
    /// When the pending requests of each lease were sent. The server responds in order.
    pending: HashMap<i64, VecDeque<Instant>>,
    /// The endpoint at which to log in again if it rejects the token.
    endpoint: Option<Arc<Calls>>,
}

impl Lane {
    fn new(stream: Stream, endpoint: Option<Arc<Calls>>) -> Self {
        Self {
            stream,
            pending: HashMap::new(),
            endpoint,
        }
    }

    fn send(&mut self, id: i64, now: Instant) {
        self.stream.send(&LeaseKeepAliveRequest { id });
        self.pending.entry(id).or_default().push_back(now);
    }

    /// The next response, and when its request was sent.
    async fn next(&mut self) -> Result<(LeaseKeepAliveResponse, Instant), Status> {
        loop {
            let message = self.stream.next().await.map_err(|failure| failure.status)?;
            let message =
                message.ok_or_else(|| Status::unavailable("the server closed the stream"))?;
            let response = LeaseKeepAliveResponse::decode(message)
                .map_err(|error| Status::unavailable(error.to_string()))?;
            let Some(times) = self.pending.get_mut(&response.id) else {
                continue;
            };
            let sent = times.pop_front();
            if times.is_empty() {
                self.pending.remove(&response.id);
            }
            if let Some(sent) = sent {
                return Ok((response, sent));
            }
        }
    }
}

pub(super) struct Streams<'a> {
    calls: &'a Arc<Calls>,
    metadata: &'a Metadata,
    token: Option<HeaderValue>,
    /// The main stream, and then the spare ones, oldest first.
    lanes: Vec<Lane>,
    /// The time of the last response, or of the last repeat.
    quiet_since: Instant,
}

impl<'a> Streams<'a> {
    pub(super) fn new(
        calls: &'a Arc<Calls>,
        metadata: &'a Metadata,
        token: Option<HeaderValue>,
    ) -> Self {
        let stream = Stream::new(calls, PATH, token.clone(), metadata);
        Self {
            calls,
            metadata,
            token,
            lanes: vec![Lane::new(stream, None)],
            quiet_since: Instant::now(),
        }
    }

    pub(super) fn send(&mut self, id: i64, now: Instant) {
        self.lanes[0].send(id, now);
    }

    /// The leases with a pending request on the main stream, and when the oldest of each was sent.
    pub(super) fn pending(&self) -> impl Iterator<Item = (i64, Instant)> {
        let pending = self.lanes[0].pending.iter();
        pending.filter_map(|(id, times)| Some((*id, *times.front()?)))
    }

    pub(super) fn quiet_since(&self) -> Instant {
        self.quiet_since
    }

    /// Repeats a renewal on a new stream to each endpoint. That includes the silent one, whose stream may only be
    /// waiting for a hung leader. The main stream stays open, in case every member is slow.
    pub(super) fn repeat(&mut self, id: i64) {
        let (endpoints, now) = (self.calls.each_endpoint(), Instant::now());
        let excess = (self.lanes.len() - 1).saturating_sub(endpoints.len() * (SPARES - 1));
        self.lanes.drain(1..=excess);
        for endpoint in endpoints {
            let stream = Stream::new(&endpoint, PATH, self.token.clone(), self.metadata);
            let mut lane = Lane::new(stream, Some(endpoint));
            lane.send(id, now);
            self.lanes.push(lane);
        }
        self.quiet_since = now;
    }

    /// The first stream to respond becomes the only one. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Event {
        let (outcome, at) = {
            let lanes = self.lanes.iter_mut().map(|lane| Box::pin(lane.next()));
            let (outcome, at, _) = select_all(lanes).await;
            (outcome, at)
        };
        match outcome {
            Ok((response, sent)) => {
                self.lanes.swap(0, at);
                self.lanes.truncate(1);
                self.quiet_since = Instant::now();
                Event::Response {
                    response,
                    sent,
                    has_moved: at > 0,
                }
            }
            Err(status) if at == 0 => Event::Failed(status),
            Err(status) => Event::SpareFailed(self.drop_spare(at, &status)),
        }
    }

    /// Returns the lease that the stream was asked to renew.
    fn drop_spare(&mut self, at: usize, status: &Status) -> i64 {
        let Lane {
            pending, endpoint, ..
        } = self.lanes.remove(at);
        let id = pending.into_keys().next().unwrap_or_default();
        // The token may have expired since the main stream was opened. Unlike the others, this endpoint is known to respond.
        if let Some(endpoint) = endpoint
            && endpoint.renews(status, self.token.as_ref(), self.metadata)
        {
            endpoint.discard_token(self.metadata);
            let mut lane = Lane::new(Stream::after_login(endpoint, PATH, self.metadata), None);
            lane.send(id, Instant::now());
            self.lanes.push(lane);
        }
        id
    }
}
