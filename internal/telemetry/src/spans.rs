//! Spans of gRPC calls for an OpenTelemetry collector (`--enable-distributed-tracing`).
//!
//! Each call that is sampled becomes one span: named, described and attached to the client's trace as those of etcd,
//! which come from the library `otelgrpc`. A client that is traced decides for its calls; of the others as many are
//! sampled as the configuration says. Within the call's span is one of what it does, as in etcd since 3.7.
//!
//! Calls begin and end spans on their own task and never wait. One task sends them away (`export`).
//!
//! # Not here
//! Baggage, spans of watchers and of leases that are renewed, and events within spans.

mod attribute;
mod config;
mod export;
mod operation;
mod parent;
mod words;

use std::hash::BuildHasher as _;
use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, SpanFlags, Status};
use tokio::sync::mpsc;
use varve_proto::rpc::{Code, Method};
use varve_rpc::RequestCtx;

pub use config::{RATE_BASE, TracingConfig};
use parent::Parent;
use words::Words;

/// Spans that may wait for the collector; those beyond are dropped.
const QUEUE: usize = 2048;
/// The flags of every span: the W3C trace flag `sampled`, and that it is known whether the parent is remote.
const FLAGS: u32 = 1 | SpanFlags::ContextHasIsRemoteMask as u32;

/// Begins spans. Clones share everything.
#[derive(Clone, Debug)]
pub struct Tracer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Of traces without a parent, those are sampled whose number is below this.
    threshold: u64,
    /// Ids are hashes of a counter: unique, not secret.
    ids: RandomState,
    counter: AtomicU64,
    words: Words,
    spans: mpsc::Sender<Span>,
}

/// A span whose call goes on.
#[derive(Debug)]
pub struct OpenSpan {
    span: Span,
    began: Instant,
    /// Of what the call does.
    operation: Option<Span>,
    shared: Arc<Shared>,
}

impl Tracer {
    /// Returns a tracer with the attributes of etcd 3.7 or of earlier releases, and the task that exports its spans.
    /// The task ends when all tracers and their spans are gone.
    pub fn new(
        config: &TracingConfig,
        like_etcd_37: bool,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (spans, waiting) = mpsc::channel(QUEUE);
        let threshold = (u128::from(config.sampling_rate) << 63) / u128::from(RATE_BASE);
        let shared = Shared {
            threshold: u64::try_from(threshold).unwrap_or(u64::MAX),
            ids: RandomState::new(),
            counter: AtomicU64::new(0),
            words: if like_etcd_37 {
                Words::Of37
            } else {
                Words::Of36
            },
            spans,
        };
        let tracer = Self {
            shared: Arc::new(shared),
        };
        (tracer, export::run(config.clone(), waiting))
    }

    /// Begins the span of a call, if it is sampled.
    pub fn begin(&self, ctx: &RequestCtx) -> Option<Box<OpenSpan>> {
        let parent = Parent::of(&ctx.headers);
        let trace_id = match &parent {
            Some(parent) if parent.is_sampled => parent.trace_id,
            Some(_) => return None,
            None => self.new_trace()?,
        };
        let mut flags = FLAGS;
        if parent.is_some() {
            flags |= SpanFlags::ContextIsRemoteMask as u32;
        }
        let (parent_span_id, trace_state) =
            parent.map_or_default(|parent| (parent.span_id.to_vec(), parent.state));
        let span = Span {
            trace_id: trace_id.to_vec(),
            span_id: self.shared.new_id(),
            trace_state,
            parent_span_id,
            name: format!("{}/{}", ctx.method.service(), ctx.method.name()),
            kind: SpanKind::Server.into(),
            start_time_unix_nano: unix_nanos(),
            attributes: self.shared.words.begun(ctx),
            flags,
            ..Span::default()
        };
        Some(Box::new(OpenSpan {
            span,
            began: Instant::now(),
            operation: None,
            shared: Arc::clone(&self.shared),
        }))
    }

    /// The id of a trace that begins here, if it is sampled.
    fn new_trace(&self) -> Option<[u8; 16]> {
        if self.shared.threshold == 0 {
            return None;
        }
        let low = self.shared.number();
        if low >> 1 >= self.shared.threshold {
            return None;
        }
        let id = u128::from(self.shared.number()) << 64 | u128::from(low);
        Some(id.to_be_bytes())
    }
}

impl Shared {
    /// The id of a span that begins here.
    fn new_id(&self) -> Vec<u8> {
        self.number().to_be_bytes().to_vec()
    }

    /// Never zero, which means "none".
    fn number(&self) -> u64 {
        let count = self.counter.fetch_add(1, Ordering::Relaxed);
        self.ids.hash_one(count).max(1)
    }
}

impl OpenSpan {
    /// Adds the request's attributes.
    pub fn record_request(&mut self, method: Method, message: &Bytes) {
        if self.shared.words == Words::Of36 {
            return;
        }
        self.operation = operation::of(method, message).map(|(name, attributes)| Span {
            trace_id: self.span.trace_id.clone(),
            span_id: self.shared.new_id(),
            trace_state: self.span.trace_state.clone(),
            parent_span_id: self.span.span_id.clone(),
            name: name.to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: unix_nanos(),
            attributes,
            status: Some(Status::default()),
            flags: FLAGS,
            ..Span::default()
        });
    }

    /// The call ended so.
    pub fn end(self, code: Code, message: &str) {
        let Self {
            mut span,
            began,
            operation,
            shared,
        } = self;
        let took = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        span.end_time_unix_nano = span.start_time_unix_nano.saturating_add(took);
        span.attributes.push(shared.words.ended(code));
        span.status = Some(Status::default());
        if is_servers_fault(code) {
            span.status = Some(Status {
                message: message.to_owned(),
                code: StatusCode::Error.into(),
            });
        }
        // What is refused for its form is never begun.
        let operation = operation.filter(|_| code != Code::InvalidArgument);
        let operation = operation.map(|operation| Span {
            end_time_unix_nano: span.end_time_unix_nano.max(operation.start_time_unix_nano),
            ..operation
        });
        // Without room they are dropped: nobody waits for a collector.
        for span in operation.into_iter().chain([span]) {
            drop(shared.spans.try_send(span));
        }
    }
}

/// Codes that make a server's span an error; the others are the client's business.
fn is_servers_fault(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

fn unix_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
