//! What each method of the gRPC API does at the proxy.
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_client::{Answers, Client};
use varve_proto::etcdserverpb::{LeaseTimeToLiveResponse, RangeRequest};
use varve_proto::json::{self, Escapes, Message as Schema};
use varve_proto::prost::Message as _;
use varve_proto::rpc::{Code, Method, Status};
use varve_rpc::{Reply, RequestCtx, RequestStream, ResponseSink, Services};

use super::fanout::Fanout;
use super::kv::{Kv, forward};
use super::leader::Leader;
use super::lease::Renewals;
use super::members::Members;
use super::namespace::Namespace;
use super::options::Options;
use super::upstream::{encoded, refusal, speaking_for, token, upstream};
use super::watch::Ranges;
use super::{lease, watch};
use crate::grpc::metrics::ProxyMetrics;

/// Pause between attempts to reach the cluster at start, and between checks for an outage.
const PAUSE: Duration = Duration::from_secs(1);
/// Timeout for reading the member list, so that a frozen member does not stop the updates.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// etcd's gRPC services, backed by a client of the cluster.
#[derive(Debug)]
pub struct Proxy {
    client: Client,
    kv: Kv,
    ranges: Arc<Ranges>,
    renewals: Arc<Renewals>,
    fanout: Arc<Fanout>,
    leader: Leader,
    members: Arc<Members>,
    namespace: Namespace,
    metrics: Arc<ProxyMetrics>,
    is_ordered: bool,
    leasing_prefix: String,
    logs_messages: bool,
    sync_interval: Duration,
}

impl Proxy {
    /// Creates a proxy. Call [`prepare`](Self::prepare) before serving it.
    pub fn new(options: &Options, client: Client) -> Self {
        let metrics = Arc::new(ProxyMetrics::new());
        let namespace = Namespace::new(&options.namespace);
        let is_ordered = options.serializable_ordering;
        let fanout = Arc::new(Fanout::new(client.clone()));
        Self {
            kv: Kv::new(namespace.clone(), is_ordered, Arc::clone(&metrics)),
            ranges: Arc::new(Ranges::new(
                client.clone(),
                namespace.clone(),
                Arc::clone(&metrics),
            )),
            renewals: Arc::default(),
            leader: Leader::new(client.clone(), Arc::clone(&fanout)),
            fanout,
            members: Arc::new(Members::new(options, namespace.clone())),
            namespace,
            metrics,
            is_ordered,
            leasing_prefix: options.leasing_prefix.clone(),
            logs_messages: options.grpc_logging,
            sync_interval: options.endpoints_auto_sync_interval,
            client,
        }
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn metrics(&self) -> &ProxyMetrics {
        &self.metrics
    }

    /// Keeps the proxy registered under the resolver prefix, if there is one. Call it once clients are served.
    pub fn register(&self) {
        super::members::register(Arc::clone(&self.members), self.client.clone());
    }

    /// What has to be done before clients are served.
    pub async fn prepare(&self) {
        drop(tokio::spawn(log_outages(self.client.clone())));
        if !self.sync_interval.is_zero() {
            drop(tokio::spawn(follow_members(
                self.client.clone(),
                self.sync_interval,
            )));
        }
        if !self.leasing_prefix.is_empty() {
            self.kv.own_keys(self.client.clone(), &self.leasing_prefix);
        }
        if self.is_ordered {
            tracing::info!("waiting for linearized read from cluster to recover ordering");
            let request = RangeRequest {
                key: "_".into(),
                keys_only: true,
                ..Default::default()
            };
            let request = Bytes::from(request.encode_to_vec());
            while let Err(error) = self
                .kv
                .call(Method::Range, &self.client, None, request.clone())
                .await
            {
                tracing::warn!(%error, "ordering recovery failed, retrying in 1s");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn answer(&self, ctx: &RequestCtx, message: Bytes) -> Result<Bytes, Status> {
        let token = token(ctx);
        let client = speaking_for(&self.client, token.clone());
        match ctx.method {
            Method::Range | Method::Put | Method::DeleteRange | Method::Txn | Method::Compact => {
                self.kv
                    .call(ctx.method, &client, token.as_ref(), message)
                    .await
            }
            Method::MemberList => match self.members.list(&self.client).await {
                Some(proxies) => Ok(proxies.encode_to_vec().into()),
                None => forward(&client, ctx.method, &message).await,
            },
            // As in etcd's proxy: who promotes a learner wants to see the members themselves.
            Method::MemberPromote => Err(Status::unknown("not implemented")),
            Method::LeaseTimeToLive if !self.namespace.is_empty() => {
                let answer = forward(&client, ctx.method, &message).await?;
                let answer = LeaseTimeToLiveResponse::decode(answer);
                let mut answer = answer.map_err(|error| Status::internal(error.to_string()))?;
                let keys = answer
                    .keys
                    .iter()
                    .filter_map(|key| self.namespace.leave(key));
                answer.keys = keys.collect();
                Ok(answer.encode_to_vec().into())
            }
            _ => forward(&client, ctx.method, &message).await,
        }
    }

    async fn serve(
        self: Arc<Self>,
        ctx: RequestCtx,
        mut requests: RequestStream,
        out: ResponseSink,
    ) -> Result<(), Status> {
        let token = token(&ctx);
        let client = speaking_for(&self.client, token.clone());
        let needs_probe = matches!(ctx.method, Method::Watch | Method::LeaseKeepAlive);
        let probe = (needs_probe && ctx.requires_leader()).then(|| self.leader.subscribe());
        let probe = probe.as_deref();
        match ctx.method {
            Method::Watch => watch::serve(&self.ranges, client, token, probe, requests, out).await,
            Method::LeaseKeepAlive => {
                let (renewals, fanout) = (&self.renewals, &self.fanout);
                lease::serve(renewals, fanout, &client, token, probe, requests, out).await
            }
            Method::RangeStream => {
                let text = "method RangeStream not implemented";
                Err(Status::new(Code::Unimplemented, text))
            }
            method => {
                let message = requests.single().await?;
                let answers = client.call_for_many::<()>(upstream(method), &message).await;
                let mut answers: Answers<()> = answers.map_err(refusal)?;
                while let Some(answer) = answers.next_bytes().await.map_err(refusal)? {
                    out.send(encoded(answer)).await?;
                }
                Ok(())
            }
        }
    }

    fn log(
        &self,
        ctx: &RequestCtx,
        what: &'static str,
        schema: fn(&json::Method) -> &'static Schema,
        message: &[u8],
    ) {
        if !self.logs_messages {
            return;
        }
        let (service, name) = (ctx.method.service(), ctx.method.name());
        let mut text = String::new();
        let Some(method) = json::method(service, name) else {
            return;
        };
        if json::write(schema(method), message, Escapes::Needed, &mut text).is_ok() {
            tracing::info!(
                grpc.service = service,
                grpc.method = name,
                content = text,
                "{what}"
            );
        }
    }
}

impl Services for Proxy {
    async fn unary(&self, ctx: RequestCtx, message: Bytes) -> Result<Reply, Status> {
        let call = Call::begin(&self.metrics, ctx.method);
        call.received();
        self.log(
            &ctx,
            "server request payload logged as grpc.request.content field",
            |m| m.request,
            &message,
        );
        let answer = self.answer(&ctx, message).await;
        if let Ok(answer) = &answer {
            self.log(
                &ctx,
                "server response payload logged as grpc.response.content field",
                |m| m.response,
                answer,
            );
        }
        call.end(answer.as_ref().err());
        answer.map(|answer| encoded(answer).into())
    }

    async fn streaming(
        self: Arc<Self>,
        ctx: RequestCtx,
        requests: RequestStream,
        responses: ResponseSink,
    ) -> Result<(), Status> {
        let metrics = Arc::clone(&self.metrics);
        let call = Call::begin(&metrics, ctx.method);
        let outcome = self.serve(ctx, requests, responses).await;
        call.end(outcome.as_ref().err());
        outcome
    }
}

/// One call in the metrics. Dropped before its end, its client went away.
struct Call<'m> {
    metrics: &'m ProxyMetrics,
    method: Method,
    began: Instant,
    code: Code,
}

impl<'m> Call<'m> {
    fn begin(metrics: &'m ProxyMetrics, method: Method) -> Self {
        metrics.grpc().method(method).started();
        Self {
            metrics,
            method,
            began: Instant::now(),
            code: Code::Canceled,
        }
    }

    fn received(&self) {
        self.metrics.grpc().method(self.method).received();
    }

    fn end(mut self, error: Option<&Status>) {
        self.code = error.map_or(Code::Ok, Status::code);
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        self.metrics
            .grpc()
            .method(self.method)
            .handled(self.code, took);
    }
}

/// Uses the members as the cluster lists them, from now on.
async fn follow_members(client: Client, every: Duration) {
    let client = client.with_timeout(SYNC_TIMEOUT);
    loop {
        tokio::time::sleep(every).await;
        if let Err(error) = client.sync().await {
            tracing::warn!(%error, "failed to list cluster members");
        }
    }
}

/// Logs why the cluster is unreachable. Clients see only their own timeouts.
async fn log_outages(client: Client) {
    let mut was_reachable = true;
    loop {
        tokio::time::sleep(PAUSE).await;
        let error = client.unreachable();
        if let Some(error) = error.as_ref().filter(|_| was_reachable) {
            tracing::warn!(%error, "failed to reach the cluster; requests wait for it");
        }
        was_reachable = error.is_none();
    }
}
