//! Sends spans to a collector: OTLP over gRPC, without TLS, as etcd does.
//!
//! # Failure model
//! Spans that the collector does not take are offered again for a minute, less and less often, as etcd's library does.
//! Those that wait behind them fill the queue, and the next ones are lost. The log says so once until it takes some again.

use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, timeout};
use varve_client::{Client, Code, Method};
use varve_proto::prost::Message as _;

use super::attribute;
use super::config::TracingConfig;

const EXPORT: Method = Method::once("/opentelemetry.proto.collector.trace.v1.TraceService/Export");
/// Spans sent at once.
const BATCH: usize = 512;
/// How long the first of a batch waits for others.
const GATHER: Duration = Duration::from_secs(5);
/// How long a collector may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long for the last batch of a server that stops.
const FAREWELL: Duration = Duration::from_millis(500);
/// Time before spans are offered again; half as long again each time, up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// After so long they are given up.
const MAX_WAIT: Duration = Duration::from_mins(1);
/// Time between two looks whether the server has stopped.
const LOOK: Duration = Duration::from_millis(100);
/// Statuses after which a collector may take the same spans (opentelemetry.io/docs/specs/otlp, "Failures").
const MAY_PASS: [Code; 7] = [
    Code::Canceled,
    Code::DeadlineExceeded,
    Code::ResourceExhausted,
    Code::Aborted,
    Code::OutOfRange,
    Code::Unavailable,
    Code::DataLoss,
];

/// Sends spans until nobody can make any.
pub(super) async fn run(config: TracingConfig, mut spans: Receiver<Span>) {
    let client = match Client::new(&varve_client::Config::new([&*config.address])) {
        Ok(client) => client,
        Err(error) => {
            tracing::warn!(address = config.address, %error, "failed to create the trace collector client");
            return;
        }
    };
    let mut collector = Collector {
        resource: resource(&config),
        address: config.address,
        client,
        is_failing: false,
    };
    let mut more = true;
    while more {
        let mut batch = Vec::new();
        more = gather(&mut spans, &mut batch).await;
        if !batch.is_empty() {
            let request = collector.request(batch);
            more = more && collector.send_for_a_while(&request, &spans).await;
            if !more {
                collector.send(&request, FAREWELL).await;
            }
        }
    }
}

/// Collects a batch. Returns false when there will be no more.
async fn gather(spans: &mut Receiver<Span>, batch: &mut Vec<Span>) -> bool {
    let Some(first) = spans.recv().await else {
        return false;
    };
    batch.push(first);
    let rest = async {
        while batch.len() < BATCH {
            match spans.recv().await {
                Some(span) => batch.push(span),
                None => return false,
            }
        }
        true
    };
    timeout(GATHER, rest).await.unwrap_or(true)
}

fn resource(config: &TracingConfig) -> Resource {
    let mut attributes = vec![attribute::text("service.name", &config.service_name)];
    if let Some(id) = &config.instance_id {
        attributes.push(attribute::text("service.instance.id", id));
    }
    Resource {
        attributes,
        ..Resource::default()
    }
}

struct Collector {
    address: String,
    resource: Resource,
    client: Client,
    is_failing: bool,
}

impl Collector {
    fn request(&self, spans: Vec<Span>) -> ExportTraceServiceRequest {
        ExportTraceServiceRequest {
            resource_spans: vec![ResourceSpans {
                resource: Some(self.resource.clone()),
                scope_spans: vec![ScopeSpans {
                    scope: Some(InstrumentationScope {
                        name: "varve".to_owned(),
                        version: env!("CARGO_PKG_VERSION").to_owned(),
                        ..InstrumentationScope::default()
                    }),
                    spans,
                    ..ScopeSpans::default()
                }],
                ..ResourceSpans::default()
            }],
        }
    }

    /// Returns false if the server stopped before the collector took them.
    async fn send_for_a_while(
        &mut self,
        request: &ExportTraceServiceRequest,
        spans: &Receiver<Span>,
    ) -> bool {
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        while self.send(request, PATIENCE).await == Outcome::Offer
            && began.elapsed() + pause < MAX_WAIT
        {
            let paused = Instant::now();
            while paused.elapsed() < pause {
                if spans.is_closed() {
                    return false;
                }
                sleep(LOOK).await;
            }
            pause = (pause * 3 / 2).min(MAX_PAUSE);
        }
        true
    }

    async fn send(&mut self, request: &ExportTraceServiceRequest, patience: Duration) -> Outcome {
        let client = self.client.clone().with_timeout(patience);
        let refused = client.call(EXPORT, &request.encode_to_vec()).await.err();
        if let Some(error) = &refused
            && !self.is_failing
        {
            tracing::warn!(
                address = self.address,
                %error,
                "failed to export spans to the trace collector"
            );
        }
        self.is_failing = refused.is_some();
        match refused.and_then(|error| error.code()) {
            Some(code) if MAY_PASS.contains(&code) => Outcome::Offer,
            _ => Outcome::Settled,
        }
    }
}

/// What became of spans that were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The collector has them, or will never take them.
    Settled,
    /// It may take them later.
    Offer,
}
