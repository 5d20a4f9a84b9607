//! What each member of a cluster says of itself, asked all at once.
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{
    Member, MemberListRequest, MemberListResponse, RangeRequest, StatusRequest, StatusResponse,
};
use varve_diagnosis::{Metrics, is_misdirected, name_of, verify_identity};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Failure, words};
use crate::ctl::http::{Http, Reply};

/// A member as it shows itself.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) member: Member,
    pub(super) status: Result<StatusResponse, String>,
    /// How long it took to read from its own store.
    pub(super) answers_in: Option<Duration>,
    /// The answer to `/metrics`.
    pub(super) reply: Result<Reply, String>,
    pub(super) metrics: Metrics,
}

impl Seen {
    pub(super) fn name(&self) -> String {
        name_of(&self.member)
    }

    /// Whether another server responds at the member's client URL.
    pub(super) fn is_misdirected(&self) -> bool {
        self.status.as_ref().is_err_and(|why| is_misdirected(why))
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

/// Looks at every member.
pub(super) async fn look(
    context: &Context,
    client: &Client,
    http: &Http,
    list: &MemberListResponse,
) -> Vec<Seen> {
    let timeout = context.global.command_timeout.min(Duration::from_secs(2));
    let cluster_id = list.header.map_or(0, |header| header.cluster_id);
    let looks = list.members.iter().map(|member| async move {
        let endpoint = member.client_urls.first().cloned().unwrap_or_default();
        let (status, reply) =
            futures_util::join!(status(client, &endpoint, timeout), http.metrics(&endpoint));
        let status = status
            .and_then(|(status, took)| Ok((verify_identity(member, cluster_id, status)?, took)));
        let reply = match &status {
            Err(why) if is_misdirected(why) => Err(why.clone()),
            _ => reply,
        };
        let metrics = reply.as_ref().map(|reply| Metrics::parse(&reply.body));
        let (status, answers_in) = match status {
            Ok((status, took)) => (Ok(status), Some(took)),
            Err(why) => (Err(why), None),
        };
        Seen {
            member: member.clone(),
            status,
            answers_in,
            metrics: metrics.unwrap_or_default(),
            reply,
        }
    });
    join_all(looks).await
}

async fn status(
    client: &Client,
    endpoint: &str,
    timeout: Duration,
) -> Result<(StatusResponse, Duration), String> {
    let member = client.at(endpoint).map_err(|error| words(&error))?;
    let member = member.with_timeout(timeout);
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
