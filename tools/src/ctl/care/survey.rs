//! What each member of a cluster says of itself, asked all at once.
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::{
    Member, MemberListRequest, MemberListResponse, RangeRequest, StatusResponse,
};
use varve_client::{Client, Endpoint};
use varve_console::probe::{self, query_member, verify_identity};
use varve_diagnosis::failure::{Cause, Failure as Failed};
use varve_diagnosis::{Metrics, Probed, name_of};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::http::{Http, Reply};

/// The timeout of a status request, unless `--dial-timeout` is longer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A member as it shows itself.
#[derive(Debug)]
pub(crate) struct Seen {
    pub(crate) member: Member,
    /// Where to send its requests. Empty if it has no usable URL.
    pub(crate) url: String,
    /// Why its client URL failed, if `url` is one of the endpoints instead.
    pub(super) bypassed: Option<Failed>,
    pub(crate) status: Result<StatusResponse, Failed>,
    /// How long it took to read from its own store.
    pub(super) answers_in: Option<Duration>,
    /// The answer to `/metrics`.
    pub(super) reply: Result<Reply, String>,
    pub(crate) metrics: Metrics,
}

impl Seen {
    pub(crate) fn name(&self) -> String {
        name_of(&self.member)
    }

    pub(super) fn probed(&self) -> Probed<'_> {
        let metrics = self.reply.is_ok().then_some(&self.metrics);
        Probed::new(&self.member, &self.status, metrics)
    }

    /// Why the member has no status.
    pub(super) fn cause(&self) -> Option<Cause> {
        self.status.as_ref().err().map(|failure| failure.cause)
    }

    /// Whether the member has started, and another endpoint may reach it. A URL that leads to another cluster stays a finding.
    fn is_missing(&self) -> bool {
        !self.member.client_urls.is_empty()
            && self.cause().is_some_and(|it| it != Cause::OtherCluster)
    }
}

/// The responses from one URL, before they are attributed to a member.
struct Responses {
    url: String,
    status: Result<(StatusResponse, Duration), Failed>,
    reply: Result<Reply, String>,
}

impl Responses {
    async fn get(context: &Context, client: &Client, http: &Http, url: &str) -> Self {
        let (status, reply) =
            futures_util::join!(Box::pin(status(context, client, url)), http.metrics(url));
        Self {
            url: url.to_owned(),
            status,
            reply,
        }
    }

    fn failed(why: Failed) -> Self {
        Self {
            url: String::new(),
            reply: Err(why.to_string()),
            status: Err(why),
        }
    }

    fn are_from(&self, member: &Member, cluster_id: u64) -> bool {
        let header = self
            .status
            .as_ref()
            .ok()
            .and_then(|(status, _)| status.header);
        header.is_some_and(|it| (it.cluster_id, it.member_id) == (cluster_id, member.id))
    }

    fn attribute(self, member: &Member, cluster_id: u64) -> Seen {
        let answers_in = self.status.as_ref().ok().map(|(_, took)| *took);
        let status = self
            .status
            .and_then(|(status, _)| verify_identity(member, cluster_id, status));
        let mut reply = self.reply;
        let metrics = reply.as_ref().map(|reply| Metrics::parse(&reply.body));
        let metrics = metrics.unwrap_or_default();
        // A gRPC proxy lists itself without an ID.
        let ids = metrics.values_of("etcd_server_id", "server_id");
        match &status {
            Err(why) if why.cause.is_other_server() => reply = Err(why.to_string()),
            _ if member.id == 0 || ids.is_empty() || ids.contains(&format!("{:x}", member.id)) => {}
            _ => reply = Err(format!("{} returned another member's metrics", self.url)),
        }
        Seen {
            member: member.clone(),
            url: self.url,
            bypassed: None,
            answers_in: answers_in.filter(|_| status.is_ok()),
            status,
            metrics: if reply.is_ok() {
                metrics
            } else {
                Metrics::default()
            },
            reply,
        }
    }
}

/// Asks the cluster who belongs to it. One server that answers is enough.
pub(super) async fn members(client: &Client) -> Result<MemberListResponse, Failure> {
    let request = MemberListRequest {
        linearizable: false,
    };
    let answer = client.member_list(request).await;
    checked(client, answer)
}

/// Queries every member at its client URLs, or else at an endpoint that leads to it, such as a forwarded port.
pub(crate) async fn look(
    context: &Context,
    client: &Client,
    http: &Http,
    list: &MemberListResponse,
) -> Vec<Seen> {
    let cluster_id = list.header.map_or(0, |header| header.cluster_id);
    let looks = list.members.iter().map(|member| async move {
        let query = |url: String| async move {
            let responses = Responses::get(context, client, http, &url).await;
            responses.attribute(member, cluster_id)
        };
        query_member(member, &list.members, http.requires_tls(), query, |it| {
            it.status.as_ref().err()
        })
        .await
        .unwrap_or_else(|why| Responses::failed(why).attribute(member, cluster_id))
    });
    let mut seen = join_all(looks).await;

    // A URL that members share may have reached the right one only by chance.
    let needs_endpoint = |seen: &Seen| {
        let advertises = |member: &&Member| member.client_urls.contains(&seen.url);
        seen.is_missing() || list.members.iter().filter(advertises).count() > 1
    };
    if seen.iter().any(needs_endpoint) {
        let is_untried = |url: &&String| seen.iter().all(|it| address(&it.url) != address(url));
        let untried = context.global.endpoints.iter().filter(is_untried);
        let untried = join_all(untried.map(|url| Responses::get(context, client, http, url)));
        for responses in untried.await {
            let mut missing = seen.iter_mut().filter(|it| needs_endpoint(it));
            if let Some(seen) = missing.find(|it| responses.are_from(&it.member, cluster_id)) {
                *seen = Seen {
                    bypassed: seen.status.clone().err(),
                    ..responses.attribute(&seen.member, cluster_id)
                };
            }
        }
    }

    let probed: Vec<_> = seen.iter().map(Seen::probed).collect();
    if Probed::is_quorum_loss_unproven(&probed) {
        let statuses = seen.iter_mut().map(|it| (&it.member, &mut it.status));
        probe::confirm_quorum_loss(client, statuses.collect()).await;
    }
    seen
}

/// The address of a URL, without its scheme.
pub(super) fn address(url: &str) -> String {
    url.parse::<Endpoint>()
        .map_or_else(|_| url.to_owned(), |endpoint| endpoint.address())
}

/// Returns the status at the only endpoint of `member`.
pub(super) async fn status_of(
    context: &Context,
    member: &Client,
) -> Result<StatusResponse, Failed> {
    probe::status(member, context.global.command_timeout, timeout(context)).await
}

fn timeout(context: &Context) -> Duration {
    let global = &context.global;
    STATUS_TIMEOUT
        .max(global.dial_timeout)
        .min(global.command_timeout)
}

/// Also returns the duration of a local read.
async fn status(
    context: &Context,
    client: &Client,
    endpoint: &str,
) -> Result<(StatusResponse, Duration), Failed> {
    let member = client
        .at(endpoint)
        .map_err(|error| probe::request_failure(&error))?;
    let member = member.with_timeout(timeout(context));
    let status = status_of(context, &member).await?;
    let started = Instant::now();
    let read = RangeRequest {
        key: "health".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    // Whoever may not read this was answered as well.
    drop(member.range(read).await);
    Ok((status, started.elapsed()))
}
