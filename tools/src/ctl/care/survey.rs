//! What each member of a cluster says of itself, asked all at once.
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::{
    Member, MemberListRequest, MemberListResponse, RangeRequest, StatusRequest, StatusResponse,
};
use varve_client::{Client, Code, Endpoint, Error};
use varve_diagnosis::{
    Examined, Metrics, is_misdirected, is_quorum_loss_unproven, is_state_unknown,
    leads_to_other_cluster, name_of, note_quorum, query_member, verify_identity,
};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Failure, words};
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
    pub(super) bypassed: Option<String>,
    pub(crate) status: Result<StatusResponse, String>,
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

    pub(super) fn examined(&self) -> Examined<'_> {
        Examined {
            member: &self.member,
            status: self.status.as_ref().map_err(String::as_str),
            metrics: self.reply.is_ok().then_some(&self.metrics),
        }
    }

    /// Whether the member could not be checked, and may be healthy.
    pub(super) fn is_state_unknown(&self) -> bool {
        self.status.as_ref().is_err_and(|why| is_state_unknown(why))
    }

    /// Whether the member has started, and another endpoint may reach it. A URL that leads to another cluster stays a finding.
    fn is_missing(&self) -> bool {
        !self.member.client_urls.is_empty()
            && self
                .status
                .as_ref()
                .is_err_and(|why| !leads_to_other_cluster(why))
    }
}

/// The responses from one URL, before they are attributed to a member.
struct Responses {
    url: String,
    status: Result<(StatusResponse, Duration), String>,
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

    fn failed(why: String) -> Self {
        Self {
            url: String::new(),
            status: Err(why.clone()),
            reply: Err(why),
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
            Err(why) if is_misdirected(why) => reply = Err(why.clone()),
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

    let examined: Vec<_> = seen.iter().map(Seen::examined).collect();
    if is_quorum_loss_unproven(&examined)
        && proves_quorum(Box::pin(client.get("health")).await.err())
    {
        for seen in &mut seen {
            if let Err(error) = &mut seen.status {
                note_quorum(&seen.member, error);
            }
        }
    }
    seen
}

/// Interprets the outcome of a linearizable read. Servers check permissions after they have confirmed the quorum.
pub(super) fn proves_quorum(error: Option<Error>) -> bool {
    error.is_none_or(|it| it.code() == Some(Code::PermissionDenied))
}

/// The address of a URL, without its scheme.
pub(super) fn address(url: &str) -> String {
    url.parse::<Endpoint>()
        .map_or_else(|_| url.to_owned(), |endpoint| endpoint.address())
}

async fn status(
    context: &Context,
    client: &Client,
    endpoint: &str,
) -> Result<(StatusResponse, Duration), String> {
    let global = &context.global;
    let member = client.at(endpoint).map_err(|error| words(&error))?;
    // A request would time out before its dial does, and lose the cause.
    match tokio::time::timeout(global.command_timeout, member.connect()).await {
        Ok(Ok(())) => {}
        Ok(Err(Error::Status(status))) => return Err(status.to_string()),
        Ok(Err(error)) => return Err(words(&error)),
        Err(_) => return Err("timed out while connecting".to_owned()),
    }
    let timeout = STATUS_TIMEOUT.max(global.dial_timeout);
    let member = member.with_timeout(timeout.min(global.command_timeout));
    let reason = |error| match member.unreachable() {
        Some(reason) => reason.to_string(),
        None => words(&error),
    };
    let status = member.status(StatusRequest {}).await.map_err(reason)?;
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
